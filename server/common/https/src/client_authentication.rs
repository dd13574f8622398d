//! Authentication by client certificate on the API port.
//!
//! The handshake proves only that the client has the key of its certificate. The issuer is checked
//! afterwards. So a foreign or expired certificate gets 401, as from kube-apiserver, and a front
//! proxy's CA cannot issue users.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_rest::Identity;
use raft_node::Certificate;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use trireme_pki::{CertifiedKey, tls};

/// The client that a certificate identifies.
#[derive(Clone)]
pub enum CertifiedClient {
    /// The user in its subject, by the cluster's own CA.
    User(Identity),
    /// The user in its subject, by a CA of `--client-ca-file`.
    ForeignUser(Identity),
    /// A node whose certificate of the cluster's own CA has expired, or is not valid yet. It is
    /// anonymous, but may ask for a new one.
    ExpiredNode,
    /// A node whose certificate is of a CA that the cluster has retired. It is anonymous too, and
    /// may ask for a new one.
    NodeOfRetiredCa,
    /// A proxy that names users in headers.
    FrontProxy,
}

/// The TLS of an HTTPS server.
pub trait ServerTls: Send + Sync + 'static {
    /// The configuration of handshakes.
    fn config(self: Arc<Self>) -> Arc<ServerConfig>;

    /// The client that has completed a handshake with these certificates; `None` when it stays
    /// anonymous.
    fn client(&self, chain: &[CertificateDer<'_>]) -> Option<CertifiedClient>;
}

/// For a configuration whose handshake verifies the chain.
impl ServerTls for ServerConfig {
    fn config(self: Arc<Self>) -> Arc<ServerConfig> {
        self
    }

    fn client(&self, chain: &[CertificateDer<'_>]) -> Option<CertifiedClient> {
        let (user, groups) = tls::subject(chain.first()?)?;
        Some(CertifiedClient::User(Identity::new(user, groups)))
    }
}

/// The CAs of clients, besides the cluster's own.
#[derive(Clone, Debug, Default)]
pub struct ClientAuthorities {
    /// The CAs of users, PEM.
    pub users: String,
    /// The cluster's earlier CAs, PEM.
    pub retired: String,
    /// The CAs of front proxies, PEM.
    pub proxies: Option<String>,
    /// The common names of front proxies; any when empty.
    pub proxy_names: Vec<String>,
}

/// The TLS of a master's API port.
pub struct ApiTls {
    config: Arc<ServerConfig>,
    own: Arc<dyn ClientCertVerifier>,
    retired: Option<Arc<dyn ClientCertVerifier>>,
    users: Arc<dyn ClientCertVerifier>,
    proxies: Option<Arc<dyn ClientCertVerifier>>,
    proxy_names: Vec<String>,
}

impl ApiTls {
    /// Serves with `pair`, and trusts the cluster's authority and the others.
    pub fn build(
        ca_pem: &str,
        pair: &CertifiedKey,
        others: &ClientAuthorities,
    ) -> Result<Arc<dyn ServerTls>> {
        let users = format!("{ca_pem}\n{}", others.users);
        let all = verifier(&format!("{users}\n{}", others.proxies.as_deref().unwrap_or_default()))?;
        Ok(Arc::new(Self {
            config: tls::server(Arc::new(ProofOfPossession(all)), pair)?,
            own: verifier(ca_pem)?,
            retired: (!others.retired.is_empty()).then(|| verifier(&others.retired)).transpose()?,
            users: verifier(&users)?,
            proxies: others.proxies.as_deref().map(verifier).transpose()?,
            proxy_names: others.proxy_names.clone(),
        }))
    }

    /// The client of a certificate that no trusted CA vouches for at present: a node that may ask
    /// for a new one, or nobody.
    fn node_to_renew(&self, leaf: &CertificateDer<'_>) -> Option<CertifiedClient> {
        let node = Certificate::parse(leaf).filter(|found| found.is_in("system:nodes"))?;
        let last_second =
            UnixTime::since_unix_epoch(Duration::from_secs(node.not_after_s.try_into().ok()?));
        let was_valid = |ca: &Arc<dyn ClientCertVerifier>| {
            ca.verify_client_cert(leaf, &[], last_second).is_ok()
        };

        if was_valid(&self.own) {
            Some(CertifiedClient::ExpiredNode)
        } else if self.retired.as_ref().is_some_and(was_valid) {
            Some(CertifiedClient::NodeOfRetiredCa)
        } else {
            None
        }
    }
}

impl ServerTls for ApiTls {
    fn config(self: Arc<Self>) -> Arc<ServerConfig> {
        self.config.clone()
    }

    fn client(&self, chain: &[CertificateDer<'_>]) -> Option<CertifiedClient> {
        let (leaf, intermediates) = chain.split_first()?;
        let has_signed = |authority: &Arc<dyn ClientCertVerifier>| {
            authority.verify_client_cert(leaf, intermediates, UnixTime::now()).is_ok()
        };
        let is_own = has_signed(&self.own);
        let is_user = is_own || has_signed(&self.users);
        let is_proxy = self.proxies.as_ref().is_some_and(has_signed);
        if !is_user && !is_proxy {
            return self.node_to_renew(leaf);
        }

        // Where one CA signs both users and proxies, a proxy must be named. Otherwise every user
        // could claim any identity.
        let (name, groups) = tls::subject(leaf)?;
        if is_proxy
            && (self.proxy_names.contains(&name) || (self.proxy_names.is_empty() && !is_user))
        {
            return Some(CertifiedClient::FrontProxy);
        }

        let identity = Identity::new(name, groups);
        if is_own {
            Some(CertifiedClient::User(identity))
        } else if is_user {
            Some(CertifiedClient::ForeignUser(identity.without_member_groups()))
        } else {
            None
        }
    }
}

fn verifier(pem: &str) -> Result<Arc<dyn ClientCertVerifier>> {
    Ok(tls_provider::client_verifier_builder(tls::roots(pem)?).build()?)
}

/// A verifier that names the CAs to clients and checks the handshake's signature, but accepts any
/// certificate.
#[derive(Debug)]
struct ProofOfPossession(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for ProofOfPossession {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use trireme_pki::{CertificateAuthority, Subject};

    #[test]
    fn the_authority_decides_between_user_proxy_and_nobody() {
        let [own, people, proxies, foreign] =
            [(); 4].map(|()| CertificateAuthority::generate().unwrap());
        let pair = own.issue(&Subject::api_server(&[])).unwrap();
        for (row, (signer, of_proxies, allowed, expected)) in [
            (&own, &proxies, None, "user"),
            (&people, &proxies, None, "foreign user"),
            (&foreign, &proxies, Some("jane"), "nobody"),
            (&proxies, &proxies, None, "proxy"),
            (&proxies, &proxies, Some("other"), "nobody"),
            (&own, &own, None, "user"),
            (&own, &own, Some("jane"), "proxy"),
        ]
        .into_iter()
        .enumerate()
        {
            let others = ClientAuthorities {
                users: people.cert_pem.clone(),
                retired: foreign.cert_pem.clone(),
                proxies: Some(of_proxies.cert_pem.clone()),
                proxy_names: allowed.into_iter().map(str::to_owned).collect(),
            };
            let issued = signer.issue(&Subject::client("jane", "system:masters")).unwrap();
            let chain = [CertificateDer::from_pem_slice(issued.cert_pem.as_bytes()).unwrap()];
            let found = match ApiTls::build(&own.cert_pem, &pair, &others).unwrap().client(&chain) {
                Some(CertifiedClient::User(_)) => "user",
                Some(CertifiedClient::ForeignUser(_)) => "foreign user",
                Some(CertifiedClient::FrontProxy) => "proxy",
                Some(CertifiedClient::ExpiredNode | CertifiedClient::NodeOfRetiredCa) | None => {
                    "nobody"
                }
            };
            assert_eq!(found, expected, "row {row}");
        }
    }
}
