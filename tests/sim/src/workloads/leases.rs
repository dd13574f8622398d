//! Leases: granted under few ids, with keys attached, revoked, and expired by rival lease keepers
//! whose leadership may be over.

use std::sync::Arc;

use bytes::Bytes;
use raft_state::txn::{Op, Put, Txn};
use raft_state::{Command, Outcome};

use super::objects::propose;
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    for number in 0..clients {
        cluster.with_history(|history| history.busy += 1);
        cluster.spawner.spawn(WORLD, run(cluster.clone(), rng.fork(number), number));
    }
}

async fn run(cluster: Arc<Cluster>, mut rng: Rng, number: u64) {
    let mut epoch = 0;
    let mut attached = 0;
    while !cluster.with_history(|history| history.closing) {
        let pause_us = rng.between(1, 60_000);
        cluster.clock.sleep(pause_us).await;
        let Some(store) = cluster.pick(&mut rng) else { continue };
        let id = i64::try_from(rng.between(0, 4)).unwrap_or(1);
        let command = match rng.below(12) {
            0 => Command::OpenLeaseEpoch { holder: number },
            1 => Command::LeaseRevoke { id },
            2 | 3 => {
                // This member's snapshot may be stale: then the expiry must be refused, or name
                // this very grant.
                let grant = store.snapshot().lease(id).map_or(1, |lease| lease.grant);
                Command::LeaseExpire { id, grant: grant.saturating_sub(rng.below(2)), epoch }
            }
            4..=6 => Command::LeaseGrant { id, ttl_s: 10 },
            _ => {
                attached += 1;
                let put = Put {
                    key: Bytes::from(format!("leased/{}", rng.below(6))),
                    value: Some(Bytes::from(format!("{number}-{attached}"))),
                    lease: Some(id),
                    want_previous: false,
                };
                Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
            }
        };
        let outcomes = propose(&cluster, &*store, vec![command]).await;
        if let Some([Outcome::LeaseEpochOpened { epoch: opened }]) = outcomes.as_deref() {
            epoch = *opened;
        }
    }
    cluster.with_history(|history| history.busy -= 1);
}
