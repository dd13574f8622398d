//! The user of a kubeconfig: credentials that are renewed when they expire or a server refuses them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use api_json::Value;
use api_kinds::path::{has, text};
use api_rest::outbound::{ClientCertificate, CredentialSource, Credentials, DialError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::content::content;
use super::credential_plugin::CredentialPlugin;

/// Settings of a user that a master does not follow.
const UNSUPPORTED: [&str; 2] = ["auth-provider", "as"];
/// How long the content of a user's files is used, as client-go uses that of a token file.
const FILES_TTL: Duration = Duration::from_secs(60);

struct User {
    kubeconfig: PathBuf,
    settings: Value,
    /// Runs only for a user without other credentials, as in client-go.
    plugin: Option<CredentialPlugin>,
    /// The last credentials, and when they expire. Locked while they are renewed, so that a plugin runs once for all calls.
    known: Mutex<(Credentials, Option<SystemTime>)>,
    is_refused: AtomicBool,
}

/// Reads a user. A credential plugin may be told about `cluster`, and may prompt at a terminal.
pub(super) fn read(
    kubeconfig: &Path,
    user: &Value,
    cluster: &Value,
    has_terminal: bool,
) -> Result<Arc<dyn CredentialSource>> {
    for field in UNSUPPORTED.into_iter().filter(|field| has(user, field)) {
        tracing::warn!(file = %kubeconfig.display(), field, "this setting of a kubeconfig is not supported, and is ignored");
    }
    let credentials = of_files(kubeconfig, user)?;
    let exec = Some(&user["exec"]).filter(|exec| exec.is_object() && credentials == Credentials::NONE);
    let plugin =
        exec.map(|exec| CredentialPlugin::new(kubeconfig, exec, cluster, has_terminal)).transpose().context("exec")?;
    let expires_at = if plugin.is_some() { SystemTime::UNIX_EPOCH } else { SystemTime::now() + FILES_TTL };
    let (kubeconfig, known) = (kubeconfig.to_owned(), Mutex::new((credentials, Some(expires_at))));
    Ok(Arc::new(User { kubeconfig, settings: user.clone(), plugin, known, is_refused: AtomicBool::new(false) }))
}

fn of_files(kubeconfig: &Path, user: &Value) -> Result<Credentials> {
    let pair = (content(kubeconfig, user, "client-certificate")?, content(kubeconfig, user, "client-key")?);
    let certificate = match pair {
        (Some(chain), Some(key)) => ClientCertificate::Pem { chain, key },
        (None, None) => ClientCertificate::None,
        _ => bail!("client-certificate and client-key go together"),
    };
    let in_file =
        content(kubeconfig, user, "tokenFile")?.map(|token| String::from_utf8_lossy(&token).trim().to_owned());
    let token = in_file.unwrap_or_else(|| text(user, "token").to_owned());
    let authorization = match (text(user, "username"), text(user, "password")) {
        _ if !token.is_empty() => Some(format!("Bearer {token}")),
        ("", "") => None,
        (name, password) => Some(format!("Basic {}", STANDARD.encode(format!("{name}:{password}")))),
    };
    Ok(Credentials { certificate, authorization })
}

impl CredentialSource for User {
    fn credentials(&self) -> BoxFuture<'_, Result<Credentials, DialError>> {
        Box::pin(async move {
            let mut known = self.known.lock().await;
            if self.is_refused.swap(false, Ordering::Relaxed) {
                known.1 = Some(SystemTime::UNIX_EPOCH);
            }
            if known.1.is_some_and(|expires_at| expires_at <= SystemTime::now()) {
                let failed =
                    |error: anyhow::Error| DialError::Configuration(format!("getting credentials: exec: {error:#}"));
                *known = match &self.plugin {
                    Some(plugin) => plugin.run().await.map_err(failed)?,
                    // Files that are being replaced leave the last credentials in use.
                    None => {
                        let read = of_files(&self.kubeconfig, &self.settings).unwrap_or_else(|_| known.0.clone());
                        (read, Some(SystemTime::now() + FILES_TTL))
                    }
                };
            }
            Ok(known.0.clone())
        })
    }

    fn refused(&self) {
        self.is_refused.store(true, Ordering::Relaxed);
    }
}
