//! TLS with the user's own certificates, checked as etcd checks them.

mod lenient;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use api_http::{Authorities, Verifier};
use raft_node::Certificate;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};
use tls_provider::{BothKeyShares, Side};
use tokio::sync::watch;
use trireme_pki::{CertifiedKey, reload};
use x509_parser::prelude::{GeneralName, parse_x509_certificate, parse_x509_crl, parse_x509_pem};

use self::lenient::LenientVerifier;
use crate::config::tls::TlsFlags;
use crate::config::url::Url;

/// The [`reloading`] configuration for a URL with TLS; `None` for one in plain text.
pub(crate) fn for_url<T: Send + Sync + 'static>(
    url: &Url,
    flags: &TlsFlags,
    build: fn(&TlsFlags) -> Result<T>,
) -> Result<Option<watch::Sender<Arc<T>>>> {
    if url.is_tls { reloading(flags, build).map(Some) } else { Ok(None) }
}

/// Builds a configuration now, and again whenever one of its files changes.
fn reloading<T: Send + Sync + 'static>(
    flags: &TlsFlags,
    build: fn(&TlsFlags) -> Result<T>,
) -> Result<watch::Sender<Arc<T>>> {
    if let Some(hosts) = &flags.self_signed_hosts
        && let Some([certificate, _]) = &flags.pair
        && !certificate.exists()
    {
        let key = trireme_pki::generate_key()?;
        let cert_pem = rcgen::CertificateParams::new(hosts.clone())?.self_signed(&key)?.pem();
        CertifiedKey { cert_pem, key_pem: key.serialize_pem() }
            .write(&certificate.with_extension(""))?;
    }

    let latest = watch::Sender::new(Arc::new(build(flags)?));
    let pairs = flags.pair.iter().chain(&flags.outgoing_pair).flatten();
    let files = pairs.chain(&flags.ca).chain(&flags.crl).cloned().collect();
    let flags = flags.clone();
    let sender = latest.clone();
    tokio::spawn(reload::watch_files(files, move || {
        sender.send_replace(Arc::new(build(&flags)?));
        Ok(())
    }));
    Ok(latest)
}

/// Fails if a listener is to verify certificates without a CA.
pub(crate) fn check_ca(flags: &TlsFlags) -> Result<()> {
    let restricts = flags.verifies_clients
        || !flags.allowed_names.is_empty()
        || !flags.allowed_hosts.is_empty();
    ensure!(
        flags.ca.is_some() || !restricts,
        "verifying certificates needs --{}trusted-ca-file",
        flags.prefix
    );
    Ok(())
}

/// The configuration of a listener.
pub(crate) fn server(flags: &TlsFlags) -> Result<ServerConfig> {
    let TlsFlags { prefix, protocols, .. } = flags;
    let missing = || {
        format!(
            "an https URL needs --{prefix}cert-file and --{prefix}key-file, or --{prefix}auto-tls"
        )
    };
    let files = flags.pair.as_ref().with_context(missing)?;
    let (chain, key) = read_pair(files)?;

    check_ca(flags)?;
    let verifier = match &flags.ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(ca) => Arc::new(ClientVerifier {
            chain: tls_provider::client_verifier_builder(roots(ca)?).build()?,
            lenient: lenient_verifier(flags)?,
            signatures: verifier(flags, None),
            revoked: flags.crl.as_deref().map(revoked_serials).transpose()?.unwrap_or_default(),
            allowed_names: flags.allowed_names.clone(),
            allowed_hosts: flags.allowed_hosts.clone(),
        }),
    };

    let builder = ServerConfig::builder_with_provider(protocols.provider(Side::Server))
        .with_protocol_versions(&protocols.versions)?;
    let config = builder.with_client_cert_verifier(verifier).with_single_cert(chain, key);
    let mut config = config.with_context(|| format!("using {} and its key", files[0].display()))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// The configuration of connections to peers.
pub(crate) fn client(flags: &TlsFlags) -> Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(flags.protocols.provider(Side::Client))
        .with_protocol_versions(&flags.protocols.versions)?;

    let authorities = match &flags.ca {
        Some(ca) => {
            let authorities = Authorities::new(read_certificates(ca)?);
            ensure!(!authorities.is_empty(), "{} has no certificate", ca.display());
            Some(authorities)
        }
        // As in etcd, `--peer-auto-tls` encrypts and does not authenticate.
        None if flags.self_signed_hosts.is_some() => None,
        None => Some(Authorities::new(rustls_native_certs::load_native_certs().certs)),
    };

    let verifier = verifier(flags, authorities);
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let pair = flags.outgoing_pair.as_ref().or(flags.pair.as_ref());
    let mut config = match pair.map(read_pair).transpose()? {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    };
    config.kx_selector = &BothKeyShares;
    Ok(config)
}

fn parse_file<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
    std::fs::read(path)
        .map_err(Into::into)
        .and_then(|bytes| parse(&bytes))
        .with_context(|| format!("reading {}", path.display()))
}

fn read_pair(
    [certificate, key]: &[PathBuf; 2],
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let chain = read_certificates(certificate)?;
    let key = parse_file(key, |pem| Ok(PrivateKeyDer::from_pem_slice(pem)?))?;
    Ok((chain, key))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    parse_file(path, |pem| Ok(CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>()?))
}

fn verifier(flags: &TlsFlags, authorities: Option<Authorities>) -> Verifier {
    let algorithms = flags.protocols.provider(Side::Server).signature_verification_algorithms;
    Verifier { authorities: authorities.map(Arc::new), algorithms, master_names: &[] }
}

fn lenient_verifier(flags: &TlsFlags) -> Result<LenientVerifier> {
    Ok(LenientVerifier {
        trusted: flags.ca.as_deref().map(read_certificates).transpose()?.unwrap_or_default(),
        algorithms: flags.protocols.provider(Side::Server).signature_verification_algorithms,
    })
}

fn roots(path: &Path) -> Result<RootCertStore> {
    parse_file(path, |pem| trireme_pki::tls::roots(&String::from_utf8_lossy(pem)))
}

/// The serial numbers in a revocation list, which is PEM or DER.
fn revoked_serials(path: &Path) -> Result<Vec<String>> {
    parse_file(path, |bytes| {
        let der =
            parse_x509_pem(bytes).map_or_else(|_| bytes.to_vec(), |(_, block)| block.contents);
        let (_, list) = parse_x509_crl(&der).map_err(|error| anyhow!("{error}"))?;
        Ok(list
            .iter_revoked_certificates()
            .map(|revoked| format!("{:x}", revoked.serial()))
            .collect())
    })
}

fn is_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else { return false };
    let Ok(name) = ServerName::try_from(host) else { return false };
    verify_server_name(&parsed, &name).is_ok()
}

/// Whether a certificate names the address that its holder connects from, or names no host at all.
/// A wildcard matches through the hosts of the members.
pub(crate) async fn is_for_address(
    certificate: &CertificateDer<'_>,
    ip: IpAddr,
    mut hosts: Vec<String>,
) -> bool {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return false };
    let Ok(extension) = parsed.subject_alternative_name() else { return false };
    let names = extension.map_or(&[][..], |extension| &extension.value.general_names);
    let names_a_host = names
        .iter()
        .any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_)));
    if !names_a_host || is_for_host(certificate, &ip.to_string()) {
        return true;
    }

    for name in names {
        if let GeneralName::DNSName(host) = name {
            hosts.push((*host).to_owned());
        }
    }
    hosts.retain(|host| is_for_host(certificate, host));
    for host in hosts {
        let resolved = tokio::net::lookup_host((host, 0)).await;
        if resolved.is_ok_and(|mut addresses| addresses.any(|address| address.ip() == ip)) {
            return true;
        }
    }
    false
}

/// Verifies a client's chain, then the revocation list and the allowed names.
#[derive(Debug)]
struct ClientVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    lenient: LenientVerifier,
    /// Checks the handshake's signature, which is the same for clients and servers.
    signatures: Verifier,
    revoked: Vec<String>,
    allowed_names: Vec<String>,
    allowed_hosts: Vec<String>,
}

impl ClientCertVerifier for ClientVerifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify = || {
            if !self.lenient.accepts(leaf, now) {
                self.chain.verify_client_cert(leaf, intermediates, now)?;
            }

            let parse = |der: &CertificateDer<'_>| {
                Certificate::parse(der).ok_or(CertificateError::BadEncoding)
            };
            for certificate in intermediates.iter().chain([leaf]) {
                if self.revoked.contains(&parse(certificate)?.serial) {
                    return Err(Error::from(CertificateError::Revoked));
                }
            }

            let has_name =
                self.allowed_names.is_empty() || self.allowed_names.contains(&parse(leaf)?.user);
            let has_host = self.allowed_hosts.is_empty()
                || self.allowed_hosts.iter().any(|host| is_for_host(leaf, host));
            if has_name && has_host {
                Ok(ClientCertVerified::assertion())
            } else {
                Err(CertificateError::NotValidForName.into())
            }
        };
        verify().inspect_err(|error| tracing::warn!("rejected connection: {error}"))
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peers_certificate_must_name_its_address() {
        for (host, expected) in [
            (Some("127.0.0.1"), true),
            (Some("localhost"), true),
            (Some("127.0.0.2"), false),
            (None, true),
        ] {
            let new = rcgen::generate_simple_self_signed(Vec::from_iter(host.map(str::to_owned)))
                .unwrap();
            let members = vec!["localhost".to_owned()];
            assert_eq!(
                is_for_address(new.cert.der(), [127, 0, 0, 1].into(), members).await,
                expected,
                "{host:?}"
            );
        }
    }
}
