//! The flags for the history of objects.

use std::time::Duration;

use api_rest::HistoryOptions;

/// The leader's values hold for the cluster.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "history")]
pub(crate) struct Args {
    /// How long to keep the history of objects; 0s disables and deletes it. [scope: cluster]
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = api_duration::flag::duration, env = "TRIREME_HISTORY_KEEP")]
    history_keep: Duration,
    /// Maximum uncompressed size of the history. The busiest objects lose their oldest changes
    /// first. [scope: cluster]
    #[arg(long, default_value_t = HistoryOptions::default().budget_bytes, env = "TRIREME_HISTORY_BYTES")]
    #[arg(value_parser = trireme_process::size_flag::limit)]
    history_bytes: u64,
    /// Resources to exclude in addition to Leases: `events,endpointslices.discovery.k8s.io`.
    /// [scope: cluster]
    #[arg(long, value_name = "RESOURCES", value_delimiter = ',', value_parser = resource, env = "TRIREME_HISTORY_EXCLUDE")]
    history_exclude: Vec<String>,
}

/// Refuses a name that cannot be a resource: after a misspelled `secrets`, the history would keep
/// them all.
fn resource(name: &str) -> Result<String, String> {
    if HistoryOptions::is_resource(name) {
        Ok(name.to_owned())
    } else {
        Err("no such resource: write its plural and its group, as in deployments.apps".to_owned())
    }
}

impl From<Args> for HistoryOptions {
    fn from(args: Args) -> Self {
        let mut options =
            Self { keep: args.history_keep, budget_bytes: args.history_bytes, ..Self::default() };
        options.excluded.extend(args.history_exclude);
        options
    }
}
