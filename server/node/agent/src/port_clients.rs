//! Authenticates the clients of the node's port by their certificates. The node asks a master
//! whether a certificate is revoked, before the first request and for as long as the connection
//! lasts. A node without such a client asks nothing.

use std::time::Duration;

use anyhow::Result;
use api_kube::Client;
use futures::{Stream, stream};
use raft_node::{Certificate, Guarded};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use trireme_kubelet::PortClient;
use trireme_pki::protocol::{REVOCATION_CHECK_PATH, RevocationCheck};

/// How long the first answer may take: longer than the client's attempts with every master.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// The pause before a question is repeated that no master has answered.
const RETRY: Duration = Duration::from_millis(500);

/// Identifies the client of a connection after the TLS handshake. If no master answers, its
/// certificate counts as revoked.
pub async fn identify(masters: Client, stream: TlsStream<TcpStream>) -> PortClient {
    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let Some(certificate) = leaf
        .and_then(|der| Certificate::parse(der))
        .filter(|certificate| !certificate.user.is_empty())
    else {
        return PortClient { stream: Box::new(stream), identity: Box::new(|| None) };
    };

    let first = tokio::time::timeout(ANSWER_LIMIT, ask(&masters, &certificate, None)).await;
    let is_revoked = first.map_err(anyhow::Error::from).flatten().unwrap_or_else(|error| {
        tracing::warn!(
            user = certificate.user,
            "cannot check whether a client's certificate is revoked: {error:#}"
        );
        true
    });

    let changes = revocation_changes(masters, certificate.clone(), is_revoked);
    let (stream, validity) = Guarded::new(stream, certificate.not_after_s, is_revoked, changes);
    let identity =
        move || validity.is_valid().then(|| (certificate.user.clone(), certificate.groups.clone()));
    PortClient { stream: Box::new(stream), identity: Box::new(identity) }
}

/// The masters' further answers to whether a certificate is revoked.
fn revocation_changes(
    masters: Client,
    certificate: Certificate,
    is_revoked: bool,
) -> impl Stream<Item = bool> {
    stream::unfold((masters, certificate, is_revoked), |(masters, certificate, known)| async move {
        loop {
            match ask(&masters, &certificate, Some(known)).await {
                Ok(is_revoked) => {
                    return Some((is_revoked, (masters, certificate, is_revoked)));
                }
                Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
    })
}

/// Whether a certificate is revoked. Given a `known` answer, the master waits until the answer
/// changes or some time has passed.
async fn ask(masters: &Client, certificate: &Certificate, known: Option<bool>) -> Result<bool> {
    let check = api_json::to_value(&RevocationCheck { certificate: certificate.clone(), known })?;
    Ok(api_json::from_value(masters.create(REVOCATION_CHECK_PATH, &check).await?)?)
}
