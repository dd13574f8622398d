//! Metrics of this process: memory, processor time, descriptors.

use std::sync::{Arc, OnceLock};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use trireme_pki::certificates::ActiveCertificates;
use trireme_process::{log_output, units};

/// What the kernel counts for this process; 0 where it does not say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ProcessUsage {
    /// Memory in use, bytes.
    pub resident_bytes: u64,
    /// Address space, bytes.
    pub virtual_bytes: u64,
    /// Processor time, user and system.
    pub cpu_seconds: f64,
    pub threads: u64,
    /// Descriptors that are open.
    pub open_fds: u64,
    /// Descriptors that may be open.
    pub max_fds: u64,
    /// When it began, seconds since the epoch.
    pub started_at: f64,
}

impl ProcessUsage {
    /// The name, the description and the value of each gauge.
    pub fn gauges(&self) -> [(&'static str, &'static str, f64); 6] {
        [
            ("process_resident_memory_bytes", "Memory in use", self.resident_bytes as f64),
            ("process_virtual_memory_bytes", "Address space", self.virtual_bytes as f64),
            ("process_open_fds", "Descriptors that are open", self.open_fds as f64),
            ("process_max_fds", "Descriptors that may be open", self.max_fds as f64),
            ("process_threads", "Threads", self.threads as f64),
            (
                "process_start_time_seconds",
                "When the process began, since the epoch",
                self.started_at,
            ),
        ]
    }
}

/// Reads `/proc/self`.
pub fn usage() -> ProcessUsage {
    let mut usage = usage_without_descriptors();
    usage.open_fds = std::fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count() as u64);
    usage.max_fds =
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(0);
    usage
}

/// [`usage`] without the descriptors: counting them takes time in proportion to the connections.
pub fn usage_without_descriptors() -> ProcessUsage {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let mut usage = parse_stat(&stat, ticks(), units::page_bytes()).unwrap_or_default();
    usage.started_at += booted_at();
    usage
}

fn ticks() -> f64 {
    units::ticks_per_second() as f64
}

/// `/proc/self/stat`; `started_at` counts from the machine's start.
fn parse_stat(stat: &str, ticks: f64, page: u64) -> Option<ProcessUsage> {
    // The command's name may contain anything, including brackets and spaces.
    let (_, rest) = stat.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split(' ').collect();
    // Numbered as in proc(5), where the state is the third.
    let number =
        |field: usize| fields.get(field - 3).and_then(|text| text.trim().parse::<u64>().ok());
    Some(ProcessUsage {
        cpu_seconds: (number(14)? + number(15)?) as f64 / ticks,
        threads: number(20)?,
        started_at: number(22)? as f64 / ticks,
        virtual_bytes: number(23)?,
        resident_bytes: number(24)? * page,
        ..ProcessUsage::default()
    })
}

/// When the machine started, seconds since the epoch.
fn booted_at() -> f64 {
    static BOOTED: OnceLock<f64> = OnceLock::new();
    *BOOTED.get_or_init(|| {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        let line = stat.lines().find_map(|line| line.strip_prefix("btime "));
        line.and_then(|seconds| seconds.trim().parse().ok()).unwrap_or(0.0)
    })
}

/// Registers what every process counts.
pub fn register(registry: &mut Registry, certificates: Arc<ActiveCertificates>) {
    registry.register_collector(Box::new(ProcessMetrics));
    registry.register_collector(Box::new(certificates));
}

/// The metrics, under the names that Prometheus' client libraries use.
#[derive(Debug)]
pub struct ProcessMetrics;

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let usage = usage();
        for (name, help, value) in usage.gauges() {
            let gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(gauge)?;
        }

        let help = "Processor time, user and system";
        let cpu =
            encoder.encode_descriptor("process_cpu_seconds", help, None, MetricType::Counter)?;
        ConstCounter::new(usage.cpu_seconds).encode(cpu)?;

        let help = "Panics that failed one request or one object, and did not stop the process";
        let mut panics =
            encoder.encode_descriptor("trireme_panics", help, None, MetricType::Counter)?;
        for part in panic_boundary::Part::ALL {
            ConstCounter::new(part.panics())
                .encode(panics.encode_family(&[("part", part.name())])?)?;
        }

        let help = log_output::DROPPED_LINES_HELP;
        let name = "trireme_log_dropped_lines";
        let dropped = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(log_output::dropped_lines()).encode(dropped)?;

        let help = "The build that runs";
        let mut build =
            encoder.encode_descriptor("trireme_build_info", help, None, MetricType::Gauge)?;
        let labels = [("version", env!("CARGO_PKG_VERSION"))];
        ConstGauge::new(1_u64).encode(build.encode_family(&labels)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_line_is_read_whatever_the_process_is_called() {
        let stat = "77 (a ) b) S 1 77 77 0 -1 4194560 900 0 0 0 250 50 0 0 20 0 9 0 1000 104857600 2048 184 1";
        let usage = parse_stat(stat, 100.0, 4096).unwrap();
        assert_eq!((usage.cpu_seconds, usage.threads, usage.started_at), (3.0, 9, 10.0));
        assert_eq!((usage.virtual_bytes, usage.resident_bytes), (104_857_600, 2048 * 4096));
        assert_eq!(parse_stat("damaged", 100.0, 4096), None);
    }

    #[test]
    fn this_process_is_measured() {
        let usage = usage();
        assert!(
            usage.resident_bytes > 1 << 20 && usage.open_fds > 2 && usage.max_fds >= usage.open_fds,
            "{usage:?}"
        );
        assert!(usage.started_at > 1.6e9, "{usage:?}");
    }
}
