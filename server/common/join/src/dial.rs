//! Connections of a joining master to the cluster.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use api_proto::v1;
use api_proto::v1::cluster_client::ClusterClient;
use hyper_util::rt::TokioIo;
use rustls::CertificateError;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use trireme_pki::{CertifiedKey, RESERVED_NAME};

use crate::JoinError;
use crate::token::fingerprint;

/// A master that does not accept a connection within this is skipped. The TLS handshake has the
/// same limit, because a paused master still accepts connections.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Joining waits for a leader, and for a commit.
const CALL_LIMIT: Duration = Duration::from_secs(30);

/// Accepts only a master of the cluster with this CA.
fn master_tls(ca_pem: &str) -> ClientTlsConfig {
    let tls = ClientTlsConfig::new().timeout(CONNECT_LIMIT);
    tls.ca_certificate(Certificate::from_pem(ca_pem)).domain_name(RESERVED_NAME)
}

/// A connection without a client certificate.
pub(super) fn anonymous(master: &str, ca_pem: &str) -> Result<ClusterClient<Channel>> {
    Ok(ClusterClient::new(endpoint(master)?.tls_config(master_tls(ca_pem))?.connect_lazy()))
}

/// A connection with a master's certificate.
pub(super) fn as_master(
    master: &str,
    ca_pem: &str,
    pair: &CertifiedKey,
) -> Result<ClusterClient<Channel>> {
    let tls = master_tls(ca_pem).identity(Identity::from_pem(&pair.cert_pem, &pair.key_pem));
    Ok(ClusterClient::new(endpoint(master)?.tls_config(tls)?.connect_lazy()))
}

/// Whether a call has failed because the server's certificate lacks the reserved name.
pub(super) fn lacks_reserved_name(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source()).any(|error| {
        let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        matches!(
            inner.and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
            ))
        )
    })
}

fn endpoint(master: &str) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("https://{master}"))
        .map_err(|error| anyhow!("{master} is not a valid address: {error}"))?;
    Ok(endpoint.connect_timeout(CONNECT_LIMIT).timeout(CALL_LIMIT))
}

/// Gets the CA certificate over an unverified connection, and checks it with `trusts`.
pub(super) async fn authority(
    master: &str,
    trusts: impl Fn(&str) -> bool,
) -> Result<String, JoinError> {
    let channel = connect_unverified(master).await?;
    let answer = ClusterClient::new(channel).authority(v1::AuthorityRequest {}).await?.into_inner();
    if trusts(&answer.ca_pem) {
        Ok(answer.ca_pem)
    } else {
        let why = "its CA does not match the token: it belongs to another cluster, or the connection is intercepted";
        Err(JoinError::Permanent(anyhow!(why)))
    }
}

/// A TLS connection that accepts any server certificate.
async fn connect_unverified(master: &str) -> Result<Channel, JoinError> {
    let provider = Arc::new(tls_provider::provider(tls_provider::Side::Client));
    let config =
        api_client::unverified_tls(provider).map_err(|error| JoinError::Permanent(error.into()))?;
    let connector = TlsConnector::from(Arc::new(config));

    let address = master.to_owned();
    let dialled = tower::service_fn(move |_: http::Uri| {
        let connector = connector.clone();
        let address = address.clone();
        async move {
            let socket = TcpStream::connect(&address).await?;
            let any_name = ServerName::try_from("trireme").map_err(std::io::Error::other)?;
            connector.connect(any_name, socket).await.map(TokioIo::new)
        }
    });

    // tonic wants a scheme; the connector does TLS.
    let endpoint = Endpoint::from_shared(format!("http://{master}"));
    let endpoint = endpoint.map_err(|error| {
        JoinError::Permanent(anyhow!("{master} is not a valid address: {error}"))
    })?;
    let channel = endpoint
        .connect_timeout(CONNECT_LIMIT)
        .timeout(CALL_LIMIT)
        .connect_with_connector(dialled)
        .await;
    channel.map_err(|error| JoinError::Transient(format!("it does not answer: {}", cause(&error))))
}

/// The CA certificate with this fingerprint, from the first master that answers.
pub(super) async fn authority_of_any(masters: &[String], expected: &str) -> Result<String> {
    let mut failures = Vec::new();
    for master in masters {
        let trusts = |ca_pem: &str| fingerprint(ca_pem).is_ok_and(|found| found == expected);
        match authority(master, trusts).await {
            Ok(ca_pem) => return Ok(ca_pem),
            Err(JoinError::Permanent(error)) => return Err(error.context(master.clone())),
            Err(JoinError::Transient(why)) => failures.push(format!("{master}: {why}")),
        }
    }
    Err(anyhow!("cannot join: {}", failures.join("; ")))
}

fn cause(error: &tonic::transport::Error) -> String {
    error.source().map_or_else(|| error.to_string(), ToString::to_string)
}
