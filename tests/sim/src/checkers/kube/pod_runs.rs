//! Failover: no two fenced pods of one name ever run at the same time, whatever the API shows.

use crate::checkers::checker::{Checker, CommittedLog};
use crate::common::client_history::ClientHistory;

/// Compares the runs that nodes have recorded.
#[derive(Default)]
pub struct PodRuns;

impl Checker for PodRuns {
    fn end(&mut self, _log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        let mut runs: Vec<_> =
            history.pod_runs.values().filter(|run| run.from_us < run.until_us).collect();
        runs.sort_by_key(|run| (&run.name, run.from_us));
        for pair in runs
            .windows(2)
            .filter(|pair| pair[0].name == pair[1].name && pair[1].from_us < pair[0].until_us)
        {
            violations.push(format!("{:?} overlaps with {:?}", pair[0], pair[1]));
        }
    }
}
