//! The choice of admission plugins, and their settings: flags named as kube-apiserver's.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use api_kinds::{FeatureGates, Gate};
use api_rest::{AdmissionChain, AdmissionSettings};

use crate::webhook_config::FilesBeside;

/// Plugins that do nothing without their gate.
const GATED: [(&str, Gate); 2] = [
    ("MutatingAdmissionPolicy", Gate::MutatingAdmissionPolicy),
    ("PodTopologyLabels", Gate::PodTopologyLabelsAdmission),
];

/// Flags about admission. All masters of a cluster should have the same.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "admission")]
pub struct Args {
    /// Additional admission plugins: AlwaysPullImages, EventRateLimit, PodNodeSelector … [scope:
    /// cluster]
    #[arg(
        long,
        value_name = "NAMES",
        env = "TRIREME_ENABLE_ADMISSION_PLUGINS",
        value_delimiter = ','
    )]
    enable_admission_plugins: Vec<String>,
    /// Default admission plugins to disable: ServiceAccount, ResourceQuota, PodSecurity … [scope:
    /// cluster]
    #[arg(
        long,
        value_name = "NAMES",
        env = "TRIREME_DISABLE_ADMISSION_PLUGINS",
        value_delimiter = ','
    )]
    disable_admission_plugins: Vec<String>,
    /// AdmissionConfiguration (apiserver.config.k8s.io/v1) with plugin settings. [scope: cluster]
    #[arg(long, value_name = "FILE")]
    admission_control_config_file: Option<PathBuf>,
    /// Keep Kubernetes' default of Pod Security, which allows every pod. Clusters for development
    /// set it; others use --admission-control-config-file. [scope: machine]
    #[arg(long, env = "TRIREME_KUBERNETES_POD_SECURITY", hide = true)]
    kubernetes_pod_security: bool,
    /// How long new pods tolerate a NotReady node by default: 5m, or seconds. [scope: cluster]
    #[arg(long, default_value_t = 300, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
    default_not_ready_toleration_seconds: u32,
    /// How long new pods tolerate an unreachable node by default: 5m, or seconds. [scope: cluster]
    #[arg(long, default_value_t = 300, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
    default_unreachable_toleration_seconds: u32,
}

/// The admission plugins that are enabled, and their settings.
#[derive(Default)]
pub struct Admission {
    pub(super) chain: AdmissionChain,
    pub(super) settings: Arc<AdmissionSettings>,
}

impl Admission {
    /// Lets any Service take other namespaces' traffic, as kube-apiserver does.
    pub fn allow_all_services(&mut self) {
        self.chain = std::mem::take(&mut self.chain).without(api_rest::SERVICE_TRAFFIC);
    }
}

impl Args {
    /// What the flags and their file describe.
    pub fn read(&self, gates: &FeatureGates) -> Result<Admission> {
        let mut chain =
            AdmissionChain::new(&self.enable_admission_plugins, &self.disable_admission_plugins)
                .context("--enable-admission-plugins, --disable-admission-plugins")?;
        for (name, gate) in GATED {
            if !gates.enabled(gate) {
                chain = chain.without(name);
            }
        }

        let mut settings = match &self.admission_control_config_file {
            Some(path) => {
                let files = FilesBeside(path.clone());
                let read = || -> Result<_> {
                    Ok(AdmissionSettings::read(&std::fs::read(path)?, &chain, &files)?)
                };
                read().with_context(|| path.display().to_string())?
            }
            None => AdmissionSettings::default(),
        };
        settings.set_toleration_seconds(
            self.default_not_ready_toleration_seconds,
            self.default_unreachable_toleration_seconds,
        );
        if !self.kubernetes_pod_security {
            settings.use_default_pod_security(&chain);
        }
        settings.check(&chain).context("--admission-control-config-file")?;
        Ok(Admission { chain, settings: Arc::new(settings) })
    }
}
