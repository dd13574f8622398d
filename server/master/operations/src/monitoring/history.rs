//! The history of a member over the last quarter of an hour: a sample a second, and its contact
//! with a quorum.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub const PATH: &str = "/trireme/history";

/// Samples kept: a quarter of an hour.
const SAMPLES_MAX: usize = 900;
/// Contacts kept: more than a healthy cluster has in that time.
const CONTACTS_MAX: usize = 64;
/// A longer silence interrupts the contact with a leader. It is many heartbeats, also on a slow
/// link.
pub(super) const SILENCE_MAX_MS: i64 = 2000;

/// What a member did within one second. Durations are microseconds, rates per second; quantiles are
/// 0 when nothing happened.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Sample {
    /// Milliseconds since the epoch.
    pub at_ms: i64,
    pub term: u64,
    /// The leader's id; 0 when none is known.
    pub leader: u64,
    /// Last entry of the log.
    pub last_index: u64,
    /// Last entry applied.
    pub applied_index: u64,
    /// At the leader: log entries that each peer lacks, by id.
    pub lag: BTreeMap<u64, u64>,
    /// Entries applied.
    pub entries_per_s: f64,
    /// Requests answered.
    pub requests_per_s: f64,
    /// Requests answered with a 5xx.
    pub failed_per_s: f64,
    /// Half of the log's syncs were faster.
    pub fsync_p50_us: u64,
    /// 99 % of the log's syncs were faster.
    pub fsync_p99_us: u64,
    /// At the leader: half of the commits were faster.
    pub commit_p50_us: u64,
    /// At the leader: 99 % of the commits were faster.
    pub commit_p99_us: u64,
    /// 99 % of the proposals made here had their outcome sooner.
    pub propose_p99_us: u64,
    /// Watches open here.
    pub watches: u64,
    /// Memory in use.
    pub resident_bytes: u64,
    /// Processor time used within the second.
    pub cpu: f64,
}

/// A time in which a member heard a quorum, or a leader that had one, without interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct QuorumContact {
    pub term: u64,
    /// The leader's id.
    pub leader: u64,
    /// Milliseconds since the epoch.
    pub from_ms: i64,
    pub until_ms: i64,
    /// Whether the member was paused then, so that the quorum may have lasted longer.
    pub ends_with_pause: bool,
}

/// The latest samples and contacts.
#[derive(Debug)]
pub struct History {
    inner: Mutex<Records>,
}

#[derive(Debug, Default)]
struct Records {
    samples: VecDeque<Sample>,
    contacts: VecDeque<QuorumContact>,
    contacts_since_ms: i64,
}

/// What [`PATH`] answers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HistoryReport {
    /// The member's id.
    pub id: u64,
    /// Oldest first.
    pub samples: Vec<Sample>,
    /// Oldest first.
    pub contacts: Vec<QuorumContact>,
    /// `contacts` is complete from this moment on. `None` from a master of 0.6.0.
    pub contacts_since_ms: Option<i64>,
}

impl History {
    pub(super) fn new(now_ms: i64) -> Self {
        Self { inner: Mutex::new(Records { contacts_since_ms: now_ms, ..Records::default() }) }
    }

    pub(super) fn sample(&self, sample: Sample) {
        let samples = &mut self.inner.lock().samples;
        samples.push_back(sample);
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
    }

    /// Records a moment at which this member heard a quorum, or a leader that had one.
    pub(super) fn contact(&self, term: u64, leader: u64, at_ms: i64) {
        let mut inner = self.inner.lock();
        if let Some(last) = inner.contacts.back_mut()
            && last.term == term
            && at_ms - last.until_ms <= SILENCE_MAX_MS
        {
            last.until_ms = at_ms;
            last.ends_with_pause = false;
            return;
        }

        inner.contacts.push_back(QuorumContact {
            term,
            leader,
            from_ms: at_ms,
            until_ms: at_ms,
            ends_with_pause: false,
        });
        if inner.contacts.len() > CONTACTS_MAX
            && let Some(forgotten) = inner.contacts.pop_front()
        {
            inner.contacts_since_ms = forgotten.until_ms;
        }
    }

    /// Records that this process was paused from this moment on.
    pub(super) fn pause(&self, from_ms: i64) {
        if let Some(last) = self.inner.lock().contacts.back_mut() {
            last.ends_with_pause |= from_ms - last.until_ms <= SILENCE_MAX_MS;
        }
    }

    pub fn latest(&self) -> Sample {
        self.inner.lock().samples.back().cloned().unwrap_or_default()
    }

    /// The samples after a moment, and all contacts.
    pub fn since(&self, id: u64, after_ms: i64) -> HistoryReport {
        let inner = self.inner.lock();
        let samples = inner.samples.iter().filter(|sample| sample.at_ms > after_ms);
        HistoryReport {
            id,
            samples: samples.cloned().collect(),
            contacts: inner.contacts.iter().copied().collect(),
            contacts_since_ms: Some(inner.contacts_since_ms),
        }
    }
}

/// The query of [`PATH`].
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HistoryQuery {
    pub(super) after_ms: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_samples_are_forgotten() {
        let history = History::new(0);
        for at_ms in 0..1000 {
            history.sample(Sample { at_ms, ..Sample::default() });
        }
        let all = history.since(1, -1);
        assert_eq!((all.samples.len(), all.samples[0].at_ms), (SAMPLES_MAX, 100));
        assert_eq!(history.since(1, 997).samples.len(), 2);
    }

    #[test]
    fn a_new_term_or_a_silence_begins_another_contact() {
        let history = History::new(0);
        for (term, at_ms) in [(1, 100), (1, 180), (2, 400), (2, 480), (2, 9000)] {
            history.contact(term, 3, at_ms);
        }
        let contacts = history.since(1, 5000).contacts;
        let times = Vec::from_iter(contacts.iter().map(|it| (it.from_ms, it.until_ms)));
        assert_eq!(times, [(100, 180), (400, 480), (9000, 9000)]);

        for term in 3..65 {
            history.contact(term, 3, 10_000);
        }
        assert_eq!(history.since(1, 0).contacts_since_ms, Some(180));
    }
}
