//! The choice of admission plugins: flags named as kube-apiserver's.

use anyhow::{Context, Result};
use api_rest::AdmissionChain;

/// Flags about admission. All masters of a cluster should have the same.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "admission")]
pub struct Args {
    /// Admission plugins beside the default ones: AlwaysPullImages, DenyServiceExternalIPs, ExtendedResourceToleration.
    #[arg(long, value_name = "NAMES", env = "TRIREME_ENABLE_ADMISSION_PLUGINS", value_delimiter = ',')]
    enable_admission_plugins: Vec<String>,
    /// Default admission plugins to leave out, by kube-apiserver's names: ServiceAccount, ResourceQuota, PodSecurity …
    #[arg(long, value_name = "NAMES", env = "TRIREME_DISABLE_ADMISSION_PLUGINS", value_delimiter = ',')]
    disable_admission_plugins: Vec<String>,
}

impl Args {
    /// The chain that the flags describe.
    pub fn chain(&self) -> Result<AdmissionChain> {
        AdmissionChain::new(&self.enable_admission_plugins, &self.disable_admission_plugins)
            .context("--enable-admission-plugins, --disable-admission-plugins")
    }
}
