//! Metrics of webhooks and admission policies, under kube-apiserver's names.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

/// kube-apiserver's, in seconds.
const BUCKETS: [f64; 8] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0];

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
pub(crate) struct AdmissionMetrics {
    webhook_calls: Family<Labels, Histogram>,
    policy_checks: Family<Labels, Counter>,
}

impl Default for AdmissionMetrics {
    fn default() -> Self {
        Self {
            webhook_calls: Family::new_with_constructor(|| Histogram::new(BUCKETS)),
            policy_checks: Family::default(),
        }
    }
}

impl AdmissionMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "apiserver_admission_webhook_admission_duration_seconds",
            "Calls of admission webhooks",
            self.webhook_calls.clone(),
        );
        registry.register(
            "apiserver_validating_admission_policy_check",
            "Failed validations of policies, by action",
            self.policy_checks.clone(),
        );
    }

    pub(crate) fn webhook_called(&self, name: &str, phase: &str, operation: &str, is_rejected: bool, took: Duration) {
        let labels = vec![
            ("name", name.into()),
            ("type", phase.into()),
            ("operation", operation.into()),
            ("rejected", is_rejected.to_string()),
        ];
        self.webhook_calls.get_or_create(&labels).observe(took.as_secs_f64());
    }

    pub(crate) fn policy_failed(&self, policy: &str, binding: &str, action: &str) {
        let labels = vec![
            ("policy", policy.into()),
            ("policy_binding", binding.into()),
            ("enforcement_action", action.to_lowercase()),
        ];
        self.policy_checks.get_or_create(&labels).inc();
    }
}
