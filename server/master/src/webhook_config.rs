//! The kubeconfig of a webhook: its cluster is the server, its user is this master.

use std::path::Path;

use anyhow::{Context, Result, bail};
use api_json::Value;
use api_kinds::path::{has, is_true, items, text};
use api_rest::access::Webhook;
use api_rest::outbound::{ClientCertificate, Endpoint, Trust};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

/// Settings of a cluster or a user that a master does not follow.
const UNSUPPORTED: [&str; 4] = ["proxy-url", "exec", "auth-provider", "as"];

/// Reads the current context. Files that it names lie relative to it.
pub(super) fn read(path: &Path) -> Result<Webhook> {
    let config = api_schema::parse::yaml(&std::fs::read(path)?).map_err(anyhow::Error::msg)?.value;
    let named = |field: &str, name: &str| {
        let found = items(&config, &format!("{field}s")).iter().find(|entry| text(entry, "name") == name);
        found.map(|entry| entry[field].clone()).unwrap_or_default()
    };
    let context = named("context", text(&config, "current-context"));
    let [cluster, user] = ["cluster", "user"].map(|field| named(field, text(&context, field)));
    let url = cluster["server"].as_str().context("its current context has no server")?;
    for field in UNSUPPORTED.into_iter().filter(|field| has(&cluster, field) || has(&user, field)) {
        tracing::warn!(file = %path.display(), field, "this setting of a kubeconfig is not supported, and is ignored");
    }
    let trust = match content(path, &cluster, "certificate-authority")? {
        Some(pem) => Trust::Bundle(pem),
        None if is_true(&cluster, "insecure-skip-tls-verify") => Trust::Unverified,
        None => Trust::System,
    };
    let certificate = match (content(path, &user, "client-certificate")?, content(path, &user, "client-key")?) {
        (Some(chain), Some(key)) => ClientCertificate::Pem { chain, key },
        (None, None) => ClientCertificate::None,
        _ => bail!("client-certificate and client-key go together"),
    };
    let in_file = content(path, &user, "tokenFile")?.map(|token| String::from_utf8_lossy(&token).trim().to_owned());
    let token = in_file.unwrap_or_else(|| text(&user, "token").to_owned());
    let authorization = match (text(&user, "username"), text(&user, "password")) {
        _ if !token.is_empty() => Some(format!("Bearer {token}")),
        ("", "") => None,
        (name, password) => Some(format!("Basic {}", STANDARD.encode(format!("{name}:{password}")))),
    };
    let server_name = cluster["tls-server-name"].as_str().filter(|name| !name.is_empty()).map(str::to_owned);
    Endpoint::from_url(url)?;
    Ok(Webhook { url: url.to_owned(), trust, server_name, certificate, authorization })
}

/// What `<field>-data` holds, or the file that `<field>` names.
fn content(kubeconfig: &Path, entry: &Value, field: &str) -> Result<Option<Bytes>> {
    let bytes = match (text(entry, &format!("{field}-data")), text(entry, field)) {
        ("", "") => return Ok(None),
        ("", file) => std::fs::read(kubeconfig.with_file_name(file)).with_context(|| format!("reading {file}"))?,
        (data, _) => STANDARD.decode(data).with_context(|| format!("{field}-data"))?,
    };
    Ok(Some(bytes.into()))
}
