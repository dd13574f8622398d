//! Credential plugins: the `exec` of a kubeconfig's user is a program that prints an ExecCredential.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use api_json::{Value, json};
use api_kinds::path::{is_true, items, text};
use api_rest::outbound::{ClientCertificate, Credentials};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::process::Command;

use super::content::content;

const VERSIONS: [&str; 2] = ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"];

pub(super) struct CredentialPlugin {
    program: PathBuf,
    exec: Value,
    /// The value of `KUBERNETES_EXEC_INFO`.
    request: String,
    is_interactive: bool,
}

impl CredentialPlugin {
    pub(super) fn new(kubeconfig: &Path, exec: &Value, cluster: &Value, has_terminal: bool) -> Result<Self> {
        let (version, command) = (text(exec, "apiVersion"), text(exec, "command"));
        ensure!(VERSIONS.contains(&version), "apiVersion must be {}", VERSIONS.join(" or "));
        ensure!(!command.is_empty(), "command is required");
        let is_interactive = has_terminal && text(exec, "interactiveMode") != "Never";
        ensure!(is_interactive || text(exec, "interactiveMode") != "Always", "interactiveMode Always needs a terminal");
        let mut request =
            json!({"apiVersion": version, "kind": "ExecCredential", "spec": {"interactive": is_interactive}});
        if is_true(exec, "provideClusterInfo") {
            request["spec"]["cluster"] = cluster_info(kubeconfig, cluster)?;
        }
        // A bare name is looked up in PATH.
        let program = if command.contains('/') { kubeconfig.with_file_name(command) } else { command.into() };
        Ok(Self { program, exec: exec.clone(), request: request.to_string(), is_interactive })
    }

    /// Runs the program, which is killed when the call of the webhook is given up. Returns credentials and when they expire.
    pub(super) async fn run(&self) -> Result<(Credentials, Option<SystemTime>)> {
        let mut command = Command::new(&self.program);
        command.args(items(&self.exec, "args").iter().filter_map(Value::as_str));
        command.envs(items(&self.exec, "env").iter().map(|variable| (text(variable, "name"), text(variable, "value"))));
        let input = if self.is_interactive { Stdio::inherit() } else { Stdio::null() };
        command.env("KUBERNETES_EXEC_INFO", &self.request).stdin(input).stdout(Stdio::piped());
        let started = command.kill_on_drop(true).spawn();
        let output =
            started.with_context(|| format!("starting {}", self.program.display()))?.wait_with_output().await?;
        ensure!(output.status.success(), "{} failed: {}", self.program.display(), output.status);
        let answer: Value = api_json::from_slice(&output.stdout).context("decoding its output")?;
        let version = text(&self.exec, "apiVersion");
        ensure!(text(&answer, "apiVersion") == version, "it returned no ExecCredential of {version}");
        let status = &answer["status"];
        let (token, pem) = (text(status, "token"), |text: &str| text.to_owned().into());
        let certificate = match (text(status, "clientCertificateData"), text(status, "clientKeyData")) {
            ("", "") if !token.is_empty() => ClientCertificate::None,
            ("", _) | (_, "") => bail!("it returned no token and no certificate with its key"),
            (chain, key) => ClientCertificate::Pem { chain: pem(chain), key: pem(key) },
        };
        let expires_at = api_kinds::time::parse(text(status, "expirationTimestamp"))
            .map(|us| SystemTime::UNIX_EPOCH + Duration::from_micros(u64::try_from(us).unwrap_or(0)));
        Ok((
            Credentials { certificate, authorization: (!token.is_empty()).then(|| format!("Bearer {token}")) },
            expires_at,
        ))
    }
}

fn cluster_info(kubeconfig: &Path, cluster: &Value) -> Result<Value> {
    let fields = ["server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url"];
    let mut info: Value = fields.into_iter().filter_map(|field| Some((field, cluster.get(field)?.clone()))).collect();
    if let Some(pem) = content(kubeconfig, cluster, "certificate-authority")? {
        info["certificate-authority-data"] = STANDARD.encode(pem).into();
    }
    let is_for_plugins = |entry: &&Value| text(entry, "name") == "client.authentication.k8s.io/exec";
    if let Some(entry) = items(cluster, "extensions").iter().find(is_for_plugins) {
        info["config"] = entry["extension"].clone();
    }
    Ok(info)
}
