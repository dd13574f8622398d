//! Holders of leases: each is granted a lease, keeps it alive for a while, and lets it expire.

use std::sync::Arc;

use raft_state::store::LeaseTime;
use raft_state::{Command, Outcome};

use super::objects::propose;
use crate::common::client_history::LeaseRenewal;
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;

/// The first id of these leases: those of the workload `leases` are below.
pub const FIRST: i64 = 1000;
/// How long a call may take.
const LIMIT_US: u64 = 2_000_000;

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    for number in 0..clients {
        cluster.with_history(|history| history.busy += 1);
        let first = FIRST + i64::try_from(number).unwrap_or(0) * FIRST;
        cluster.spawner.spawn(WORLD, run(cluster.clone(), rng.fork(number), first));
    }
}

/// What the answer to a renewal promises, counted from its arrival as etcd's clients do.
fn promise_of_answer(id: i64, time: &LeaseTime, sent_us: u64, answered_us: u64) -> LeaseRenewal {
    // The clocks of the leader and of the member that answers drift apart by up to a fifth during
    // the call.
    let from_us = answered_us - (answered_us - sent_us) / 5;
    // etcd's API cannot promise less than a second: 0 means that the lease is gone.
    let ttl_us = u64::try_from(time.left.as_micros()).unwrap_or(u64::MAX).max(1_000_000);
    LeaseRenewal { id, from_us, ttl_us }
}

async fn run(cluster: Arc<Cluster>, mut rng: Rng, first: i64) {
    let mut id = first;
    while !cluster.with_history(|history| history.closing) {
        id += 1;
        let ttl_s = i64::try_from(rng.between(1, 2)).unwrap_or(1);
        let pause_us = rng.between(1, 100_000);
        cluster.clock.sleep(pause_us).await;
        let Some(store) = cluster.pick(&mut rng) else { continue };
        let granted_us = cluster.clock.now_us();
        let granted = propose(&cluster, &*store, vec![Command::LeaseGrant { id, ttl_s }]).await;
        if !matches!(granted.as_deref(), Some([Outcome::LeaseGranted { .. }])) {
            continue;
        }
        let ttl_us = ttl_s.unsigned_abs() * 1_000_000;
        let renewal = |from_us| LeaseRenewal { id, from_us, ttl_us };
        cluster.with_history(|history| history.lease_renewals.push(renewal(granted_us)));
        for _ in 0..rng.between(0, 8) {
            let pause_us = rng.between(ttl_us / 5, ttl_us * 4 / 5);
            cluster.clock.sleep(pause_us).await;
            let Some(store) = cluster.pick(&mut rng) else { continue };
            let sent_us = cluster.clock.now_us();
            let renewed =
                store.lease_keep_alive(vec![id], cluster.clock.instant(sent_us + LIMIT_US)).await;
            match renewed.as_deref() {
                Ok([Some(time)]) => {
                    let answer = promise_of_answer(id, time, sent_us, cluster.clock.now_us());
                    cluster.with_history(|history| {
                        history.lease_renewals.extend([renewal(sent_us), answer])
                    });
                }
                Ok(_) => break,
                // It may have been renewed.
                Err(_) => {}
            }
        }
    }
    cluster.with_history(|history| history.busy -= 1);
}
