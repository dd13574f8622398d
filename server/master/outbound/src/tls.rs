//! TLS toward the servers that the API dials.

use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};
use api_http::{Authorities, Verifier};
use api_rest::outbound::{ClientCertificate, Tls, Trust};
use parking_lot::Mutex;
use raft_node::PEER_NAME;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use trireme_pki::credentials::MasterIdentity;

use crate::front_proxy::FrontProxy;
use crate::signatures::ALGORITHMS;

/// Names that only the certificates of masters have.
const MASTER_NAMES: [&str; 2] = [PEER_NAME, trireme_pki::RESERVED_NAME];

/// The CAs and certificates that a master dials with.
pub(super) struct Credentials {
    pub(super) master: Mutex<MasterIdentity>,
    pub(super) front_proxy: FrontProxy,
    /// The system's CAs, read when first needed: most clusters never need them.
    system: OnceLock<Arc<Authorities>>,
}

impl Credentials {
    pub(super) fn new(master: MasterIdentity, front_proxy: FrontProxy) -> Self {
        Self { master: Mutex::new(master), front_proxy, system: OnceLock::new() }
    }

    pub(super) fn client_config(&self, tls: &Tls) -> Result<ClientConfig> {
        let master = self.master.lock().clone();
        let authorities = match &tls.trust {
            Trust::System => Some(self.system.get_or_init(system_authorities).clone()),
            Trust::Bundle(pem) => Some(authorities_in(pem)?),
            Trust::Cluster => Some(authorities_in(master.ca_pem.as_bytes())?),
            Trust::Unverified => None,
        };

        // A Node may claim a master's address. Requests through `nodes/proxy` must not arrive there
        // with a master's certificate.
        let master_names: &[&str] =
            if tls.certificate == ClientCertificate::KubeletClient { &MASTER_NAMES } else { &[] };
        let verifier = Verifier { authorities, algorithms: *ALGORITHMS, master_names };
        let builder = tls_provider::client_builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));

        let front_proxy = &self.front_proxy.client;
        let (chain, key) = match &tls.certificate {
            ClientCertificate::None => return Ok(builder.with_no_client_auth()),
            ClientCertificate::FrontProxy => {
                (front_proxy.cert_pem.as_bytes(), front_proxy.key_pem.as_bytes())
            }
            ClientCertificate::KubeletClient => {
                (master.pair.cert_pem.as_bytes(), master.pair.key_pem.as_bytes())
            }
            ClientCertificate::Pem { chain, key } => (&chain[..], &key[..]),
        };
        let chain = CertificateDer::pem_slice_iter(chain)
            .collect::<Result<_, _>>()
            .context("reading the client certificate")?;
        let key = PrivateKeyDer::from_pem_slice(key).context("reading the client key")?;
        Ok(builder.with_client_auth_cert(chain, key)?)
    }
}

fn system_authorities() -> Arc<Authorities> {
    Arc::new(Authorities::new(rustls_native_certs::load_native_certs().certs))
}

fn authorities_in(pem: &[u8]) -> Result<Arc<Authorities>> {
    let authorities = Authorities::new(CertificateDer::pem_slice_iter(pem).map_while(Result::ok));
    ensure!(
        !authorities.is_empty(),
        "unable to load root certificates: unable to parse bytes as PEM block"
    );
    Ok(Arc::new(authorities))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::UnixTime;

    use super::*;

    /// In 2036: the short-lived authority has expired, and nothing else.
    const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(2_100_000_000));

    #[test]
    fn chains_are_judged_as_go_judges_them() {
        for case in include_str!("chains.txt").split("\n# ").skip(1) {
            let title = case.lines().next().unwrap();
            let mut certificates =
                CertificateDer::pem_slice_iter(case.as_bytes()).map(Result::unwrap);
            let (authorities, leaf) =
                (Authorities::new(certificates.next()), certificates.next().unwrap());
            let verifier = Verifier {
                authorities: Some(authorities.into()),
                algorithms: *ALGORITHMS,
                master_names: &[],
            };
            let verify = |leaf: &[u8], name: &str| {
                verifier.verify_server_cert(&leaf.into(), &[], &name.try_into().unwrap(), &[], NOW)
            };
            assert_eq!(verify(&leaf, "hook").is_ok(), title.starts_with("accepted"), "{title}");
            assert!(verify(&leaf, "other").is_err(), "{title}");
            let (mut forged, name) =
                (leaf.to_vec(), leaf.windows(4).rposition(|part| part == b"hook").unwrap());
            forged[name] = b'b';
            assert!(verify(&forged, "book").is_err(), "{title}");
        }
    }
}
