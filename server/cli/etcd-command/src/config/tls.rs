//! The TLS flags of the client port and of the peer port.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use tls_provider::Side;
use trireme_envtest::Flags;

use super::url::{Url, host};

/// The versions and cipher suites of both ports.
#[derive(Clone)]
pub(crate) struct Protocols {
    cipher_suites: Vec<SupportedCipherSuite>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl Protocols {
    pub(super) fn read(flags: &mut Flags) -> Result<Self> {
        // Versions are indexes into `[TLS12, TLS13]`.
        let mut version = |name: &str, default| match flags.take::<String>(name)?.as_deref() {
            None => Ok(default),
            Some("TLS1.2") => Ok(0),
            Some("TLS1.3") => Ok(1),
            Some(other) => bail!("--{name} must be TLS1.2 or TLS1.3, not {other:?}"),
        };
        let allowed = version("tls-min-version", 0)?..=version("tls-max-version", 1)?;
        ensure!(!allowed.is_empty(), "--tls-min-version must not be above --tls-max-version");

        let mut cipher_suites = tls_provider::provider(Side::Server).cipher_suites;
        let names = flags.take_list("cipher-suites");
        // As in Go, the list does not restrict TLS 1.3, and ChaCha20's names may lack the hash.
        cipher_suites.retain(|suite| {
            let own = format!("{:?}", suite.suite());
            let is_listed = names
                .iter()
                .any(|name| matches!(own.strip_prefix(name.trim()), Some("" | "_SHA256")));
            names.is_empty() || suite.tls13().is_some() || is_listed
        });
        Ok(Self { cipher_suites, versions: [&TLS12, &TLS13][allowed].to_vec() })
    }

    pub(crate) fn provider(&self, side: Side) -> Arc<CryptoProvider> {
        let cipher_suites = self.cipher_suites.clone();
        Arc::new(CryptoProvider { cipher_suites, ..tls_provider::provider(side) })
    }
}

/// The flags of one port.
#[derive(Clone)]
pub(crate) struct TlsFlags {
    /// `peer-`, or empty for clients.
    pub(crate) prefix: &'static str,
    pub(crate) protocols: Protocols,
    /// The files of the certificate and its key.
    pub(crate) pair: Option<[PathBuf; 2]>,
    /// The certificate and key of outgoing connections, if they differ.
    pub(crate) outgoing_pair: Option<[PathBuf; 2]>,
    /// With `--auto-tls`, the hosts of the certificate to generate.
    pub(crate) self_signed_hosts: Option<Vec<String>>,
    /// As in etcd, a CA makes client certificates mandatory.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) crl: Option<PathBuf>,
    /// `--client-cert-auth`
    pub(crate) verifies_clients: bool,
    pub(crate) allowed_names: Vec<String>,
    pub(crate) allowed_hosts: Vec<String>,
}

impl TlsFlags {
    /// `side` is `client` or `peer`.
    pub(super) fn read(
        flags: &mut Flags,
        side: &str,
        urls: &[Url],
        protocols: Protocols,
        data_dir: &Path,
    ) -> Result<Self> {
        let prefix = if side == "peer" { "peer-" } else { "" };
        let mut tls = Self {
            prefix,
            protocols,
            pair: take_pair(flags, prefix)?,
            outgoing_pair: take_pair(flags, &format!("{prefix}client-"))?,
            self_signed_hosts: None,
            ca: flags.take(&format!("{prefix}trusted-ca-file"))?,
            crl: flags.take(&format!("{side}-crl-file"))?,
            verifies_clients: flags
                .take_bool(&format!("{prefix}client-cert-auth"))?
                .unwrap_or(false),
            allowed_names: flags.take_list(&format!("{side}-cert-allowed-cn")),
            allowed_hosts: flags.take_list(&format!("{side}-cert-allowed-hostname")),
        };

        if flags.take_bool(&format!("{prefix}auto-tls"))? == Some(true) && tls.pair.is_none() {
            tls.pair =
                Some(trireme_pki::reload::key_files(&data_dir.join("trireme-tls").join(side)));
            tls.self_signed_hosts =
                Some(urls.iter().map(|url| host(&url.address).to_owned()).collect());
        }
        Ok(tls)
    }
}

fn take_pair(flags: &mut Flags, prefix: &str) -> Result<Option<[PathBuf; 2]>> {
    match (flags.take(&format!("{prefix}cert-file"))?, flags.take(&format!("{prefix}key-file"))?) {
        (Some(certificate), Some(key)) => Ok(Some([certificate, key])),
        (None, None) => Ok(None),
        _ => bail!("--{prefix}cert-file and --{prefix}key-file must be given together"),
    }
}
