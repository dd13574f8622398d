//! The flags with which every command finds its cluster and the user's credentials, as kubectl
//! does.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use api_json::{Value, json};
use api_kube::Routing;
use api_kubeconfig::{Cluster, Content, ExecCredential, Kubeconfig, User, endpoint, server_flag};
use api_schema::parse::yaml;
use trireme_pki::kubeconfig::INSTALLED;

/// The kubeconfig that `./x up` writes: the default, before kubectl's own.
const LOCAL: &str = ".trireme/kubeconfig";
/// The binary's name as a plugin of kubectl. It then works on kubectl's cluster, and has no
/// defaults of its own.
const PLUGIN: &str = "kubectl-trireme";
/// The heading of the flags that select a cluster.
pub const HEADING: &str = "Cluster connection";

/// How a command finds a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct KubeconfigArgs {
    /// Kubeconfig file, or several separated by `:`. [default: $KUBECONFIG, else the first of
    /// .trireme/kubeconfig, /etc/trireme/kubeconfig and ~/.kube/config]
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING)]
    pub kubeconfig: Option<OsString>,
    /// Kubeconfig context. [default: the current context]
    #[arg(long, global = true, value_name = "NAME", help_heading = HEADING)]
    pub context: Option<String>,
    /// API server to use instead of the kubeconfig's, as host:port or a URL. Repeatable.
    #[arg(long = "server", visible_alias = "api", global = true, help_heading = HEADING)]
    #[arg(value_name = "ADDRESS", value_parser = server_flag)]
    pub servers: Vec<String>,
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
        let direct =
            current.options(self.endpoints(current)?).context("cannot use the kubeconfig")?;
        Ok(api_kube::Options { routing: self.routing(current), ..direct })
    }

    /// The context's proxy and server name. As in kubectl, `--server` drops the name and keeps the
    /// proxy.
    pub fn routing(&self, current: &KubeContext) -> Routing {
        let server_name =
            if self.servers.is_empty() { current.cluster.tls_server_name.clone() } else { None };
        Routing {
            server_name,
            proxy_url: current.cluster.proxy_url.clone(),
            ..Routing::for_command()
        }
    }

    /// The addresses of `--server`, or else the context's server. The addresses in
    /// `TRIREME_MASTERS` follow the server of `KUBECONFIG`, for places that cannot reach it, such
    /// as a container.
    pub fn endpoints(&self, current: &KubeContext) -> Result<Vec<String>> {
        // The kubeconfig's server is checked even with --server, so that a kubeconfig for a past
        // state never changes the present one.
        let own = endpoint(&current.cluster.server).context("cannot use the kubeconfig")?;
        if !self.servers.is_empty() {
            return Ok(self.servers.clone());
        }

        let mut endpoints = vec![own];
        if !self.selects_kubeconfig() && self.named().is_some() {
            let list = std::env::var("TRIREME_MASTERS").unwrap_or_default();
            for address in list.split(',').map(str::trim).filter(|address| !address.is_empty()) {
                let address = server_flag(address);
                endpoints.push(address.map_err(|why| anyhow!("TRIREME_MASTERS: {why}"))?);
            }
        }
        Ok(endpoints)
    }

    /// The chosen context.
    ///
    /// # Errors
    /// When there is no kubeconfig, or it lacks the context.
    pub fn current(&self) -> Result<KubeContext> {
        KubeContext::read(&self.files()?, self.context.as_deref())
    }

    /// Whether a flag asks for a kubeconfig, as opposed to the environment or a default.
    pub fn selects_kubeconfig(&self) -> bool {
        self.kubeconfig.is_some() || self.context.is_some()
    }

    /// The chosen kubeconfig files, separated by `:`.
    pub fn files(&self) -> Result<PathBuf> {
        let is_plugin =
            std::env::args_os().next().is_some_and(|name| Path::new(&name).ends_with(PLUGIN));
        Ok(match self.named().filter(|list| !list.is_empty()) {
            Some(list) => list.into(),
            None if !is_plugin && Path::new(LOCAL).exists() => LOCAL.into(),
            None if !is_plugin && std::fs::File::open(INSTALLED).is_ok() => INSTALLED.into(),
            None => in_home().context("no kubeconfig found: use --kubeconfig or set KUBECONFIG")?,
        })
    }

    /// The value of `--kubeconfig`, or else of `KUBECONFIG`.
    pub fn named(&self) -> Option<OsString> {
        self.kubeconfig
            .clone()
            .or_else(|| std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()))
    }
}

/// A client of the masters' gRPC API, with the same certificate and routing. `deadline` limits each
/// call.
pub fn grpc_client(access: api_kube::Options, deadline: Duration) -> Result<api_client::Client> {
    let tls = api_client::Tls {
        ca_pem: access.ca_pem,
        cert_pem: access.cert_pem,
        key_pem: access.key_pem,
    };
    let mut config = api_client::Config::from(api_client::Options {
        masters: access.endpoints,
        tls: Some(tls),
        deadline,
    });
    config.server_name = access.routing.server_name;
    config.proxy_url = access.routing.proxy_url;
    config.uses_environment_proxy = access.routing.uses_environment_proxy;
    Ok(config.connect()?)
}

/// kubectl's default kubeconfig, if it exists.
pub fn in_home() -> Option<PathBuf> {
    Some(Path::new(&std::env::var_os("HOME")?).join(".kube/config")).filter(|path| path.exists())
}

/// A context of a kubeconfig, with its cluster and user.
#[derive(Clone, Debug)]
pub struct KubeContext {
    pub cluster: Cluster,
    pub user: User,
    /// Its namespace, or `default`.
    pub namespace: String,
}

impl KubeContext {
    /// The named context of these files, or the current one.
    pub fn read(list: &Path, name: Option<&str>) -> Result<Self> {
        let config = Kubeconfig::read(list, |text| yaml(text).map(|parsed| parsed.value)).context(
            "cannot load the kubeconfig (select another with --kubeconfig or KUBECONFIG)",
        )?;
        Self::find(&config, name)
            .with_context(|| format!("cannot use the kubeconfig {}", list.display()))
    }

    /// The named context of a loaded kubeconfig, or the current one.
    pub fn find(config: &Kubeconfig, name: Option<&str>) -> Result<Self> {
        let context = config.context(name)?;
        Ok(Self {
            cluster: config.cluster(&context.cluster)?,
            user: config.user(&context.user)?,
            namespace: context.namespace.unwrap_or_else(|| "default".to_owned()),
        })
    }

    /// A self-contained kubeconfig of this context, with another server.
    ///
    /// # Errors
    /// When a file that the context names cannot be read.
    pub fn with_server(&self, server: &str) -> Result<Value> {
        let user = self.user.flatten()?;
        let mut cluster = self.cluster.flatten()?;
        cluster["server"] = server.into();
        Ok(json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "trireme", "cluster": cluster}],
            "users": [{"name": "trireme", "user": user}],
            "contexts": [{
                "name": "trireme",
                "context": {"cluster": "trireme", "user": "trireme", "namespace": self.namespace},
            }],
            "current-context": "trireme",
        }))
    }

    /// The CA bundle that verifies the server.
    ///
    /// # Errors
    /// When the context asks for no verification instead.
    pub fn certificate_authority(&self) -> Result<&Content> {
        ensure!(
            self.cluster.certificate_authority.is_set() || !self.cluster.insecure_skip_tls_verify,
            "insecure-skip-tls-verify is not supported; use certificate-authority and tls-server-name"
        );
        Ok(&self.cluster.certificate_authority)
    }

    fn options(&self, endpoints: Vec<String>) -> Result<api_kube::Options> {
        let user = &self.user;
        // Ignoring it would act with more rights than the user has asked for.
        ensure!(
            user.impersonate.is_none(),
            "its user impersonates another, which this command does not support"
        );

        let ca_pem = self.certificate_authority()?.pem()?;
        let credential = self.run_plugin()?;
        if let (Some(cert), Some(key)) = (credential.client_certificate, credential.client_key) {
            return Ok(api_kube::Options::new(endpoints, ca_pem, cert, key));
        }
        Ok(match user.read_token()?.or(credential.token) {
            Some(token) if !user.client_certificate.is_set() => {
                api_kube::Options::with_token(endpoints, ca_pem, token)
            }
            _ => api_kube::Options::new(
                endpoints,
                ca_pem,
                user.client_certificate.pem()?,
                user.client_key.pem()?,
            ),
        })
    }

    /// The output of the user's credential plugin; empty without one.
    fn run_plugin(&self) -> Result<ExecCredential> {
        let Some(exec) = &self.user.exec else { return Ok(ExecCredential::default()) };
        let program = exec.program.display();
        let output =
            exec.command(&self.cluster.exec_info()?, std::io::stdin().is_terminal()).output();
        let output = output.with_context(|| format!("running the credential plugin {program}"))?;
        ensure!(
            output.status.success(),
            "the credential plugin {program} failed: {}",
            output.status
        );
        Ok(ExecCredential::parse(&output.stdout)?)
    }
}

#[cfg(test)]
mod tests {
    use trireme_pki::CertifiedKey;
    use trireme_pki::kubeconfig::administrator;

    use super::*;

    const NO_FLAGS: KubeconfigArgs =
        KubeconfigArgs { kubeconfig: None, context: None, servers: Vec::new() };

    fn parse(text: &str) -> Result<KubeContext> {
        KubeContext::find(
            &Kubeconfig::new(Path::new("config"), yaml(text.as_bytes()).unwrap().value),
            None,
        )
    }

    #[test]
    fn what_was_written_is_read_again() {
        let pair =
            CertifiedKey { cert_pem: "a certificate".to_owned(), key_pem: "a key".to_owned() };
        let text = administrator("https://127.0.0.1:6440", "an authority", &pair);
        let text = parse(&text).unwrap().with_server("https://[::1]").unwrap().to_string();
        let options = NO_FLAGS.options_of(&parse(&text).unwrap()).unwrap();
        assert_eq!(options.endpoints, ["[::1]:443"]);
        assert_eq!(
            [options.ca_pem, options.cert_pem, options.key_pem],
            ["an authority", "a certificate", "a key"]
        );
    }

    #[test]
    fn files_are_merged_and_tokens_come_from_three_sources() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("ca"), "an authority").unwrap();
        std::fs::write(directory.path().join("token"), "from a file\n").unwrap();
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
        std::fs::write(directory.path().join("first"), first).unwrap();
        std::fs::write(directory.path().join("second"), second).unwrap();
        let list = std::env::join_paths(
            ["first", "missing", "second"].map(|name| directory.path().join(name)),
        )
        .unwrap();
        for (name, namespace, token) in [
            (None, "shop", "plain"),
            (Some("b"), "default", "from a file"),
            (Some("c"), "default", "from a plugin"),
        ] {
            let context = KubeContext::read(Path::new(&list), name).unwrap();
            let options = NO_FLAGS.options_of(&context).unwrap();
            let copy = parse(&context.with_server("https://h:1").unwrap().to_string()).unwrap();
            assert_eq!(NO_FLAGS.options_of(&copy).unwrap().token, options.token);
            assert_eq!((&*context.namespace, options.token.as_deref()), (namespace, Some(token)));
            assert_eq!((&*options.endpoints[0], &*options.ca_pem), ("h:1", "an authority"));
        }
    }

    #[test]
    fn a_kubeconfig_that_leads_nowhere_says_why() {
        let check = |text: &str, expected: &str| {
            let error =
                format!("{:#}", parse(text).and_then(|it| NO_FLAGS.options_of(&it)).unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        };
        check("current-context: x", "it has no context \"x\"");
        let rest = "contexts: [{name: x, context: {cluster: c, user: u}}]\nusers: [{name: u, user: {token: t, as: v}}]";
        for (server, expected) in [
            ("http://h", "must begin with https://"),
            ("https://h/trireme/at/5", "has a path"),
            ("https://h", "impersonates"),
        ] {
            check(
                &format!(
                    "current-context: x\nclusters: [{{name: c, cluster: {{server: '{server}'}}}}]\n{rest}"
                ),
                expected,
            );
        }
    }
}
