//! TLS of the peer protocol: both ends show a certificate of the cluster's CA.

use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, CommonState, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::config::PeerTls;
use crate::peer::certificates::certificate::{Certificate, PEER_NAME};
use crate::peer::certificates::revocations::Revocations;
use crate::peer::transport::external::{ExternalTransport, PeerIo};
use crate::peer::transport::tls_channel::{self, Connection};

type Error = Box<dyn std::error::Error + Send + Sync>;

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    Ok(CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>()?)
}

fn roots(tls: &PeerTls) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(&tls.ca_pem)? {
        roots.add(certificate)?;
    }
    Ok(roots)
}

/// The configuration of the peer port, and the certificate that it shows.
pub(crate) fn server_config(tls: &PeerTls) -> Result<(Arc<ServerConfig>, Arc<Certificate>), Error> {
    let chain = certificates(&tls.cert_pem)?;
    let own =
        chain.first().and_then(|leaf| Certificate::parse(leaf)).ok_or("there is no certificate")?;

    let verifier = tls_provider::client_verifier_builder(roots(tls)?).build()?;
    let mut config = tls_provider::server_builder()
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(tls.key_pem.as_bytes())?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok((Arc::new(config), Arc::new(own)))
}

/// The configuration of connections to other members.
fn client_config(tls: &PeerTls) -> Result<Arc<ClientConfig>, Error> {
    let chain = certificates(&tls.cert_pem)?;
    let mut config = tls_provider::client_builder()
        .with_root_certificates(roots(tls)?)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(tls.key_pem.as_bytes())?)?;
    config.kx_selector = &tls_provider::BothKeyShares;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// The certificate of the other end, after the handshake.
pub(crate) fn peer_certificate(connection: &CommonState) -> io::Result<Certificate> {
    let leaf = connection.peer_certificates().and_then(<[_]>::first);
    leaf.and_then(|leaf| Certificate::parse(leaf))
        .ok_or_else(|| io::Error::other("its certificate cannot be read"))
}

/// Secures connections to other members.
#[derive(Clone)]
pub(crate) enum Connector {
    Tls(Arc<ClientConfig>),
    External(Arc<dyn ExternalTransport>),
}

impl Connector {
    pub(crate) fn new(tls: &PeerTls) -> Result<Self, Error> {
        match &tls.external {
            Some(transport) => Ok(Self::External(transport.clone())),
            None => client_config(tls).map(Self::Tls),
        }
    }

    pub(crate) async fn connect(
        self,
        stream: impl PeerIo + 'static,
        address: &str,
        revocations: &Revocations,
    ) -> io::Result<Connection> {
        match self {
            Self::Tls(config) => connect(stream, config, revocations).await,
            Self::External(transport) => {
                tls_channel::handshake(transport.secure(Box::new(stream), address).await?).await
            }
        }
    }
}

/// Makes the handshake with another member. A member whose certificate is revoked is sent nothing:
/// no log, and no snapshot.
async fn connect<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    stream: S,
    config: Arc<ClientConfig>,
    revocations: &Revocations,
) -> io::Result<Connection> {
    let name = ServerName::try_from(PEER_NAME).map_err(io::Error::other)?;
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    let certificate = peer_certificate(stream.get_ref().1)?;
    let (stream, validity) = revocations.guard(stream, &certificate);
    if !validity.is_valid() {
        return Err(io::Error::other(format!(
            "the certificate of {} is revoked",
            certificate.user
        )));
    }
    tls_channel::handshake(stream).await
}
