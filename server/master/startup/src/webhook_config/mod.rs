//! The kubeconfig of a webhook: its cluster is the server, its user is this master.

mod content;
mod credential_plugin;
mod user;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Error, Result, bail};
use api_json::Value;
use api_kinds::path::{is_true, items, text};
use api_rest::access::{ConfigFiles, Webhook, WebhookUsers};
use api_rest::outbound::{Endpoint, Proxy, ProxyScheme, Trust};
use percent_encoding::percent_decode_str;

use self::content::content;

/// The files that a configuration file names. Relative paths begin at this one.
pub(super) struct FilesBeside(pub(super) PathBuf);

impl ConfigFiles for FilesBeside {
    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        std::fs::read(self.0.with_file_name(path)).map_err(|error| error.to_string())
    }

    fn webhook(&self, kubeconfig: &str) -> Result<Webhook, String> {
        read(&self.0.with_file_name(kubeconfig)).map_err(|error| format!("{error:#}"))
    }

    fn users(&self, kubeconfig: &str) -> Result<WebhookUsers, String> {
        read_users(&self.0.with_file_name(kubeconfig)).map_err(|error| format!("{error:#}"))
    }
}

/// Reads the current context. Files that it names lie relative to it.
pub(super) fn read(path: &Path) -> Result<Webhook> {
    read_context(path, None, false)
}

/// Reads a context by its name, or the current one.
pub(super) fn read_context(path: &Path, name: Option<&str>, has_terminal: bool) -> Result<Webhook> {
    let config = parse(path)?;
    let context = named(&config, "context", name.unwrap_or(text(&config, "current-context")));
    if let Some(name) = name.filter(|_| context.is_null()) {
        bail!("it has no context {name}");
    }
    let [cluster, user] = ["cluster", "user"].map(|field| named(&config, field, text(&context, field)));
    let url = cluster["server"].as_str().context("its current context has no server")?;
    Endpoint::from_url(url)?;
    let trust = match content(path, &cluster, "certificate-authority")? {
        Some(pem) => Trust::Bundle(pem),
        None if is_true(&cluster, "insecure-skip-tls-verify") => Trust::Unverified,
        None => Trust::System,
    };
    let setting = |field| Some(text(&cluster, field)).filter(|value| !value.is_empty());
    Ok(Webhook {
        trust,
        server_name: setting("tls-server-name").map(str::to_owned),
        credentials: user::read(path, &user, &cluster, has_terminal)?,
        proxy: setting("proxy-url").map(proxy).transpose().context("proxy-url")?.map(Arc::new),
        ..Webhook::new(url)
    })
}

fn read_users(path: &Path) -> Result<WebhookUsers> {
    let config = parse(path)?;
    let read = |entry: &Value| -> Result<_> {
        let name = text(entry, "name");
        Ok((
            name.to_owned(),
            user::read(path, &entry["user"], &Value::Null, false).with_context(|| format!("user {name}"))?,
        ))
    };
    let current = text(&named(&config, "context", text(&config, "current-context")), "user").to_owned();
    Ok(WebhookUsers { by_name: items(&config, "users").iter().map(read).collect::<Result<_>>()?, current })
}

fn parse(path: &Path) -> Result<Value> {
    Ok(api_schema::parse::yaml(&std::fs::read(path)?).map_err(Error::msg)?.value)
}

/// The `cluster`, `context` or `user` of a name; null without one.
fn named(config: &Value, field: &str, name: &str) -> Value {
    let found = items(config, &format!("{field}s")).iter().find(|entry| text(entry, "name") == name);
    found.map(|entry| entry[field].clone()).unwrap_or_default()
}

pub(super) fn proxy(url: &str) -> Result<Proxy> {
    let url = url::Url::parse(url)?;
    let (scheme, default_port) = match url.scheme() {
        "http" => (ProxyScheme::Http, 80),
        "https" => (ProxyScheme::Https, 443),
        "socks5" => (ProxyScheme::Socks5, 1080),
        other => bail!("unsupported scheme {other:?}, must be http, https, or socks5"),
    };
    let host = url.host_str().context("it has no host")?.trim_matches(['[', ']']).to_owned();
    let decoded = |part: &str| percent_decode_str(part).decode_utf8_lossy().into_owned();
    let login = (!url.username().is_empty()).then(|| (decoded(url.username()), decoded(url.password().unwrap_or(""))));
    Ok(Proxy { scheme, host, port: url.port().unwrap_or(default_port), login })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webhook(directory: &Path, cluster: &str, user: &str) -> Result<Webhook> {
        let file = format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: s, user: u}}}}]\n\
             clusters: [{{name: s, cluster: {{server: 'https://hook.test', {cluster}}}}}]\nusers: [{{name: u, user: {user}}}]"
        );
        std::fs::write(directory.join("config"), file)?;
        read(&directory.join("config"))
    }

    async fn header(webhook: &Webhook) -> String {
        webhook.credentials.credentials().await.map_or_else(|error| error.to_string(), |own| own.authorization.unwrap())
    }

    #[test]
    fn a_proxy_url_names_scheme_port_and_login() {
        let directory = tempfile::tempdir().unwrap();
        let proxy = |url: &str| webhook(directory.path(), &format!("proxy-url: '{url}'"), "{}").map(|read| read.proxy);
        let (host, login) = ("::1".to_owned(), Some(("a".to_owned(), "b@c".to_owned())));
        let expected = Proxy { scheme: ProxyScheme::Socks5, host, port: 1080, login };
        assert_eq!(proxy("socks5://a:b%40c@[::1]").unwrap(), Some(Arc::new(expected)));
        assert!(format!("{:#}", proxy("ftp://proxy.test").unwrap_err()).starts_with("proxy-url: unsupported scheme"));
    }

    #[tokio::test]
    async fn a_token_file_is_read_again_after_a_refusal() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("token"), "old\n").unwrap();
        let webhook = webhook(directory.path(), "", "{tokenFile: token}").unwrap();
        std::fs::write(directory.path().join("token"), "new\n").unwrap();
        assert_eq!(header(&webhook).await, "Bearer old");
        webhook.credentials.refused();
        assert_eq!(header(&webhook).await, "Bearer new");
    }

    #[tokio::test]
    async fn a_plugin_runs_again_when_its_token_expires_or_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (answer, version) = (directory.path().join("answer"), "client.authentication.k8s.io/v1");
        let answer_with = |status: &str| {
            let credential = format!(r#"{{"apiVersion":"{version}","kind":"ExecCredential","status":{status}}}"#);
            std::fs::write(&answer, credential).unwrap();
        };
        let user = format!("{{exec: {{apiVersion: {version}, command: cat, args: ['{}']}}}}", answer.display());
        let webhook = webhook(directory.path(), "", &user).unwrap();
        answer_with(r#"{"token":"a","expirationTimestamp":"2001-01-01T00:00:00Z"}"#);
        assert_eq!(header(&webhook).await, "Bearer a");
        answer_with(r#"{"token":"b"}"#);
        assert_eq!(header(&webhook).await, "Bearer b");
        answer_with("{}");
        assert_eq!(header(&webhook).await, "Bearer b");
        webhook.credentials.refused();
        assert_eq!(
            header(&webhook).await,
            "getting credentials: exec: it returned no token and no certificate with its key"
        );
    }
}
