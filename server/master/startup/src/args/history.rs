//! The flags for the history of objects.

use std::time::Duration;

use anyhow::{Result, anyhow};
use api_rest::HistoryOptions;
use trireme_process::size_flag;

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
    #[arg(value_parser = size_flag::bytes)]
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

impl Args {
    /// The size of the history, unless it is so small that it must be a mistake.
    pub(crate) fn budget_bytes(&self) -> Result<u64> {
        let bytes = self.history_bytes;
        size_flag::check_limit(bytes).map_err(|why| anyhow!("--history-bytes is {bytes}: {why}"))
    }
}

impl From<Args> for HistoryOptions {
    fn from(args: Args) -> Self {
        let mut options = Self { keep: args.history_keep, ..Self::default() };
        // 0.6.0 has stored such sizes, which must neither stop a master nor delete the history.
        match args.budget_bytes() {
            Ok(bytes) => options.budget_bytes = bytes,
            Err(error) => tracing::warn!("{error}; the setting is ignored"),
        }
        options.excluded.extend(args.history_exclude);
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_without_its_unit_is_refused_or_ignored() {
        let default = HistoryOptions::default().budget_bytes;
        for (history_bytes, is_accepted, in_force) in
            [(0, true, 0), (4, false, default), (1 << 20, true, 1 << 20)]
        {
            let args =
                Args { history_keep: Duration::MAX, history_bytes, history_exclude: Vec::new() };
            assert_eq!(args.budget_bytes().is_ok(), is_accepted, "{history_bytes}");
            assert_eq!(HistoryOptions::from(args).budget_bytes, in_force, "{history_bytes}");
        }
    }
}
