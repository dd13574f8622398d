//! Limits on time, which only a quiet machine can keep. `./x nightly durations` turns them on.

use std::time::Duration;

use raft_node::Timing;

use crate::cluster::{Cluster, TIMEOUT};

/// Longer than a busy machine keeps a thread waiting.
const PATIENT_ELECTION: Duration = Duration::from_secs(2);

fn are_checked() -> bool {
    std::env::var_os("TRIREME_TEST_DURATIONS").is_some()
}

/// Asserts the limit on a quiet machine, and elsewhere only that nothing hung.
#[track_caller]
pub fn assert_within(took: Duration, limit: Duration) {
    let limit = if are_checked() { limit } else { TIMEOUT };
    assert!(took < limit, "it took {took:?}, and the limit is {limit:?}");
}

/// Starts three members for a test that forbids elections. Only on a quiet machine do they have the
/// default timeouts.
pub async fn start_steady() -> Cluster {
    let mut cluster = Cluster::new(3);
    if !are_checked() {
        // Also for a fourth member that joins.
        cluster.timings = vec![Timing { election: Some(PATIENT_ELECTION), ..Timing::default() }; 4];
    }
    cluster.start_all().await;
    cluster
}

/// A time in which a member of [`start_steady`] that has no leader campaigns more than once.
pub const SEVERAL_ELECTIONS: Duration = PATIENT_ELECTION.saturating_mul(4);
