//! The metrics of a real node's process: its resources, its requests to the API, and its
//! certificates.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use trireme_metrics::process;
use trireme_node_metrics::{Counter, Histogram, Page, Source};
use trireme_pki::certificates::CertificateInfo;
use trireme_process::clock::now_us;
use trireme_process::log_output;

/// client-go's buckets, in seconds.
const REQUEST_BOUNDS: &[f64] =
    &[0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];

static REQUESTS: Counter<2> =
    Counter::new("rest_client_requests_total", "Requests to the API.", ["code", "method"]);
static REQUEST_TIMES: Histogram<1> = Histogram::new(
    "rest_client_request_duration_seconds",
    "Time until the API answers.",
    ["verb"],
    REQUEST_BOUNDS,
);
pub static CLIENT_RENEWAL_ERRORS: Counter<0> = Counter::new(
    "kubelet_certificate_manager_client_expiration_renew_errors",
    "Failed renewals of the node's certificate.",
    [],
);
pub static SERVER_RENEWAL_ERRORS: Counter<0> = Counter::new(
    "kubelet_server_expiration_renew_errors",
    "Failed renewals of the certificate of the node's port.",
    [],
);

pub fn count_request(method: &str, status: Option<u16>, time: Duration) {
    let code = status.map_or_else(|| "<error>".to_owned(), |status| status.to_string());
    REQUESTS.add([&code, method], 1);
    REQUEST_TIMES.observe([method], time);
}

/// Adds the metrics that the kubelet and kube-proxy both show of their process.
pub fn write(page: &mut Page) {
    let usage = process::usage();
    for (name, help, value) in usage.gauges() {
        page.gauge(name, help, &[], value);
    }
    page.counter(
        "process_cpu_seconds_total",
        "Processor time, user and system",
        &[],
        usage.cpu_seconds,
    );
    page.gauge(
        "trireme_build_info",
        "The build that runs",
        &[("version", env!("CARGO_PKG_VERSION"))],
        1.0,
    );
    for part in panic_boundary::Part::ALL {
        let help = "Panics that failed one request or one object, and did not stop the process";
        page.counter("trireme_panics_total", help, &[("part", part.name())], part.panics() as f64);
    }
    page.counter(
        "trireme_log_dropped_lines_total",
        log_output::DROPPED_LINES_HELP,
        &[],
        log_output::dropped_lines() as f64,
    );
    REQUESTS.write(page);
    REQUEST_TIMES.write(page);
}

/// The metrics of [`write()`], and those of the node's client certificate and, if the cluster has
/// signed one, its serving certificate.
pub fn with_certificates([client, server]: [PathBuf; 2]) -> Source {
    Arc::new(move |page: &mut Page| {
        write(page);
        for (name, file, errors) in [
            ("kubelet_certificate_manager_client_ttl_seconds", &client, &CLIENT_RENEWAL_ERRORS),
            ("kubelet_certificate_manager_server_ttl_seconds", &server, &SERVER_RENEWAL_ERRORS),
        ] {
            let pem = std::fs::read_to_string(file).unwrap_or_default();
            if let Ok(found) = CertificateInfo::read("", &pem) {
                let left_s = found.not_after - now_us() / 1_000_000;
                page.gauge(name, "Time until the certificate expires.", &[], left_s as f64);
            }
            errors.write(page);
        }
    })
}

/// The renewals of the node's lease, for the port of `--metrics-listen`.
#[derive(Debug)]
pub struct LeaseRenewals;

impl Collector for LeaseRenewals {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let name = "trireme_agent_lease_renewals";
        let help = "Renewals of the node's lease";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        let mut outcome = Ok(());
        trireme_kubelet::LEASE_RENEWALS.each(|labels, count| {
            outcome = outcome
                .and_then(|()| ConstCounter::new(count).encode(family.encode_family(&labels)?));
        });
        outcome
    }
}
