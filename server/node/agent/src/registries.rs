//! Mirrors and logins of image registries for the whole cluster: k3s' `registries.yaml`, in a
//! Secret that every node watches.
//!
//! The node writes containerd's `hosts.toml` files, and the logins in Docker's format. It never
//! changes a `hosts.toml` that an administrator has written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use api_json::{Value, json};
use api_kube::{Change, Client, Reflector};
use api_schema::yaml::{self, PlainScalars};
use api_types::core::{Event, Secret};
use api_types::{Time, View, typed};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use trireme_kubelet::{CLUSTER_HOSTS_MARK as MARK, Rewrite, endpoint_of, registry_at};
use trireme_pki::write_private;
use trireme_process::clock::now_us;

/// The name of the Secret, in `kube-system`.
pub const SECRET: &str = "trireme-registries";
/// The Secret's key that holds the file.
pub const KEY: &str = "registries.yaml";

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
    #[serde(alias = "identitytoken")]
    identity_token: Option<String>,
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
    /// The login in Docker's format; `None` if it is empty.
    fn entry(&self) -> Option<Value> {
        let auth = match &self.username {
            Some(user) => {
                let password = self.password.as_deref().unwrap_or("");
                Some(STANDARD.encode(format!("{user}:{password}")))
            }
            None => self.auth.clone(),
        };
        match &self.identity_token {
            Some(token) => Some(json!({"auth": auth, "identitytoken": token})),
            None => Some(json!({"auth": auth?})),
        }
    }
}

impl Tls {
    /// k3s reads the booleans of YAML 1.1.
    fn skips_verification(&self) -> Result<bool> {
        match self.insecure_skip_verify.as_deref().unwrap_or_default().to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" | "" => Ok(false),
            other => bail!("insecure_skip_verify must be true or false, not {other:?}"),
        }
    }
}

/// The parts of a mirror's address.
struct Endpoint<'a> {
    scheme: &'a str,
    host: &'a str,
    path: &'a str,
}

impl<'a> Endpoint<'a> {
    /// The default scheme is HTTPS, except on loopback with a port other than 443.
    fn parse(text: &'a str) -> Self {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let is_plain = host.rsplit_once(':').is_some_and(|(name, port)| {
            matches!(name, "localhost" | "127.0.0.1" | "[::1]") && port != "443"
        });
        let default = if is_plain { "http" } else { "https" };
        Self {
            scheme: if scheme.is_empty() { default } else { scheme },
            host,
            path: path.trim_end_matches('/'),
        }
    }

    /// The URL as a TOML string. Every JSON string is a valid one.
    fn quoted_url(&self) -> String {
        Value::from(format!("{}://{}{}", self.scheme, endpoint_of(self.host), self.path))
            .to_string()
    }

    fn has_default_path(&self) -> bool {
        matches!(self.path, "" | "/v2")
    }

    fn is_default_of(&self, registry: &str) -> bool {
        self.scheme == "https" && registry_at(self.host) == registry && self.has_default_path()
    }
}

/// The registry that a key of `configs` is for. The key may be a URL.
fn registry_of(key: &str) -> &str {
    registry_at(if key.contains("://") { Endpoint::parse(key).host } else { key })
}

/// Whether a file has nothing but comments.
pub fn is_empty(text: &[u8]) -> bool {
    yaml::read_settings(text, PlainScalars::Text).is_ok_and(|value| value.is_null())
}

impl Registries {
    /// Reads and checks a file.
    pub fn parse(text: &[u8]) -> Result<Self> {
        let value = yaml::read_settings(text, PlainScalars::Text)?;
        // A failed download or template leaves such a file.
        ensure!(
            !value.is_null(),
            "the file is empty; to remove all mirrors and credentials, write `mirrors: {{}}`"
        );
        let this: Self = api_json::from_value(value)?;

        for name in this.names() {
            let is_host =
                name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte));
            ensure!(
                name == "*" || (is_host && !name.is_empty() && !name.starts_with('.')),
                "{name:?} is not the host name of a registry"
            );
            // Generating the files checks the rest.
            this.hosts_files(name)?;
        }
        Ok(this)
    }

    /// Reads and checks the file in the Secret.
    pub fn of_secret(secret: &Secret) -> Result<Self> {
        let text = secret.data().get(KEY).with_context(|| format!("it has no key {KEY}"))?;
        Self::parse(&STANDARD.decode(text)?)
    }

    /// A message about a part of the file that has no effect.
    pub fn warning(&self) -> Option<&'static str> {
        let has_default_login = self.config("*").is_some_and(|config| config.auth.is_some());
        let is_unused =
            has_default_login && self.hosts().all(|host| self.own_config(host).is_some());
        is_unused.then_some("the login under \"*\" is unused: it goes only to hosts that `mirrors` names, so put it under its registry's name")
    }

    /// The registries that have an entry.
    fn names(&self) -> impl Iterator<Item = &str> {
        let mirrors = self.mirrors.iter().flat_map(BTreeMap::keys).map(String::as_str);
        mirrors.chain(self.configs.iter().flat_map(BTreeMap::keys).map(|key| registry_of(key)))
    }

    /// All registries and mirrors that the file names. No other host gets a login, because any pod
    /// can name any registry.
    fn hosts(&self) -> impl Iterator<Item = &str> {
        let mirrors =
            self.names().flat_map(|name| self.endpoints(name)).map(|endpoint| endpoint.host);
        self.names().chain(mirrors).filter(|host| *host != "*").map(registry_at)
    }

    /// As in k3s, a registry with a login or TLS settings of its own does not use the mirrors of
    /// `*`.
    fn mirror(&self, name: &str) -> Option<&Mirror> {
        let find = |name| self.mirrors.as_ref()?.get(name)?.as_ref();
        let is_private = self
            .own_config(name)
            .is_some_and(|config| config.auth.is_some() || config.tls.is_some());
        if is_private { find(name) } else { find(name).or_else(|| find("*")) }
    }

    fn endpoints(&self, name: &str) -> Vec<Endpoint<'_>> {
        let texts =
            self.mirror(name).and_then(|mirror| mirror.endpoint.as_deref()).unwrap_or_default();
        texts.iter().map(|text| Endpoint::parse(text)).collect()
    }

    /// An empty entry counts: it exempts its host from `*`.
    fn own_config(&self, host: &str) -> Option<&Config> {
        let entries =
            self.configs.iter().flatten().filter(|(key, _)| registry_of(key) == registry_at(host));
        let (_, config) = entries.max_by_key(|(_, config)| config.is_some())?;
        Some(config.as_ref().unwrap_or(&Config { auth: None, tls: None }))
    }

    fn config(&self, host: &str) -> Option<&Config> {
        self.own_config(host).or_else(|| self.own_config("*"))
    }

    /// The `hosts.toml` files for a registry, each with the name of its directory. A registry with
    /// a rewrite has two: first its alias's, then its own.
    fn hosts_files(&self, name: &str) -> Result<Vec<(String, String)>> {
        let head = MARK.to_owned() + &self.tls_keys(name)?;
        let mut mirrors = self.endpoints(name);
        let rules = self.mirror(name).and_then(|mirror| mirror.rewrite.as_ref());
        if let Some(rules) = rules.filter(|rules| !rules.is_empty()) {
            let rewrite =
                Rewrite::new(name, rules).with_context(|| format!("mirrors.{name}.rewrite"))?;
            mirrors.retain(|mirror| !mirror.is_default_of(name));
            if let Some(last) = mirrors.last() {
                // Without a server, containerd would look the alias up in DNS.
                let server =
                    format!("server = {}\n{}", last.quoted_url(), self.endpoint_keys(last)?);
                let alias_file = format!("{MARK}{server}{}", self.host_tables(&mirrors)?);
                let own_file = head + &rewrite.comment() + &self.host_tables(&[])?;
                return Ok(vec![(rewrite.alias, alias_file), (name.to_owned(), own_file)]);
            }
        }
        Ok(vec![(name.to_owned(), head + &self.host_tables(&mirrors)?)])
    }

    /// containerd tries the mirrors in their order, then the registry itself.
    fn host_tables(&self, mirrors: &[Endpoint<'_>]) -> Result<String> {
        let mut text = String::new();
        let mut seen = BTreeSet::new();
        for mirror in mirrors {
            let url = mirror.quoted_url();
            if seen.insert(url.clone()) {
                write!(
                    text,
                    "[host.{url}]\ncapabilities = [\"pull\", \"resolve\"]\n{}",
                    self.endpoint_keys(mirror)?
                )?;
            }
        }

        // containerd 1.6 fails on a file without this table.
        Ok(if text.is_empty() { "[host]\n".to_owned() } else { text })
    }

    fn endpoint_keys(&self, endpoint: &Endpoint<'_>) -> Result<String> {
        let path = if endpoint.has_default_path() { "" } else { "override_path = true\n" };
        Ok(self.tls_keys(endpoint.host)? + path)
    }

    fn tls_keys(&self, host: &str) -> Result<String> {
        let mut text = String::new();
        let Some(tls) = self.config(host).and_then(|config| config.tls.as_ref()) else {
            return Ok(text);
        };

        if let Some(ca) = &tls.ca_file {
            writeln!(text, "ca = {}", json!(ca))?;
        }
        if let Some(certificate) = &tls.cert_file {
            let key = tls.key_file.as_deref().unwrap_or("");
            writeln!(text, "client = {}", json!([[certificate, key]]))?;
        }
        if tls.skips_verification()? {
            text.push_str("skip_verify = true\n");
        }
        Ok(text)
    }

    fn write(&self, root_dir: &Path) -> Result<()> {
        self.write_hosts_files(root_dir)?;
        self.write_logins(root_dir)
    }

    fn write_hosts_files(&self, root_dir: &Path) -> Result<()> {
        let file = |name: &str| {
            root_dir.join("certs.d").join(name.replace('*', "_default")).join("hosts.toml")
        };
        let is_foreign =
            |path: &Path| fs::read_to_string(path).is_ok_and(|text| !text.starts_with(MARK));
        let mut wanted = Vec::new();
        for name in self.names() {
            wanted.extend(
                self.hosts_files(name)?.into_iter().map(|(name, text)| (file(&name), text)),
            );
        }

        for directory in fs::read_dir(root_dir.join("certs.d")).into_iter().flatten().flatten() {
            let path = directory.path().join("hosts.toml");
            if path.exists() && wanted.iter().all(|(kept, _)| *kept != path) && !is_foreign(&path) {
                fs::remove_file(&path)?;
                // An empty directory would hide `_default`. One with certificates stays.
                let _ = fs::remove_dir(directory.path());
            }
        }

        for (path, text) in wanted.iter().filter(|(path, _)| !is_foreign(path)) {
            fs::create_dir_all(path.parent().unwrap_or(root_dir))?;
            write_private(path, text.as_bytes())?;
        }
        Ok(())
    }

    fn write_logins(&self, root_dir: &Path) -> Result<()> {
        let login =
            |host: &str| Some((host.to_owned(), self.config(host)?.auth.as_ref()?.entry()?));
        let logins: BTreeMap<String, Value> = self.hosts().filter_map(login).collect();
        let path = root_dir.join(trireme_kubelet::CLUSTER_LOGINS);
        if logins.is_empty() && !path.exists() {
            return Ok(());
        }
        write_private(&path, json!({"auths": logins}).to_string().as_bytes())
    }
}

/// Watches the Secret, and keeps the files up to date. While it is invalid, the files stay as they
/// are.
pub(crate) async fn follow(client: Client, node: String, root_dir: PathBuf) {
    let path =
        format!("/api/v1/namespaces/kube-system/secrets?fieldSelector=metadata.name={SECRET}");
    let mut secrets = Reflector::new(&client, path);
    loop {
        let secret = match secrets.next().await {
            Change::Replaced(all) => all.into_iter().next(),
            Change::Applied(secret) => Some(secret),
            Change::Deleted(_) => None,
        };

        let secret = secret.as_ref().map(Secret::of);
        let registries = secret.map_or_else(|| Ok(Registries::default()), Registries::of_secret);
        let written = registries.and_then(|registries| {
            registries.write(&root_dir)?;
            Ok(registries.warning())
        });
        let message = match written {
            Ok(None) => continue,
            Ok(Some(warning)) => warning.to_owned(),
            Err(error) => format!("it is not used: {error:#}"),
        };
        tracing::warn!("the Secret kube-system/{SECRET}: {message}");
        report_event(&client, &node, secret).await;
    }
}

async fn report_event(client: &Client, node: &str, secret: Option<&Secret>) {
    // More people can read events than Secrets, and the reason may quote a password.
    let message =
        "The node does not use all of registries.yaml; `trireme doctor` or the node's log says why";
    let now = Time::at(now_us());
    let uid = secret.map(|secret| secret.metadata().uid());
    let event = typed!(Event {
        metadata: { generate_name: format!("{SECRET}-") },
        involved_object: {
            api_version: "v1", kind: "Secret", namespace: "kube-system", name: SECRET, uid
        },
        type: "Warning", reason: "InvalidRegistries", message,
        source: { component: "kubelet", host: node },
        count: 1, first_timestamp: now, last_timestamp: now,
    });
    let _ = client.create("/api/v1/namespaces/kube-system/events", event.json()).await;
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
        let read = |name: &str| {
            fs::read_to_string(root.path().join(format!("certs.d/{name}/hosts.toml"))).ok()
        };
        fs::create_dir_all(root.path().join("certs.d/own.example")).unwrap();
        fs::write(root.path().join("certs.d/own.example/hosts.toml"), "mine").unwrap();

        Registries::parse(FILE.as_bytes()).unwrap().write(root.path()).unwrap();
        let expected = r#"[host."http://m.example:5000"]
capabilities = ["pull", "resolve"]
[host."https://n.example/v2/a"]
capabilities = ["pull", "resolve"]
ca = "/ca.crt"
skip_verify = true
override_path = true
"#;
        assert_eq!(read("a.example").unwrap(), format!("{MARK}{expected}"));
        assert!(read("_default").unwrap().contains("https://all.example"));
        let logins =
            || fs::read_to_string(root.path().join(trireme_kubelet::CLUSTER_LOGINS)).unwrap();
        assert_eq!(logins(), r#"{"auths":{"m.example:5000":{"auth":"dTowMTIz"}}}"#);

        Registries::default().write(root.path()).unwrap();
        assert_eq!([read("a.example"), read("own.example")], [None, Some("mine".to_owned())]);
        assert_eq!(logins(), r#"{"auths":{}}"#);
    }

    #[test]
    fn the_wildcard_applies_as_in_k3s() {
        let text = "
mirrors: {'*': {endpoint: ['localhost:5000', 'http://localhost:5000/']}}
configs:
  '*': {tls: {insecure_skip_verify: yes}, auth: {auth: dTpw}}
  exempt.example:
  https://private.example/v2: {auth: {identity_token: t}}
";
        let registries = Registries::parse(text.as_bytes()).unwrap();
        let file = |name| registries.hosts_files(name).unwrap()[0].1.replace(MARK, "");
        let mirror = "[host.\"http://localhost:5000\"]\ncapabilities = [\"pull\", \"resolve\"]\nskip_verify = true\n";
        assert_eq!(file("*"), format!("skip_verify = true\n{mirror}"));
        assert_eq!(file("exempt.example"), mirror);
        assert_eq!(file("private.example"), "[host]\n");

        let root = tempfile::tempdir().unwrap();
        registries.write(root.path()).unwrap();
        let logins: Value = api_json::from_slice(
            &fs::read(root.path().join(trireme_kubelet::CLUSTER_LOGINS)).unwrap(),
        )
        .unwrap();
        let expected = json!({"localhost:5000": {"auth": "dTpw"}, "private.example": {"auth": null, "identitytoken": "t"}});
        assert_eq!((&logins["auths"], registries.warning()), (&expected, None));
        assert!(
            Registries::parse(b"configs: {'*': {auth: {auth: dTpw}}}").unwrap().warning().is_some()
        );
    }

    #[test]
    fn a_rewrite_applies_to_mirrors_but_not_to_the_registry() {
        let text = b"mirrors: {a.example: {endpoint: [m.example, a.example/v2], rewrite: {x: z}}}";
        let files = Registries::parse(text).unwrap().hosts_files("a.example").unwrap();
        let alias = "rewrite-a.example-mirror.invalid";
        let url = "\"https://m.example\"";
        let of_alias =
            format!("{MARK}server = {url}\n[host.{url}]\ncapabilities = [\"pull\", \"resolve\"]\n");
        let own =
            format!("{MARK}# rewrite: {}\n[host]\n", json!({"alias": alias, "rules": {"x": "z"}}));
        assert_eq!(files, [(alias.to_owned(), of_alias), ("a.example".to_owned(), own)]);
    }

    #[test]
    fn a_faulty_file_is_refused() {
        for text in [
            "mirrors: {../x: }",
            "mirror: {}",
            "",
            "# mirrors: {}",
            "mirrors: {a: }\nmirrors: {b: }",
            "mirrors: {a: }\n---\nconfigs: {a: }",
            "configs: {a: {tls: {insecure_skip_verify: maybe}}}",
            "mirrors: {a: {rewrite: {'(': y}}}",
            "mirrors: {a: {endpoint: b}}",
        ] {
            assert!(Registries::parse(text.as_bytes()).is_err(), "{text}");
        }
        assert_eq!(Registries::parse(b"mirrors: {}").unwrap().names().count(), 0);
    }
}
