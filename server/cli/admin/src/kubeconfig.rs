//! Kubeconfigs: finds a cluster and the user's credentials as kubectl does.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use api_json::{Value, json};
use api_schema::parse::yaml;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use trireme_pki::kubeconfig::INSTALLED;

/// The kubeconfig that `./x up` writes: the default, before kubectl's own.
const LOCAL: &str = ".trireme/kubeconfig";
/// The binary's name as a plugin of kubectl. It then works on kubectl's cluster, and has no defaults of its own.
const PLUGIN: &str = "kubectl-trireme";

/// How a command finds a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct KubeconfigArgs {
    /// A kubeconfig, or several separated by `:`. [default: .trireme/kubeconfig when there is one, else that of
    /// `trireme install`, else ~/.kube/config]
    #[arg(long, global = true, env = "KUBECONFIG")]
    kubeconfig: Option<std::ffi::OsString>,
    /// A context of the kubeconfig. [default: its current one]
    #[arg(long, global = true)]
    context: Option<String>,
    /// Ask this API server instead of the kubeconfig's, host:port; once for each to be tried in turn.
    #[arg(long = "api", global = true, value_name = "ADDRESS")]
    api: Vec<String>,
}

impl KubeconfigArgs {
    /// The API servers and the credentials of the kubeconfig.
    ///
    /// # Errors
    /// When there is no kubeconfig, or one without credentials.
    pub fn options(&self) -> Result<api_kube::Options> {
        self.options_of(&self.current()?)
    }

    /// The API servers and the credentials of a context.
    ///
    /// # Errors
    /// When it has no credentials.
    pub fn options_of(&self, current: &KubeContext) -> Result<api_kube::Options> {
        let mut options = current.options().context("the kubeconfig leads to no cluster")?;
        if !self.api.is_empty() {
            options.endpoints.clone_from(&self.api);
        }
        Ok(options)
    }

    /// The chosen context.
    ///
    /// # Errors
    /// When there is no kubeconfig, or it lacks the context.
    pub fn current(&self) -> Result<KubeContext> {
        let is_plugin = std::env::args_os().next().is_some_and(|name| Path::new(&name).ends_with(PLUGIN));
        let mut paths: Vec<PathBuf> = match self.kubeconfig.as_ref().filter(|list| !list.is_empty()) {
            Some(list) => std::env::split_paths(list).collect(),
            None if !is_plugin && Path::new(LOCAL).exists() => vec![LOCAL.into()],
            None if !is_plugin && std::fs::File::open(INSTALLED).is_ok() => vec![INSTALLED.into()],
            None => {
                let home = std::env::var_os("HOME").context("no --kubeconfig, and no home folder to look in")?;
                vec![Path::new(&home).join(".kube/config")]
            }
        };
        if paths.iter().any(|path| path.exists()) {
            paths.retain(|path| path.exists());
        }
        let mut files = Vec::new();
        for path in &paths {
            let reading = || format!("reading {} (--kubeconfig names another)", path.display());
            let config = yaml(&std::fs::read(path).with_context(reading)?).map_err(anyhow::Error::msg);
            files.push((config.with_context(reading)?.value, path.parent().unwrap_or(Path::new("."))));
        }
        KubeContext::find(&files, self.context.as_deref())
            .with_context(|| format!("{} leads to no cluster", paths[0].display()))
    }
}

/// A context of a kubeconfig, with the files that it names embedded.
#[derive(Clone, Debug)]
pub struct KubeContext {
    cluster: Value,
    user: Value,
    /// Its namespace, or `default`.
    pub namespace: String,
}

impl KubeContext {
    /// `files` are kubeconfigs, each with its folder. The first that has an entry decides.
    fn find(files: &[(Value, &Path)], name: Option<&str>) -> Result<Self> {
        let current =
            files.iter().find_map(|(config, _)| config["current-context"].as_str().filter(|it| !it.is_empty()));
        let named = |field: &str, name: &Value| {
            let found = files.iter().find_map(|(config, folder)| {
                let entry = config[format!("{field}s")].as_array()?.iter().find(|entry| &entry["name"] == name)?;
                Some((entry[field].clone(), *folder))
            });
            let (entry, folder) = found.with_context(|| format!("it has no {field} {name}"))?;
            embed_files(entry, folder)
        };
        let context = named("context", &name.or(current).unwrap_or_default().into())?;
        let namespace = context["namespace"].as_str().filter(|it| !it.is_empty()).unwrap_or("default").to_owned();
        Ok(Self { cluster: named("cluster", &context["cluster"])?, user: named("user", &context["user"])?, namespace })
    }

    /// A kubeconfig of this context alone, with another server.
    pub fn leading_to(&self, server: &str) -> Value {
        let mut cluster = self.cluster.clone();
        cluster["server"] = server.into();
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "trireme", "cluster": cluster}],
            "users": [{"name": "trireme", "user": self.user}],
            "contexts": [{"name": "trireme", "context": {"cluster": "trireme", "user": "trireme", "namespace": self.namespace}}],
            "current-context": "trireme",
        })
    }

    fn options(&self) -> Result<api_kube::Options> {
        let pem = |from: &Value, field: &str| -> Result<String> {
            let data = from[format!("{field}-data")].as_str().with_context(|| format!("it has no {field}"))?;
            Ok(String::from_utf8(STANDARD.decode(data)?)?)
        };
        let server = self.cluster["server"].as_str().context("its cluster has no server")?;
        let endpoint = server.strip_prefix("https://").context("its server is not https")?.trim_end_matches('/');
        ensure!(!endpoint.contains('/'), "its server has a path, as one that shows the past has: {server}");
        // To ignore it would act with more rights than the user has asked for.
        ensure!(self.user["as"].is_null(), "its user impersonates another, which this command cannot do");
        let has_port = endpoint.rsplit(']').next().is_some_and(|rest| rest.contains(':'));
        let endpoints = vec![if has_port { endpoint.to_owned() } else { format!("{endpoint}:443") }];
        let ca_pem = pem(&self.cluster, "certificate-authority")?;
        let user = &self.user;
        let credential = if user["exec"].is_object() { run_plugin(&user["exec"])? } else { Value::Null };
        if let (Some(cert), Some(key)) =
            (credential["clientCertificateData"].as_str(), credential["clientKeyData"].as_str())
        {
            return Ok(api_kube::Options::new(endpoints, ca_pem, cert.to_owned(), key.to_owned()));
        }
        let token = user["token"].as_str().or(credential["token"].as_str());
        Ok(match token.filter(|_| user["client-certificate-data"].is_null()) {
            Some(token) => api_kube::Options::with_token(endpoints, ca_pem, token.to_owned()),
            None => {
                api_kube::Options::new(endpoints, ca_pem, pem(user, "client-certificate")?, pem(user, "client-key")?)
            }
        })
    }
}

/// An entry with the contents of its files in place of their names, which are relative to `folder`.
fn embed_files(mut entry: Value, folder: &Path) -> Result<Value> {
    let Some(fields) = entry.as_object_mut() else { return Ok(json!({})) };
    for field in ["certificate-authority", "client-certificate", "client-key", "tokenFile"] {
        let Some(path) = fields.remove(field).and_then(|name| Some(folder.join(name.as_str()?))) else { continue };
        let read = || trireme_pki::read_file(&path);
        if field == "tokenFile" {
            fields.insert("token", read()?.trim().into());
        } else if !fields.contains_key(&format!("{field}-data")) {
            fields.insert(format!("{field}-data"), STANDARD.encode(read()?).into());
        }
    }
    if let Some(command) = entry["exec"]["command"].as_str().filter(|command| command.contains('/')) {
        entry["exec"]["command"] = std::path::absolute(folder.join(command))?.display().to_string().into();
    }
    Ok(entry)
}

/// Runs a credential plugin, and returns the `status` of its ExecCredential.
fn run_plugin(exec: &Value) -> Result<Value> {
    let items = |field: &str| exec[field].as_array().into_iter().flatten();
    let program = exec["command"].as_str().context("its credential plugin has no command")?;
    let interactive = std::io::IsTerminal::is_terminal(&std::io::stdin()) && exec["interactiveMode"] != "Never";
    let info =
        json!({"apiVersion": exec["apiVersion"], "kind": "ExecCredential", "spec": {"interactive": interactive}});
    let output = Command::new(program)
        .args(items("args").filter_map(Value::as_str))
        .envs(items("env").filter_map(|it| Some((it["name"].as_str()?, it["value"].as_str()?))))
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("running the credential plugin {program}"))?;
    ensure!(output.status.success(), "the credential plugin {program} has failed: {}", output.status);
    let credential: Value =
        api_json::from_slice(&output.stdout).with_context(|| format!("reading the output of {program}"))?;
    Ok(credential["status"].clone())
}

#[cfg(test)]
mod tests {
    use trireme_pki::CertifiedKey;
    use trireme_pki::kubeconfig::administrator;

    use super::*;

    fn find(texts: &[&str], folder: &Path, name: Option<&str>) -> Result<KubeContext> {
        let files: Vec<_> = texts.iter().map(|text| (yaml(text.as_bytes()).unwrap().value, folder)).collect();
        KubeContext::find(&files, name)
    }

    #[test]
    fn what_was_written_is_read_again() {
        let pair = CertifiedKey { cert_pem: "a certificate".to_owned(), key_pem: "a key".to_owned() };
        let text = administrator("https://127.0.0.1:6440", "an authority", &pair);
        let text = find(&[&text], Path::new("."), None).unwrap().leading_to("https://[::1]").to_string();
        let options = find(&[&text], Path::new("."), None).unwrap().options().unwrap();
        assert_eq!(options.endpoints, ["[::1]:443"]);
        assert_eq!([options.ca_pem, options.cert_pem, options.key_pem], ["an authority", "a certificate", "a key"]);
    }

    #[test]
    fn files_are_merged_and_tokens_come_from_three_sources() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("ca"), "an authority").unwrap();
        std::fs::write(folder.path().join("token"), "from a file\n").unwrap();
        let first = "
current-context: a
contexts:
- {name: a, context: {cluster: c, user: a, namespace: shop}}
- {name: b, context: {cluster: c, user: b}}
- {name: c, context: {cluster: c, user: c}}
users: [{name: a, user: {token: plain}}]";
        let second = r#"
current-context: b
clusters: [{name: c, cluster: {server: 'https://h:1/', certificate-authority: ca}}]
users:
- {name: a, user: {token: hidden}}
- {name: b, user: {tokenFile: token}}
- {name: c, user: {exec: {command: echo, args: ['{"status": {"token": "from a plugin"}}']}}}"#;
        for (name, namespace, token) in
            [(None, "shop", "plain"), (Some("b"), "default", "from a file"), (Some("c"), "default", "from a plugin")]
        {
            let context = find(&[first, second], folder.path(), name).unwrap();
            let options = context.options().unwrap();
            assert_eq!((&*context.namespace, options.token.as_deref()), (namespace, Some(token)));
            assert_eq!((&*options.endpoints[0], &*options.ca_pem), ("h:1", "an authority"));
        }
    }

    #[test]
    fn a_kubeconfig_that_leads_nowhere_says_why() {
        let check = |text: &str, expected: &str| {
            let error = format!("{:#}", find(&[text], Path::new("."), None).and_then(|it| it.options()).unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        };
        check("current-context: x", "it has no context \"x\"");
        let rest = "contexts: [{name: x, context: {cluster: c, user: u}}]\nusers: [{name: u, user: {token: t, as: v}}]";
        for (server, expected) in [
            ("http://h", "its server is not https"),
            ("https://h/trireme/at/5", "has a path"),
            ("https://h", "impersonates"),
        ] {
            check(
                &format!("current-context: x\nclusters: [{{name: c, cluster: {{server: '{server}'}}}}]\n{rest}"),
                expected,
            );
        }
    }
}
