//! The times of the clients' successes, and the waits between them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use super::PAUSE;

/// A client has recovered after this many successes. Up to three can come before it meets the
/// fault: etcd's client uses the masters in turn, and so do the holders of a lock.
const RECOVERED_AFTER: usize = 5;
/// Several times the longest wait of any client.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// When each client has had a success.
#[derive(Clone, Default)]
pub(super) struct Successes(Arc<Mutex<BTreeMap<String, Vec<Instant>>>>);

impl Successes {
    pub(super) fn record(&self, client: &str) {
        self.0.lock().entry(client.to_owned()).or_default().push(Instant::now());
    }

    /// Waits until every client has had several successes after `since`.
    pub(super) async fn wait_for_all(&self, since: Instant) -> Result<()> {
        let mut interval = tokio::time::interval(PAUSE / 5);
        loop {
            interval.tick().await;
            let waiting = self.waiting(since);
            if waiting.is_empty() {
                return Ok(());
            }
            ensure!(
                since.elapsed() < RECOVERY_LIMIT,
                "no progress in {RECOVERY_LIMIT:?}: {waiting:?}"
            );
        }
    }

    fn waiting(&self, since: Instant) -> Vec<String> {
        let is_waiting =
            |times: &[Instant]| times.iter().filter(|at| **at > since).count() < RECOVERED_AFTER;
        let all = self.0.lock();
        all.iter().filter(|(_, times)| is_waiting(times)).map(|(name, _)| name.clone()).collect()
    }

    /// Each client's row, and its longest wait that ended after `since`.
    pub(super) fn waits(&self, since: Instant) -> Vec<(String, Duration)> {
        let wait = |(client, times): (&String, &Vec<Instant>)| {
            let gaps = times.windows(2).filter(|pair| pair[1] > since);
            let longest = gaps.map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
            let row = client.split('#').next().unwrap_or_default();
            (row.to_owned(), longest.saturating_sub(PAUSE))
        };
        self.0.lock().iter().map(wait).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_the_longest_gap_since_the_fault_less_the_pause() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let successes = Successes::default();
        let times = [0, 9000, 9250, 11_500, 11_750, 12_000, 12_250].map(at);
        successes.0.lock().insert("a call#2".to_owned(), times.into());

        assert_eq!(successes.waits(at(9300)), [("a call".to_owned(), Duration::from_secs(2))]);
        assert_eq!(successes.waiting(at(9300)), ["a call#2"]);
        assert!(successes.waiting(at(9100)).is_empty());
    }
}
