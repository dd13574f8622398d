//! The client's certificates. Those from files are read for each connection, because they are
//! renewed.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tls_provider::{BothKeyShares, Side};
use tower::BoxError;

/// The CA bundle and the client's certificate, in PEM.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The cluster's CA bundle, which verifies the masters.
    pub ca_pem: String,
    /// The client's certificate; empty for a client with a token.
    pub cert_pem: String,
    /// The certificate's private key; empty for a client with a token.
    pub key_pem: String,
}

/// The file that each PEM text came from. A text that the program has replaced has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct PemFiles(HashMap<String, PathBuf>);

impl PemFiles {
    pub(crate) fn insert(&mut self, pem: &str, path: &Path) {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        self.0.insert(pem.to_owned(), path);
    }

    fn reread(&self, pem: &str) -> std::io::Result<String> {
        let Some(path) = self.0.get(pem) else { return Ok(pem.to_owned()) };
        crate::text_file::read_text(path)
    }
}

/// The source of each connection's TLS configuration.
#[derive(Debug)]
pub(crate) struct Certificates {
    initial: Tls,
    files: PemFiles,
    last_usable: Mutex<Arc<ClientConfig>>,
}

impl Certificates {
    pub(crate) fn new(initial: Tls, files: PemFiles) -> Result<Self, BoxError> {
        Ok(Self { last_usable: Mutex::new(client_config(&initial)?), initial, files })
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.files.0.is_empty()
    }

    /// In the middle of a renewal a file may be missing, or not match the other. The previous
    /// certificates then stay in use.
    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        let mut last_usable = self.last_usable.lock().unwrap_or_else(PoisonError::into_inner);
        if self.has_files()
            && let Ok(config) = self.reread()
        {
            *last_usable = config;
        }
        last_usable.clone()
    }

    fn reread(&self) -> Result<Arc<ClientConfig>, BoxError> {
        let ca_pem = self.files.reread(&self.initial.ca_pem)?;
        // A bundle without a certificate would be accepted below, and then verify no master.
        CertificateDer::from_pem_slice(ca_pem.as_bytes())?;
        let cert_pem = self.files.reread(&self.initial.cert_pem)?;
        let key_pem = self.files.reread(&self.initial.key_pem)?;
        client_config(&Tls { ca_pem, cert_pem, key_pem })
    }
}

fn client_config(tls: &Tls) -> Result<Arc<ClientConfig>, BoxError> {
    let parse =
        |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parse(&tls.ca_pem)?);

    // A program that has installed a provider may depend on it, for example for FIPS.
    let provider = CryptoProvider::get_default()
        .cloned()
        .unwrap_or_else(|| Arc::new(tls_provider::provider(Side::Client)));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);

    let mut config = if tls.cert_pem.is_empty() && tls.key_pem.is_empty() {
        builder.with_no_client_auth()
    } else {
        let chain = parse(&tls.cert_pem)?;
        let key = PrivateKeyDer::from_pem_slice(tls.key_pem.as_bytes())?;
        builder.with_client_auth_cert(chain, key)?
    };
    config.kx_selector = &BothKeyShares;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}
