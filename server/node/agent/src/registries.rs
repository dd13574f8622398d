//! Mirrors and logins of image registries for the whole cluster: k3s' `registries.yaml`, in a Secret that every node follows.
//!
//! The node writes containerd's `hosts.toml` files, and the logins in Docker's format. Files that an administrator has written stay.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use api_json::{Value, json};
use api_kube::{Change, Client, Reflector};
use api_schema::yaml::{self, PlainScalars};
use api_types::View;
use api_types::core::Secret;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use trireme_pki::write_private;

/// The name of the Secret, in `kube-system`.
pub const SECRET: &str = "trireme-registries";
/// Its key.
pub const KEY: &str = "registries.yaml";
/// The first line of the files that follow from the Secret.
const MARK: &str = "# From the Secret kube-system/trireme-registries. Remove this line to keep changes.\n";

/// A `registries.yaml`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Registries {
    mirrors: Option<BTreeMap<String, Option<Mirror>>>,
    configs: Option<BTreeMap<String, Option<Config>>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mirror {
    endpoint: Option<Vec<String>>,
    rewrite: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Config {
    auth: Option<Login>,
    tls: Option<Tls>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Login {
    username: Option<String>,
    password: Option<String>,
    auth: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Tls {
    ca_file: Option<String>,
    cert_file: Option<String>,
    key_file: Option<String>,
    insecure_skip_verify: Option<String>,
}

impl Login {
    /// `user:password` in base64.
    fn encoded(&self) -> Option<String> {
        let pair = self.username.as_ref().map(|user| format!("{user}:{}", self.password.as_deref().unwrap_or("")));
        pair.map(|pair| STANDARD.encode(pair)).or_else(|| self.auth.clone())
    }
}

impl Registries {
    /// Reads and checks a file.
    pub fn parse(text: &[u8]) -> Result<Self> {
        let value = yaml::read(text, PlainScalars::Text).map_err(anyhow::Error::msg)?.value;
        let this: Self = if value.is_null() { Self::default() } else { api_json::from_value(value)? };
        for name in this.names() {
            let is_host = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte));
            ensure!(name == "*" || (is_host && !name.starts_with('.')), "{name:?} is no host name of a registry");
            ensure!(
                this.mirror(name).is_none_or(|it| it.rewrite.is_none()),
                "mirrors.{name}: containerd has no rewrite"
            );
        }
        Ok(this)
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        let mirrors = self.mirrors.iter().flat_map(BTreeMap::keys);
        mirrors.chain(self.configs.iter().flat_map(BTreeMap::keys)).map(String::as_str)
    }

    fn mirror(&self, name: &str) -> Option<&Mirror> {
        let find = |name| self.mirrors.as_ref()?.get(name)?.as_ref();
        find(name).or_else(|| find("*"))
    }

    fn config(&self, host: &str) -> Option<&Config> {
        let find = |name| self.configs.as_ref()?.get(name)?.as_ref();
        find(host).or_else(|| find("*"))
    }

    /// containerd tries the mirrors in their order, then the registry itself. A JSON string is a TOML string.
    fn hosts_toml(&self, name: &str) -> Result<String> {
        let mut text = MARK.to_owned() + &self.tls_keys(name)?;
        for endpoint in self.mirror(name).and_then(|mirror| mirror.endpoint.as_ref()).into_iter().flatten() {
            let (scheme, rest) = endpoint.split_once("://").unwrap_or(("https", endpoint));
            let (host, path) = rest.trim_end_matches('/').split_once('/').unwrap_or((rest.trim_end_matches('/'), ""));
            let table = format!("host.{}", Value::from(format!("{scheme}://{rest}")));
            write!(text, "[{table}]\ncapabilities = [\"pull\", \"resolve\"]\n{}", self.tls_keys(host)?)?;
            if !matches!(path, "" | "v2") {
                text.push_str("override_path = true\n");
            }
            // CRI has a login for the image's own registry alone.
            if let Some(login) = self.config(host).filter(|_| host != name).and_then(|it| it.auth.as_ref()?.encoded()) {
                writeln!(text, "[{table}.header]\nauthorization = {}", Value::from(format!("Basic {login}")))?;
            }
        }
        // containerd 1.6 fails on a file without this table.
        Ok(if text.contains("\n[host.") { text } else { text + "[host]\n" })
    }

    fn tls_keys(&self, host: &str) -> Result<String> {
        let mut text = String::new();
        let Some(tls) = self.config(host).and_then(|config| config.tls.as_ref()) else { return Ok(text) };
        if let Some(ca) = &tls.ca_file {
            writeln!(text, "ca = {}", json!(ca))?;
        }
        if let Some(certificate) = &tls.cert_file {
            writeln!(text, "client = {}", json!([[certificate, tls.key_file.as_deref().unwrap_or("")]]))?;
        }
        if tls.insecure_skip_verify.as_ref().is_some_and(|skip| skip.eq_ignore_ascii_case("true")) {
            text.push_str("skip_verify = true\n");
        }
        Ok(text)
    }

    fn write(&self, root_dir: &Path) -> Result<()> {
        let file = |name: &str| root_dir.join("certs.d").join(name.replace('*', "_default")).join("hosts.toml");
        let is_foreign = |path: &Path| fs::read_to_string(path).is_ok_and(|text| !text.starts_with(MARK));
        let wanted: BTreeMap<PathBuf, &str> = self.names().map(|name| (file(name), name)).collect();
        for folder in fs::read_dir(root_dir.join("certs.d")).into_iter().flatten().flatten() {
            let path = folder.path().join("hosts.toml");
            if path.exists() && !wanted.contains_key(&path) && !is_foreign(&path) {
                fs::remove_file(&path)?;
                // An empty directory would hide `_default`. One with certificates stays.
                let _ = fs::remove_dir(folder.path());
            }
        }
        for (path, name) in wanted.iter().filter(|(path, _)| !is_foreign(path)) {
            fs::create_dir_all(path.parent().unwrap_or(root_dir))?;
            write_private(path, self.hosts_toml(name)?.as_bytes())?;
        }
        let login = |host: &str| Some((host.to_owned(), json!({"auth": self.config(host)?.auth.as_ref()?.encoded()?})));
        let logins: BTreeMap<String, Value> = self.names().filter_map(login).collect();
        let path = root_dir.join(server_kubelet::CLUSTER_LOGINS);
        if logins.is_empty() && !path.exists() {
            return Ok(());
        }
        write_private(&path, json!({"auths": logins}).to_string().as_bytes())
    }
}

/// Follows the Secret for ever. While it is faulty, the files stay as they are.
pub(crate) async fn follow(client: Client, root_dir: PathBuf) {
    let path = format!("/api/v1/namespaces/kube-system/secrets?fieldSelector=metadata.name={SECRET}");
    let mut secrets = Reflector::new(&client, path);
    loop {
        let secret = match secrets.next().await {
            Change::Replaced(all) => all.into_iter().next(),
            Change::Applied(secret) => Some(secret),
            Change::Deleted(_) => None,
        };
        let write = || {
            let Some(secret) = &secret else { return Registries::default().write(&root_dir) };
            let text = Secret::of(secret).data().get(KEY).with_context(|| format!("it has no key {KEY}"))?;
            Registries::parse(&STANDARD.decode(text)?)?.write(&root_dir)
        };
        if let Err(error) = write() {
            tracing::warn!("the Secret kube-system/{SECRET} is not used: {error:#}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
mirrors:
  a.example: {endpoint: ['http://m.example:5000', 'n.example/v2/a']}
  '*': {endpoint: [all.example]}
  own.example:
configs:
  m.example:5000: {auth: {username: u, password: 0123}}
  n.example: {tls: {ca_file: /ca.crt, insecure_skip_verify: true}}
";

    #[test]
    fn the_files_follow_the_secret_and_spare_the_administrators() {
        let root = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read_to_string(root.path().join(format!("certs.d/{name}/hosts.toml"))).ok();
        fs::create_dir_all(root.path().join("certs.d/own.example")).unwrap();
        fs::write(root.path().join("certs.d/own.example/hosts.toml"), "mine").unwrap();

        Registries::parse(FILE.as_bytes()).unwrap().write(root.path()).unwrap();
        let expected = r#"[host."http://m.example:5000"]
capabilities = ["pull", "resolve"]
[host."http://m.example:5000".header]
authorization = "Basic dTowMTIz"
[host."https://n.example/v2/a"]
capabilities = ["pull", "resolve"]
ca = "/ca.crt"
skip_verify = true
override_path = true
"#;
        assert_eq!(read("a.example").unwrap(), format!("{MARK}{expected}"));
        assert!(read("_default").unwrap().contains("https://all.example"));
        let logins = || fs::read_to_string(root.path().join(server_kubelet::CLUSTER_LOGINS)).unwrap();
        assert_eq!(logins(), r#"{"auths":{"m.example:5000":{"auth":"dTowMTIz"}}}"#);

        Registries::default().write(root.path()).unwrap();
        assert_eq!([read("a.example"), read("own.example")], [None, Some("mine".to_owned())]);
        assert_eq!(logins(), r#"{"auths":{}}"#);
    }

    #[test]
    fn a_faulty_file_is_refused() {
        for text in
            ["mirrors: {../x: }", "mirror: {}", "mirrors: {a: {rewrite: {x: y}}}", "mirrors: {a: {endpoint: b}}"]
        {
            assert!(Registries::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
