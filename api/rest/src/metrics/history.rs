//! Metrics of the history of objects. Each round of its upkeep sets them.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The size and age of the history. All are 0 while none is kept.
#[derive(Debug, Default)]
pub struct HistoryMetrics {
    /// An upper bound: only the leader subtracts what was purged, and only once the history was
    /// full.
    pub size_bytes: Gauge<u64, AtomicU64>,
    /// The size at which changes are dropped.
    pub budget_bytes: Gauge<u64, AtomicU64>,
    /// How far back the history reaches.
    pub age_seconds: Gauge<u64, AtomicU64>,
}

impl HistoryMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        for (name, help, gauge) in [
            (
                "trireme_history_size_bytes",
                "Size of the history; an upper bound after purges",
                &self.size_bytes,
            ),
            (
                "trireme_history_budget_bytes",
                "Size at which the history drops changes",
                &self.budget_bytes,
            ),
            ("trireme_history_age_seconds", "How far back the history reaches", &self.age_seconds),
        ] {
            registry.register(name, help, gauge.clone());
        }
    }
}
