//! The sampler: takes a sample of the metrics each second, and records contact with a quorum.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_node::Node;
use raft_state::store::Store;
use trireme_metrics::process;

use super::history::{History, Sample};

const INTERVAL: Duration = Duration::from_secs(1);
/// How often the contact with a quorum is read: more often than a heartbeat renews it.
const CONTACT_INTERVAL: Duration = Duration::from_millis(50);
/// The time of one contact, computed twice from its age, differs by no more than this.
const ROUNDING: Duration = Duration::from_millis(5);
/// A longer gap between two readings means that this process was paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// For this long after a pause, heartbeats may be old ones from the sockets' buffers.
const STALE_AFTER_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn now_ms() -> i64 {
    trireme_process::clock::now_us() / 1000
}

/// Takes samples until the member, the API's metrics or the history are dropped.
pub(super) async fn run(
    node: Weak<Node>,
    requests: Weak<api_rest::Metrics>,
    history: Weak<History>,
) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut before: Option<(Instant, Counters)> = None;
    loop {
        ticks.tick().await;
        let (Some(node), Some(requests), Some(history)) =
            (node.upgrade(), requests.upgrade(), history.upgrade())
        else {
            return;
        };
        let counted = Counters::now(&node, &requests);
        if let Some((at, earlier)) = &before {
            history.sample(sample(&node, &requests, at.elapsed(), earlier, &counted));
        }
        before = Some((Instant::now(), counted));
    }
}

/// Records the contact with a quorum for as long as the member and the history exist.
pub(super) async fn record_contacts(node: Weak<Node>, history: Weak<History>) {
    let mut latest: Option<Instant> = None;
    let mut checked = Instant::now();
    let mut recorded_term = 0;
    loop {
        tokio::time::sleep(CONTACT_INTERVAL).await;
        let (Some(node), Some(history)) = (node.upgrade(), history.upgrade()) else { return };
        // Read first, so that a pause of this thread cannot make an old contact look new.
        let now = Instant::now();
        let gap = now - std::mem::replace(&mut checked, now);
        if gap > PAUSE_MIN {
            history.pause(now_ms() - i64::try_from(gap.as_millis()).unwrap_or_default());
            latest = Some(now + STALE_AFTER_PAUSE);
        }
        let Some(at) = node.quorum_silence().and_then(|age| now.checked_sub(age)) else { continue };
        if latest.is_some_and(|latest| at <= latest + ROUNDING) {
            continue;
        }
        latest = Some(at);

        let status = node.status();
        let status = status.borrow();
        let Some(leader) = status.leader else { continue };
        // An election can be over between two readings, and `at` then be of the leader before.
        let at = if status.term == recorded_term { at } else { now };
        latest = Some(at);
        recorded_term = status.term;
        let age_ms = i64::try_from(at.elapsed().as_millis()).unwrap_or_default();
        history.contact(status.term, leader, now_ms() - age_ms);
    }
}

/// The counters at one moment.
struct Counters {
    fsync: Vec<(u64, u64)>,
    commit: Vec<(u64, u64)>,
    propose: Vec<(u64, u64)>,
    entries: u64,
    requests: u64,
    failed: u64,
    usage: process::ProcessUsage,
}

impl Counters {
    fn now(node: &Node, requests: &api_rest::Metrics) -> Self {
        let metrics = node.metrics();
        Self {
            fsync: metrics.fsync_us.buckets(),
            commit: metrics.commit_us.buckets(),
            propose: metrics.propose_us.buckets(),
            entries: metrics.applied_entries.load(Ordering::Relaxed),
            requests: requests.answered(),
            failed: requests.failed(),
            usage: process::usage_without_descriptors(),
        }
    }
}

fn sample(
    node: &Node,
    requests: &api_rest::Metrics,
    took: Duration,
    before: &Counters,
    after: &Counters,
) -> Sample {
    let progress = node.raft_status();
    let status = node.status().borrow().clone();
    let per_second =
        |before: u64, after: u64| after.saturating_sub(before) as f64 / took.as_secs_f64();
    Sample {
        at_ms: now_ms(),
        term: progress.term,
        leader: status.leader.unwrap_or(0),
        last_index: progress.last_index,
        applied_index: progress.applied_index,
        lag: node.metrics().replication_lag(),
        entries_per_s: per_second(before.entries, after.entries),
        requests_per_s: per_second(before.requests, after.requests),
        failed_per_s: per_second(before.failed, after.failed),
        fsync_p50_us: quantile(&before.fsync, &after.fsync, 0.5),
        fsync_p99_us: quantile(&before.fsync, &after.fsync, 0.99),
        commit_p50_us: quantile(&before.commit, &after.commit, 0.5),
        commit_p99_us: quantile(&before.commit, &after.commit, 0.99),
        propose_p99_us: quantile(&before.propose, &after.propose, 0.99),
        watches: requests.watches_open(),
        resident_bytes: after.usage.resident_bytes,
        cpu: (after.usage.cpu_seconds - before.usage.cpu_seconds) / took.as_secs_f64(),
    }
}

/// A quantile of what a histogram counted between two moments; 0 when it counted nothing.
fn quantile(before: &[(u64, u64)], after: &[(u64, u64)], share: f64) -> u64 {
    let new: Vec<(u64, u64)> = before
        .iter()
        .zip(after)
        .map(|((_, before), (bound, after))| (*bound, after.saturating_sub(*before)))
        .collect();
    let total: u64 = new.iter().map(|(_, count)| count).sum();
    let wanted = (total as f64 * share).ceil() as u64;
    if wanted == 0 {
        return 0;
    }

    let mut seen = 0;
    for (bound, count) in new {
        seen += count;
        if seen >= wanted {
            return bound;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_of_what_was_counted_in_between() {
        let check = |before: [u64; 3], after: [u64; 3], share: f64, expected: u64| {
            let with_bounds =
                |counts: [u64; 3]| [1, 2, 4].into_iter().zip(counts).collect::<Vec<_>>();
            assert_eq!(
                quantile(&with_bounds(before), &with_bounds(after), share),
                expected,
                "{before:?} {after:?}"
            );
        };
        check([5, 0, 0], [5, 0, 0], 0.5, 0);
        check([5, 0, 0], [6, 0, 0], 0.5, 1);
        check([5, 0, 0], [5, 0, 3], 0.5, 4);
        check([0, 0, 0], [98, 1, 1], 0.99, 2);
        check([0, 0, 0], [98, 1, 1], 1.0, 4);
    }
}
