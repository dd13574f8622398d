//! TLS of the peer protocol: both ends show a certificate of the cluster's CA.

use std::io;
use std::sync::Arc;

use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, CommonState, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::certificates::certificate::{Certificate, PEER_NAME};
use crate::certificates::revocations::Revocations;
use crate::config::PeerTls;
use crate::transport::framing;
use crate::transport::framing::client::KeepAlive;
use crate::transport::tls_channel::Transport;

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

/// What carries the calls, by preference.
fn protocols(with_frames: bool) -> Vec<Vec<u8>> {
    with_frames.then_some(framing::ALPN).into_iter().chain([&b"h2"[..]]).map(<[u8]>::to_vec).collect()
}

/// Whether the handshake has chosen [`framing`].
pub(crate) fn has_frames(connection: &CommonState) -> bool {
    connection.alpn_protocol() == Some(framing::ALPN)
}

/// The configuration of the peer port, and the certificate that it shows.
pub(crate) fn server_config(tls: &PeerTls) -> Result<(Arc<ServerConfig>, Arc<Certificate>), Error> {
    let (provider, chain) = (Arc::new(default_provider()), certificates(&tls.cert_pem)?);
    let own = chain.first().and_then(|leaf| Certificate::parse(leaf)).ok_or("there is no certificate")?;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(tls)?), provider.clone()).build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(tls.key_pem.as_bytes())?)?;
    config.alpn_protocols = protocols(true);
    Ok((Arc::new(config), Arc::new(own)))
}

/// The configuration of connections to other members. A certificate that is no member's is told so over HTTP/2 alone.
pub(crate) fn client_config(tls: &PeerTls, wants_frames: bool) -> Result<Arc<ClientConfig>, Error> {
    let chain = certificates(&tls.cert_pem)?;
    let is_member = chain.first().and_then(|leaf| Certificate::parse(leaf)).is_some_and(|own| own.is_member());
    let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(tls)?)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(tls.key_pem.as_bytes())?)?;
    config.alpn_protocols = protocols(wants_frames && is_member);
    Ok(Arc::new(config))
}

/// The certificate of the other end, after the handshake.
pub(crate) fn peer_certificate(connection: &CommonState) -> io::Result<Certificate> {
    let leaf = connection.peer_certificates().and_then(<[_]>::first);
    leaf.and_then(|leaf| Certificate::parse(leaf)).ok_or_else(|| io::Error::other("its certificate cannot be read"))
}

/// Makes the handshake with another member. One whose certificate is revoked is sent nothing: no log, and no snapshot.
pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    stream: S,
    config: Arc<ClientConfig>,
    revocations: &Revocations,
    keep_alive: KeepAlive,
) -> io::Result<Transport> {
    let name = ServerName::try_from(PEER_NAME).map_err(io::Error::other)?;
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    let (certificate, has_frames) = (peer_certificate(stream.get_ref().1)?, has_frames(stream.get_ref().1));
    match revocations.guard(stream, &certificate) {
        (stream, validity) if validity.is_valid() => Transport::start(stream, has_frames, keep_alive).await,
        _ => Err(io::Error::other(format!("the certificate of {} is revoked", certificate.user))),
    }
}
