//! Rival managers: each opens an epoch, writes with it for a while, and continues after another has
//! opened a later one.

use std::sync::Arc;

use bytes::Bytes;
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome};

use super::objects::{object, propose};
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
    let mut epoch = None;
    let mut written = 0;
    while !cluster.with_history(|history| history.closing) {
        let pause_us = rng.between(1, 100_000);
        cluster.clock.sleep(pause_us).await;
        let Some(store) = cluster.pick(&mut rng) else { continue };
        let Some(current) = epoch.filter(|_| !rng.permille(100)) else {
            let outcomes =
                propose(&cluster, &*store, vec![Command::OpenEpoch { holder: number }]).await;
            if let Some([Outcome::EpochOpened { epoch: opened, .. }]) = outcomes.as_deref() {
                epoch = Some(*opened);
            }
            continue;
        };
        written += 1;
        let command = Command::Object(ObjectCommand {
            key: Bytes::from(format!("/registry/core/configmaps/epochs/k{}", rng.below(3))),
            epoch: Some(current),
            expect: Expect::Any,
            action: Action::Put(object(&format!("epoch-{number}-{written}"))),
        });
        propose(&cluster, &*store, vec![command]).await;
    }
    cluster.with_history(|history| history.busy -= 1);
}
