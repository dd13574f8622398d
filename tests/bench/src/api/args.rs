//! The options of the benchmark.

/// Options.
#[derive(clap::Parser)]
pub struct Args {
    /// Pods that are created before the memory is measured.
    #[arg(long, default_value_t = 20_000)]
    pub(super) pods: usize,
    /// Requests in flight.
    #[arg(long, default_value_t = 64)]
    pub(super) workers: usize,
    /// Connections that the workers share.
    #[arg(long, default_value_t = 8)]
    pub(super) connections: usize,
    /// Pods of the Deployments that are timed until bound (as 10 Deployments; 0: skip this part).
    #[arg(long, default_value_t = 3000)]
    pub(super) deployed: usize,
    /// Nodes with simulated agents for the same Deployments once more (0: skip this part).
    #[arg(long, default_value_t = 30)]
    pub(super) agents: usize,
    /// CustomResourceDefinitions to create at the end, ten to a group (0: skip this part).
    #[arg(long, default_value_t = 0)]
    pub(super) definitions: usize,
    /// Seconds for which the idle servers are watched at first (0: skip this part).
    #[arg(long, default_value_t = 0)]
    pub(super) idle_seconds: u64,
    /// Also measure this binary of an earlier release.
    #[arg(long, value_name = "FILE")]
    pub(super) release: Option<std::path::PathBuf>,
    /// Skip kube-apiserver.
    #[arg(long)]
    pub(super) alone: bool,
    /// Skip Trireme.
    #[arg(long)]
    pub(super) peer_alone: bool,
}
