//! The flags for the history of objects.

use std::time::Duration;

use api_rest::HistoryOptions;

/// The leader's values hold for the cluster.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "history")]
pub(crate) struct Args {
    /// How long the past of objects is kept; 0s keeps none, and drops what there is. The same on every master.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = api_duration::flag::duration, env = "TRIREME_HISTORY_KEEP")]
    history_keep: Duration,
    /// Bytes of past versions, before compression, beyond which the oldest are dropped. The same on every master.
    #[arg(long, default_value_t = HistoryOptions::default().budget_bytes, env = "TRIREME_HISTORY_BYTES")]
    history_bytes: u64,
    /// Resources without history beside Leases, as in `events,endpointslices.discovery.k8s.io`. The same on every master.
    #[arg(long, value_name = "RESOURCES", value_delimiter = ',', value_parser = resource, env = "TRIREME_HISTORY_EXCLUDE")]
    history_exclude: Vec<String>,
}

/// Refuses what can name no resource: a misspelt `secrets` would keep them all.
fn resource(name: &str) -> Result<String, String> {
    match HistoryOptions::is_resource(name) {
        true => Ok(name.to_owned()),
        false => Err("no such resource: write its plural and its group, as in deployments.apps".to_owned()),
    }
}

impl From<Args> for HistoryOptions {
    fn from(args: Args) -> Self {
        let mut options = Self { keep: args.history_keep, budget_bytes: args.history_bytes, ..Self::default() };
        options.excluded.extend(args.history_exclude);
        options
    }
}
