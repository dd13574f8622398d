//! The options of the benchmark.

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// The fraction of the full size, for runs of seconds: 0.01 is ten thousand keys, a thousand
    /// watches, a thousand leases.
    #[arg(long, default_value_t = 1.0)]
    size: f64,
    /// Kubernetes instead of the store: 5,000 nodes, 150,000 pods, 1,500 Services, and a rolling
    /// update.
    #[arg(long, conflicts_with = "only")]
    pub(super) cluster: bool,
    /// Only these parts: keys, watches, leases.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
}

impl Args {
    pub(super) fn wants(&self, part: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == part)
    }

    /// A number of the full size, scaled, but at least so large.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts"
    )]
    pub(super) fn of(&self, full: u64, least: u64) -> u64 {
        ((full as f64 * self.size).round() as u64).max(least)
    }
}

pub(super) fn megabytes(bytes: u64) -> u64 {
    bytes >> 20
}
