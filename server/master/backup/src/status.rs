//! The status of backups, for metrics and reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::name::StoredBackup;

/// The lag from which reports call the continuous backup failing. A failover with a few retries
/// causes less.
const FAILING_LAG_S: u64 = 60;

/// The operations whose failures are tracked separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BackupOperation {
    Scheduled,
    Probe,
    Election,
}

/// What the scheduler reports.
#[derive(Debug, Default)]
pub struct BackupStatus(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// Zero without `--backup-to`.
    every: Duration,
    report: BackupReport,
    successes: u64,
    failures: u64,
    /// The duration of the last successful scheduled backup.
    last_duration: Duration,
    /// All changes before this time are backed up; `None` unless this master makes the continuous
    /// backup.
    complete_at: Option<Instant>,
    /// `complete_at` by the wall clock, in seconds since 1970; 0 until this master has saved a
    /// segment.
    complete_s: u64,
    /// Why the last attempt of each operation failed; `None` if it succeeded.
    results: BTreeMap<BackupOperation, Option<String>>,
    /// Whether a base backup leads to the latest segments. Without one they restore nothing.
    has_base: bool,
    /// Why the continuous backup has stopped, while it has.
    interruption: Option<String>,
}

impl Progress {
    fn lag_s(&self) -> u64 {
        self.complete_at.map_or(0, |complete_at| complete_at.elapsed().as_secs())
    }

    fn failure(&self) -> Option<&String> {
        self.results.values().flatten().next()
    }

    /// Without a base backup, only the scheduled ones are known to restore anything.
    fn restorable_s(&self) -> u64 {
        if self.has_base && self.complete_s > 0 { self.complete_s } else { self.report.last_s }
    }
}

/// What a master knows of the backups at its location.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupReport {
    /// Where the backups are stored.
    pub place: String,
    /// The interval between scheduled backups.
    pub every_s: u64,
    /// When the last good backup was taken, in seconds since 1970; 0 if none is known.
    pub last_s: u64,
    pub last_name: String,
    pub last_bytes: u64,
    /// The number of scheduled backups at the location.
    pub kept: usize,
    /// When the oldest of them was taken, in seconds since 1970; 0 if none is known.
    pub oldest_s: u64,
    /// On the writer: what the continuous backup holds.
    pub continuous: Option<ContinuousExtent>,
    /// Why the last attempt failed, or the current one is delayed; empty otherwise.
    pub failing: String,
    /// On the writer: the location restores all changes up to this time, in seconds since 1970; 0:
    /// none is known.
    pub restorable_s: u64,
    /// Whether this master has yet to finish its first probe of the location, or as the writer its
    /// first continuous backup.
    pub is_starting: bool,
    /// The name of the master that writes to this location; empty if none is known to.
    pub writer: String,
}

/// The files of a continuous backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContinuousExtent {
    /// The number of base backups, each with the changes after it.
    pub chains: usize,
    /// When the oldest of them was taken, seconds since 1970.
    pub oldest_s: u64,
    /// The size of all files.
    pub bytes: u64,
}

impl BackupReport {
    /// A phrase for the user about how far the writer's backups reach.
    pub fn restorable(&self) -> String {
        // Without a continuous backup, only the scheduled ones count.
        let time_s = if self.restorable_s > 0 { self.restorable_s } else { self.last_s };
        match time_s.cast_signed().saturating_mul(1_000_000) {
            0 => "nothing is restorable yet".to_owned(),
            time_us => format!("restorable up to {}", api_kinds::time::rfc3339(time_us)),
        }
    }
}

impl BackupStatus {
    pub(super) fn set_plan(&self, place: String, every: Duration) {
        let mut progress = self.0.lock();
        progress.every = every;
        progress.report.place = place;
        progress.report.every_s = every.as_secs();
    }

    pub(super) fn set_writer(&self, name: String) {
        self.0.lock().report.writer = name;
    }

    /// Sets the backups at the target.
    pub(super) fn set_stored(&self, all: &[StoredBackup]) {
        let report = &mut self.0.lock().report;
        report.kept = all.len();
        report.oldest_s = all.first().map_or(0, |first| first.taken_s);
        if let Some(last) = all.last() {
            report.last_s = last.taken_s;
            report.last_bytes = last.bytes;
            report.last_name.clone_from(&last.name);
        }
    }

    /// Sets the files of the continuous backup.
    pub(super) fn set_continuous(&self, bases: &[StoredBackup], segment_bytes: u64) {
        self.0.lock().report.continuous = Some(ContinuousExtent {
            chains: bases.len(),
            oldest_s: bases.first().map_or(0, |first| first.taken_s),
            bytes: segment_bytes + bases.iter().map(|base| base.bytes).sum::<u64>(),
        });
    }

    pub(super) fn count_segment(&self, bytes: u64) {
        if let Some(continuous) = &mut self.0.lock().report.continuous {
            continuous.bytes += bytes;
        }
    }

    pub(super) fn count_success(&self, duration: Duration) {
        let mut progress = self.0.lock();
        progress.successes += 1;
        progress.last_duration = duration;
    }

    pub(super) fn count_failure(&self, why: String) {
        let mut progress = self.0.lock();
        progress.failures += 1;
        progress.results.insert(BackupOperation::Scheduled, Some(why));
    }

    pub(super) fn set_result(&self, operation: BackupOperation, failure: Option<String>) {
        self.0.lock().results.insert(operation, failure);
    }

    pub(super) fn start_continuous(&self) {
        self.0.lock().complete_at = Some(Instant::now());
    }

    pub(super) fn stop_continuous(&self) {
        let mut progress = self.0.lock();
        progress.report.continuous = None;
        progress.complete_at = None;
        progress.complete_s = 0;
        progress.interruption = None;
    }

    pub(super) fn set_has_base(&self, has_base: bool) {
        self.0.lock().has_base = has_base;
    }

    pub(super) fn set_interruption(&self, why: String) {
        self.0.lock().interruption = Some(why);
    }

    /// Records that the target has the segments of all changes before a time.
    pub(super) fn set_complete(&self, time_us: i64, now_us: i64) {
        let mut progress = self.0.lock();
        if progress.has_base {
            let age = Duration::from_micros(u64::try_from(now_us - time_us).unwrap_or(0));
            progress.complete_at = Instant::now().checked_sub(age).max(progress.complete_at);
            progress.complete_s = time_us.unsigned_abs() / 1_000_000;
            progress.interruption = None;
        }
    }

    /// The report; `None` without `--backup-to`.
    pub fn report(&self) -> Option<BackupReport> {
        let progress = self.0.lock();
        if progress.every.is_zero() {
            return None;
        }

        let mut report = progress.report.clone();
        report.failing = progress.failure().cloned().unwrap_or_default();
        report.restorable_s = progress.restorable_s();

        let awaits_first_segment = progress.complete_at.is_some() && progress.complete_s == 0;
        let has_checked_location = [BackupOperation::Probe, BackupOperation::Election]
            .iter()
            .all(|operation| progress.results.contains_key(operation));
        report.is_starting = awaits_first_segment || !has_checked_location;

        if report.failing.is_empty() && progress.lag_s() >= FAILING_LAG_S {
            let why = progress
                .interruption
                .as_deref()
                .unwrap_or("the location is slow or does not answer, or this master lags");
            report.failing =
                format!("the continuous backup is {} s behind: {why}", progress.lag_s());
        }
        Some(report)
    }
}

/// The metrics of scheduled backups.
#[derive(Debug)]
pub struct BackupMetrics(pub Arc<BackupStatus>);

impl Collector for BackupMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let progress = self.0.0.lock();
        let report = &progress.report;
        let gauges = [
            (
                "trireme_backup_interval_seconds",
                "Interval between backups; 0 if they are off",
                progress.every.as_secs(),
            ),
            (
                "trireme_backup_last_success_timestamp_seconds",
                "When the last good backup was taken",
                report.last_s,
            ),
            ("trireme_backup_last_size_bytes", "Size of the last good backup", report.last_bytes),
            ("trireme_backup_kept", "Backups at the target", report.kept as u64),
            (
                "trireme_backup_failing",
                "Whether the last backup or probe of the location failed",
                u64::from(progress.failure().is_some()),
            ),
            (
                "trireme_backup_restorable_timestamp_seconds",
                "The time up to which the backups restore all changes",
                progress.restorable_s(),
            ),
            (
                "trireme_backup_lag_seconds",
                "How far the continuous backup may be behind; 0 unless this master writes it",
                progress.lag_s(),
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(gauge)?;
        }

        let duration = encoder.encode_descriptor(
            "trireme_backup_last_duration_seconds",
            "Making, writing and checking the last good backup",
            None,
            MetricType::Gauge,
        )?;
        ConstGauge::new(progress.last_duration.as_secs_f64()).encode(duration)?;

        let mut attempts = encoder.encode_descriptor(
            "trireme_backup_attempts",
            "Backups begun",
            None,
            MetricType::Counter,
        )?;
        for (result, count) in [("made", progress.successes), ("failed", progress.failures)] {
            ConstCounter::new(count).encode(attempts.encode_family(&[("result", result)])?)?;
        }
        Ok(())
    }
}
