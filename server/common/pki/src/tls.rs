//! TLS configurations of servers and clients, and the identity in a client's certificate.

use std::sync::Arc;

use anyhow::{Context, Result};
use raft_node::Certificate;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tls_provider::{BothKeyShares, Side, client_verifier_builder};

use crate::CertifiedKey;

/// Sets the provider of tonic's clients, which can take it only from the process's default.
pub fn install_provider() {
    // An error means that it is installed already, which is as good.
    let _ = tls_provider::provider(Side::Client).install_default();
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .context("reading PEM certificates")
}

fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).context("reading a PEM private key")
}

/// Certificates of the cluster's authority, as trust anchors.
pub fn roots(ca_pem: &str) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(ca_pem)? {
        roots.add(certificate)?;
    }
    Ok(roots)
}

/// A port where a client certificate is checked when the client has one; without, the client is
/// anonymous.
pub fn api_server(ca_pem: &str, pair: &CertifiedKey) -> Result<Arc<ServerConfig>> {
    let verifier = client_verifier_builder(roots(ca_pem)?).allow_unauthenticated().build()?;
    server(verifier, pair)
}

/// A port where every client needs a certificate of the cluster's authority. gRPC clients speak
/// HTTP/2; HTTP/1.1 is for `/health` and `/metrics`.
pub fn mutual_server(ca_pem: &str, pair: &CertifiedKey) -> Result<Arc<ServerConfig>> {
    server(client_verifier_builder(roots(ca_pem)?).build()?, pair)
}

/// A port whose clients are checked by `verifier`.
pub fn server(
    verifier: Arc<dyn ClientCertVerifier>,
    pair: &CertifiedKey,
) -> Result<Arc<ServerConfig>> {
    let mut config = tls_provider::server_builder()
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates(&pair.cert_pem)?, private_key(&pair.key_pem)?)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// A client that trusts the cluster's authority and has no certificate.
pub fn anonymous_client(ca_pem: &str) -> Result<Arc<ClientConfig>> {
    let builder = tls_provider::client_builder().with_root_certificates(roots(ca_pem)?);
    let mut config = builder.with_no_client_auth();
    config.kx_selector = &BothKeyShares;
    Ok(Arc::new(config))
}

/// User and groups of a verified client certificate; `None` when it names no user.
pub fn subject(certificate: &CertificateDer<'_>) -> Option<(String, Vec<String>)> {
    let Certificate { user, groups, .. } = Certificate::parse(certificate)?;
    (!user.is_empty()).then_some((user, groups))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, DnValue};
    use rustls::{ClientConnection, Connection, NamedGroup, ServerConnection};

    use super::*;
    use crate::{CertificateAuthority, Subject};

    #[test]
    fn the_identity_is_read_from_the_certificate_that_the_authority_issued() {
        let authority = CertificateAuthority::generate().unwrap();
        let pair = authority.issue(&Subject::client("system:node:n1", "system:nodes")).unwrap();
        let der = certificates(&pair.cert_pem).unwrap().remove(0);
        assert_eq!(
            subject(&der),
            Some(("system:node:n1".to_owned(), vec!["system:nodes".to_owned()]))
        );
    }

    fn deliver(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        to.read_tls(&mut bytes.as_slice()).unwrap();
        to.process_new_packets().unwrap();
    }

    #[test]
    fn a_handshake_takes_one_round_trip_with_ml_kem() {
        let authority = CertificateAuthority::generate().unwrap();
        let pair = authority.issue(&Subject::api_server(&[])).unwrap();
        let client = anonymous_client(&authority.cert_pem).unwrap();
        let server = api_server(&authority.cert_pem, &pair).unwrap();
        let name = "localhost".try_into().unwrap();
        let mut client = Connection::from(ClientConnection::new(client, name).unwrap());
        let mut server = Connection::from(ServerConnection::new(server).unwrap());

        deliver(&mut client, &mut server);
        deliver(&mut server, &mut client);

        assert!(!client.is_handshaking());
        assert_eq!(
            client.negotiated_key_exchange_group().unwrap().name(),
            NamedGroup::X25519MLKEM768
        );
    }

    #[test]
    fn the_user_is_the_last_common_name() {
        for (last, expected) in [
            (DnValue::from("alice"), Some("alice")),
            (DnValue::BmpString("zoë".try_into().unwrap()), Some("zoë")),
            (DnValue::TeletexString("a_b".try_into().unwrap()), Some("a_b")),
            (DnValue::UniversalString("alice".try_into().unwrap()), None),
            (DnValue::from(""), None),
        ] {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, "root");
            // By its number, because rcgen keeps one value for each type.
            params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), last);
            let certificate = params.self_signed(&crate::generate_key().unwrap()).unwrap();
            assert_eq!(subject(certificate.der()).map(|(user, _)| user).as_deref(), expected);
        }
    }
}
