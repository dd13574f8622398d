//! TLS toward the servers that the API dials.

use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};
use api_rest::outbound::{ClientCertificate, Tls, Trust};
use parking_lot::Mutex;
use raft_node::PEER_NAME;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use trireme_pki::credentials::MasterIdentity;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::authorities::Authorities;
use crate::front_proxy::FrontProxy;
use crate::signatures::ALGORITHMS;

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
                self.system
                    .get_or_init(|| Authorities::new(rustls_native_certs::load_native_certs().certs).into())
                    .clone(),
            ),
            Trust::Bundle(pem) => Some(authorities_in(pem)?),
            Trust::Cluster => Some(authorities_in(master.ca_pem.as_bytes())?),
            Trust::Unverified => None,
        };
        let verifier = Verifier { authorities, refuses_masters: tls.certificate == ClientCertificate::KubeletClient };
        let builder = ClientConfig::builder().dangerous().with_custom_certificate_verifier(Arc::new(verifier));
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

fn authorities_in(pem: &[u8]) -> Result<Arc<Authorities>> {
    let authorities = Authorities::new(CertificateDer::pem_slice_iter(pem).map_while(Result::ok));
    ensure!(!authorities.is_empty(), "unable to load root certificates: unable to parse bytes as PEM block");
    Ok(Arc::new(authorities))
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    authorities: Option<Arc<Authorities>>,
    /// A Node may claim a master's address. Requests through `nodes/proxy` must not arrive there with a master's certificate.
    refuses_masters: bool,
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
        let has_name = |name: &str| {
            let (Ok(leaf), Ok(name)) = (ParsedCertificate::try_from(leaf), name.try_into()) else { return false };
            verify_server_name(&leaf, &name).is_ok()
        };
        if self.refuses_masters && MASTER_NAMES.into_iter().any(has_name) {
            return Err(Error::General("the server is a master, not a kubelet".to_owned()));
        }
        if let Some(authorities) = &self.authorities {
            authorities.verify(leaf, intermediates, name, now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(old) = of_version_1(certificate) else {
            return verify_tls12_signature(message, certificate, signature, &ALGORITHMS);
        };
        let (key, schemes) = (&old.public_key().subject_public_key.data, ALGORITHMS.mapping.iter());
        let mut algorithms = schemes.filter(|(scheme, _)| *scheme == signature.scheme).flat_map(|(_, all)| *all);
        let is_signed = algorithms.any(|one| one.verify_signature(key, message, signature.signature()).is_ok());
        is_signed.then(HandshakeSignatureValid::assertion).ok_or_else(|| CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(old) = of_version_1(certificate) else {
            return verify_tls13_signature(message, certificate, signature, &ALGORITHMS);
        };
        verify_tls13_signature_with_raw_key(message, &old.public_key().raw.into(), signature, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// webpki reads no certificate of version 1. It has no names, so only a server that is not verified gets this far with one.
fn of_version_1<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    (parsed.version() == X509Version::V1).then_some(parsed)
}
