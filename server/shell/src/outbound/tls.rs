//! TLS toward the servers that the API dials.

use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};
use api_rest::outbound::{ClientCertificate, Tls, Trust};
use parking_lot::Mutex;
use raft_node::PEER_NAME;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::front_proxy::FrontProxy;
use crate::pki::credentials::MasterIdentity;

/// Names that only the certificates of masters have.
const MASTER_NAMES: [&str; 2] = [PEER_NAME, "kubernetes.default.svc"];

/// The authorities and certificates that a master dials with.
pub(super) struct Credentials {
    pub(super) master: Mutex<MasterIdentity>,
    pub(super) front_proxy: FrontProxy,
    /// Read when first needed: most clusters never do.
    system: OnceLock<Arc<Authorities>>,
}

impl Credentials {
    pub(super) fn new(master: MasterIdentity, front_proxy: FrontProxy) -> Self {
        Self { master: Mutex::new(master), front_proxy, system: OnceLock::new() }
    }

    pub(super) fn client_config(&self, tls: &Tls) -> Result<ClientConfig> {
        let master = self.master.lock().clone();
        let authorities = match &tls.trust {
            Trust::System => Some(
                self.system.get_or_init(|| Authorities::new(rustls_native_certs::load_native_certs().certs)).clone(),
            ),
            Trust::Bundle(pem) => Some(Authorities::from_pem(pem)?),
            Trust::Cluster => Some(Authorities::from_pem(master.ca_pem.as_bytes())?),
            Trust::Unverified => None,
        };
        let builder = ClientConfig::builder();
        let verifier = Verifier {
            authorities,
            refuses_masters: tls.certificate == ClientCertificate::KubeletClient,
            algorithms: builder.crypto_provider().signature_verification_algorithms,
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let front_proxy = &self.front_proxy.client;
        let (chain, key) = match &tls.certificate {
            ClientCertificate::None => return Ok(builder.with_no_client_auth()),
            ClientCertificate::FrontProxy => (front_proxy.cert_pem.as_bytes(), front_proxy.key_pem.as_bytes()),
            ClientCertificate::KubeletClient => (master.pair.cert_pem.as_bytes(), master.pair.key_pem.as_bytes()),
            ClientCertificate::Pem { chain, key } => (&chain[..], &key[..]),
        };
        let chain = CertificateDer::pem_slice_iter(chain)
            .collect::<Result<_, _>>()
            .context("reading the client certificate")?;
        Ok(builder
            .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(key).context("reading the client key")?)?)
    }
}

#[derive(Debug)]
struct Authorities {
    roots: RootCertStore,
    certificates: Vec<CertificateDer<'static>>,
}

impl Authorities {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Arc<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Arc::new(Self { roots, certificates })
    }

    fn from_pem(pem: &[u8]) -> Result<Arc<Self>> {
        let authorities = Self::new(CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect());
        ensure!(!authorities.roots.is_empty(), "unable to load root certificates: unable to parse bytes as PEM block");
        Ok(authorities)
    }
}

/// Verifies as Go does: a certificate that is itself in the bundle needs no issuer. Many webhooks serve a self-signed authority.
#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    authorities: Option<Arc<Authorities>>,
    /// A Node may claim a master's address. Requests through `nodes/proxy` must not arrive there with a master's certificate.
    refuses_masters: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        let has_name =
            |name: &str| ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok());
        if self.refuses_masters && MASTER_NAMES.into_iter().any(has_name) {
            return Err(Error::General("the server is a master, not a kubelet".to_owned()));
        }
        if let Some(authorities) = &self.authorities {
            if !authorities.certificates.iter().any(|trusted| trusted == leaf) {
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &authorities.roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                )?;
            } else if !X509Certificate::from_der(leaf).is_ok_and(|(_, leaf)| leaf.validity().is_valid()) {
                return Err(CertificateError::Expired.into());
            }
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
