//! An administrator's access to the masters' gRPC API: by a kubeconfig, the directory of a local
//! cluster, or certificates and addresses. A store without Kubernetes has no kubeconfig.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_client::Client;
use api_kube::{Options, Routing};
use api_kubeconfig::Kubeconfig;
use api_schema::parse::yaml;
use trireme_local::Layout;
use trireme_pki::certificates::share_a_ca;
use trireme_pki::kubeconfig::INSTALLED;
use trireme_pki::{CertifiedKey, read_file};

use crate::kubeconfig::{self, HEADING, KubeContext, KubeconfigArgs, grpc_client};

/// How long a call may take: longer than an election with its retries.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The flags that select a cluster and an administrator's certificate.
#[derive(Clone, Debug, clap::Args)]
pub struct ClusterAccess {
    #[command(flatten)]
    common: KubeconfigArgs,
    /// Directory of a local cluster. [default: $TRIREME_DIR, else .trireme]
    #[arg(long, global = true, conflicts_with = "kubeconfig", help_heading = HEADING)]
    dir: Option<PathBuf>,
    /// The cluster's CA certificate. With --identity and --server, it replaces a kubeconfig.
    #[arg(long, global = true, conflicts_with_all = ["kubeconfig", "context"], help_heading = HEADING)]
    ca: Option<PathBuf>,
    /// An administrator's certificate and key: their path without .crt and .key.
    #[arg(long, global = true, value_name = "STEM", conflicts_with_all = ["kubeconfig", "context"], help_heading = HEADING)]
    identity: Option<PathBuf>,
}

impl ClusterAccess {
    /// The client that the flags describe.
    pub fn client(&self, deadline: Duration) -> Result<Client> {
        grpc_client(self.kubernetes()?, deadline)
    }

    /// The access of `snapshot save`. Backup jobs rely on this machine's cluster being the default,
    /// with its administrator's certificate, while all other commands follow `KUBECONFIG`. Where
    /// the two differ, a flag must decide.
    pub fn for_backup(&self) -> Result<Options> {
        if self.common.selects_kubeconfig() {
            return self.kubernetes();
        }

        let dir = self.local_dir();
        let is_installed = !dir.exists() && Path::new(INSTALLED).exists();
        let (own, flag) = if is_installed && self.common.servers.is_empty() && self.dir.is_none() {
            (self.with_kubeconfig(Path::new(INSTALLED))?, format!("--kubeconfig {INSTALLED}"))
        } else if dir.exists() || self.named_dir().is_some() {
            (self.with_certificates()?, format!("--dir {}", dir.display()))
        } else {
            return self.kubernetes();
        };

        let is_chosen = self.dir.is_some() || self.ca.is_some();
        ensure!(
            is_chosen || !self.environment_names_another_cluster(&own.ca_pem),
            "KUBECONFIG names another cluster than the one on this machine, so nothing was saved. Give \
             --kubeconfig \"$KUBECONFIG\" for the former, or {flag} for the latter"
        );
        Ok(own)
    }

    /// Whether `KUBECONFIG` has files, and they do not show a cluster with this CA.
    fn environment_names_another_cluster(&self, ca_pem: &str) -> bool {
        let Some(list) = self.common.named() else { return false };
        if !std::env::split_paths(&list).any(|file| file.exists()) {
            return false;
        }
        let read = || {
            let current = KubeContext::read(Path::new(&list), None)?;
            anyhow::Ok(current.certificate_authority()?.pem()?)
        };
        !read().is_ok_and(|named| share_a_ca(&named, ca_pem))
    }

    /// The access to Kubernetes' API that the flags describe.
    pub fn kubernetes(&self) -> Result<Options> {
        match (&self.ca, &self.identity) {
            (Some(_), Some(_)) => {
                ensure!(
                    !self.common.servers.is_empty(),
                    "--ca and --identity require --server HOST:PORT"
                );
                return self.with_certificates();
            }
            (None, None) => {}
            _ => bail!("--ca and --identity must be used together"),
        }

        match self.find_kubeconfig() {
            Some(list) => self.with_kubeconfig(&list),
            None if self.common.context.is_some() => {
                bail!("--context requires a kubeconfig: use --kubeconfig")
            }
            None => self.with_certificates(),
        }
    }

    fn named_dir(&self) -> Option<PathBuf> {
        self.dir.clone().or_else(|| std::env::var_os("TRIREME_DIR").map(PathBuf::from))
    }

    fn local_dir(&self) -> PathBuf {
        self.named_dir().unwrap_or_else(|| ".trireme".into())
    }

    fn find_kubeconfig(&self) -> Option<PathBuf> {
        let dir = self.local_dir();
        if self.dir.is_none() || self.common.kubeconfig.is_some() {
            if let Some(list) = self.common.named() {
                return Some(list.into());
            }
            if !dir.exists() && Path::new(INSTALLED).exists() {
                return Some(INSTALLED.into());
            }
            if !dir.exists() && self.named_dir().is_none() {
                return kubeconfig::in_home();
            }
        }
        Some(dir.join("kubeconfig")).filter(|path| path.exists())
    }

    fn with_kubeconfig(&self, list: &Path) -> Result<Options> {
        let current = KubeContext::read(list, self.common.context.as_deref())?;
        let unusable = || format!("cannot use the kubeconfig {}", list.display());
        let ca_pem =
            current.certificate_authority().and_then(|ca| Ok(ca.pem()?)).with_context(unusable)?;
        let cert_pem = current.user.client_certificate.pem().with_context(unusable)?;
        let key_pem = current.user.client_key.pem().with_context(unusable)?;
        let direct = Options::new(self.common.endpoints(&current)?, ca_pem, cert_pem, key_pem);
        Ok(Options { routing: self.common.routing(&current), ..direct })
    }

    /// The addresses and certificates of the flags. They default to the local cluster's.
    fn with_certificates(&self) -> Result<Options> {
        let dir = self.local_dir();
        let mut masters = self.common.servers.clone();
        if masters.is_empty() {
            ensure!(
                dir.join("cluster.json").exists(),
                "no cluster in {}: select one with --kubeconfig or --dir, or with --server, --ca and --identity",
                dir.display()
            );
            let layout = Layout::open(&dir)?;
            for index in layout.shape.current_masters() {
                masters.push(layout.api(index).to_string());
            }
        }

        let ca = self.ca.clone().unwrap_or_else(|| dir.join("ca.crt"));
        let identity = self.identity.clone().unwrap_or_else(|| dir.join("admin"));
        let ca_pem = read_file(&ca)
            .context("cannot read the cluster's CA certificate (use --ca or --kubeconfig)")?;
        let pair = CertifiedKey::read(&identity)
            .context("cannot read an administrator's certificate and key (--identity)")?;
        Ok(Options {
            routing: Routing::for_command(),
            ..Options::new(masters, ca_pem, pair.cert_pem, pair.key_pem)
        })
    }
}

/// The text of a PEM file, or the client certificate of a kubeconfig's current context.
pub fn client_certificate(path: &Path) -> Result<String> {
    let text = api_schema::yaml::decode(&std::fs::read(path)?)?.into_owned();
    if text.contains("-----BEGIN ") {
        return Ok(text);
    }

    let read = || {
        let config =
            Kubeconfig::new(path, yaml(text.as_bytes()).map_err(anyhow::Error::msg)?.value);
        anyhow::Ok(KubeContext::find(&config, None)?.user.client_certificate.pem()?)
    };
    read().context("it is neither a PEM certificate nor a kubeconfig with one")
}
