//! The credentials for a bucket: fixed keys, or the temporary ones of the machine's instance role.
//!
//! The metadata service (IMDSv2) has no default address, so it is used only if one is configured,
//! and never through a proxy.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_http::{HttpClient, StallLimits};
use bytes::Bytes;
use http::Request;
use http::request::Builder;
use rusty_s3::Credentials;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// EC2 offers new keys at least five minutes before the old ones expire.
const REFRESH_PERIOD: Duration = Duration::from_mins(1);
/// The time for the three requests of a refresh, which do not leave the host.
const REFRESH_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) enum CredentialSource {
    Fixed(Credentials),
    Role(Arc<InstanceRole>),
}

pub(super) struct InstanceRole {
    endpoint: String,
    /// The latest keys, and when to refresh them.
    cached: Mutex<Option<(Credentials, Instant)>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleKeys {
    access_key_id: String,
    secret_access_key: String,
    token: String,
}

impl CredentialSource {
    /// Keys in the environment take precedence, as in Amazon's tools.
    pub(super) fn from_environment(metadata_endpoint: Option<&str>) -> Result<Self> {
        if let Some(keys) = Credentials::from_env() {
            return Ok(Self::Fixed(keys));
        }
        let endpoint = metadata_endpoint.context(
            "s3:// needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to be set, or AWS_EC2_METADATA_SERVICE_ENDPOINT for an instance role",
        )?;
        ensure!(
            endpoint.starts_with("http://"),
            "the metadata endpoint {endpoint:?} must begin with http://"
        );
        Ok(Self::role(endpoint))
    }

    fn role(endpoint: &str) -> Self {
        Self::Role(Arc::new(InstanceRole {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            cached: Mutex::default(),
        }))
    }

    /// The keys for one attempt at a request.
    pub(super) async fn get(&self) -> Result<Credentials> {
        match self {
            Self::Fixed(keys) => Ok(keys.clone()),
            Self::Role(role) => Box::pin(role.keys()).await,
        }
    }
}

impl InstanceRole {
    async fn keys(&self) -> Result<Credentials> {
        let mut cached = self.cached.lock().await;
        if let Some((keys, due)) = &*cached
            && Instant::now() < *due
        {
            return Ok(keys.clone());
        }

        let fetched = timeout(REFRESH_LIMIT, self.fetch()).await.context("no answer").flatten();
        let fetched = fetched
            .with_context(|| format!("reading the instance role's keys from {}", self.endpoint));
        let keys = match (fetched, cached.take()) {
            // The earlier keys are usually valid for hours.
            (Err(error), Some((earlier, _))) => {
                tracing::warn!("using the earlier keys: {error:#}");
                earlier
            }
            (fetched, _) => fetched?,
        };
        *cached = Some((keys.clone(), Instant::now() + REFRESH_PERIOD));
        Ok(keys)
    }

    async fn fetch(&self) -> Result<Credentials> {
        let session = Request::put(format!("{}/latest/api/token", self.endpoint))
            .header("content-length", "0")
            .header("x-aws-ec2-metadata-token-ttl-seconds", REFRESH_PERIOD.as_secs());
        let token = read(session).await?;

        let get = |role: &str| {
            Request::get(format!(
                "{}/latest/meta-data/iam/security-credentials/{role}",
                self.endpoint
            ))
            .header("x-aws-ec2-metadata-token", token.as_str())
        };
        let role = read(get("")).await.context("finding the machine's role")?;
        let document = read(get(&role)).await?;

        // The parser's message could quote a key.
        let keys: RoleKeys =
            api_json::from_str(&document).ok().context("the answer has no keys")?;
        Ok(Credentials::new_with_token(keys.access_key_id, keys.secret_access_key, keys.token))
    }
}

async fn read(request: Builder) -> Result<String> {
    let request = request.body(Bytes::new())?;
    let response = HttpClient::plain().send(request, StallLimits::default()).await?;
    ensure!(response.status().is_success(), "it answered {}", response.status());
    Ok(String::from_utf8_lossy(&api_http::body(response).await?).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers one refresh with each document.
    async fn serve(listener: TcpListener, documents: [&str; 3]) {
        for document in documents {
            for (line, header, body) in [
                ("PUT /latest/api/token ", "ttl-seconds: 60", "session"),
                ("GET /latest/meta-data/iam/security-credentials/ ", "token: session", "master\n"),
                (
                    "GET /latest/meta-data/iam/security-credentials/master ",
                    "token: session",
                    document,
                ),
            ] {
                let (mut socket, _) = listener.accept().await.unwrap();
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(socket.read_u8().await.unwrap().into());
                }
                assert!(head.starts_with(line) && head.to_lowercase().contains(header), "{head}");
                let answer = format!(
                    "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                );
                socket.write_all(answer.as_bytes()).await.unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_roles_keys_are_refreshed_and_outlast_a_failure() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let source = CredentialSource::role(&format!("http://{}/", listener.local_addr().unwrap()));
        let documents = [
            r#"{"Code": "Success", "AccessKeyId": "first", "SecretAccessKey": "s", "Token": "t"}"#,
            r#"{"Code": "AssumeRoleUnauthorizedAccess"}"#,
            r#"{"Code": "Success", "AccessKeyId": "second", "SecretAccessKey": "s", "Token": "t"}"#,
        ];
        let served = tokio::spawn(serve(listener, documents));
        for key in ["first", "first", "second"] {
            for _ in 0..2 {
                assert_eq!(source.get().await.unwrap(), Credentials::new_with_token(key, "s", "t"));
            }
            tokio::time::pause();
            tokio::time::advance(REFRESH_PERIOD).await;
            tokio::time::resume();
        }
        served.await.unwrap();
    }
}
