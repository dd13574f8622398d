//! Watchers that break off now and then and resume at another member, from the revision that they
//! have reached.

use std::sync::Arc;

use bytes::Bytes;
use raft_state::store::{Store, WatchError};

use crate::common::client_history::{Watch, WatchItem};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    for number in 0..clients {
        let mut rng = rng.fork(number);
        let prefixes =
            ["/registry/core/configmaps/", "/registry/core/secrets/", "/registry/", "", "bank/"];
        let prefix = *rng.pick(&prefixes).unwrap_or(&prefixes[0]);
        start_one(cluster, rng, prefix);
    }
}

/// Starts a watcher of this prefix.
pub(super) fn start_one(cluster: &Arc<Cluster>, rng: Rng, prefix: &'static str) {
    let prefix = Bytes::from(prefix);
    let index = cluster.with_history(|history| {
        history.watches.push(Watch { prefix: prefix.clone(), items: Vec::new() });
        history.watches.len() - 1
    });
    let watcher = Watcher { cluster: cluster.clone(), rng, index, prefix, after: None, rewind: 0 };
    cluster.spawner.spawn(WORLD, watcher.run());
}

struct Watcher {
    cluster: Arc<Cluster>,
    rng: Rng,
    index: usize,
    prefix: Bytes,
    /// The revision that it has reached; `None` when it has to begin anew.
    after: Option<u64>,
    /// A new watch begins so many revisions in the past.
    rewind: u64,
}

impl Watcher {
    async fn run(mut self) {
        loop {
            let pause_us = self.rng.between(1, 100_000);
            self.cluster.clock.sleep(pause_us).await;
            if let Some(store) = self.cluster.pick(&mut self.rng) {
                self.follow(&*store).await;
            }
        }
    }

    fn record(&self, item: WatchItem) {
        self.cluster.with_history(|history| history.watches[self.index].items.push(item));
    }

    async fn follow(&mut self, store: &dyn Store) {
        let after = match self.after {
            Some(after) => after,
            None => {
                let known = self.cluster.with_history(|history| history.known_revision);
                known.saturating_sub(self.rewind).max(1)
            }
        };
        let clock = self.cluster.clock.clone();
        let end_us = clock.now_us() + self.rng.between(1_000, 1_500_000);
        let mut cursor = match store.watch(&self.prefix, after) {
            Ok(cursor) => cursor,
            Err(error) => return self.refused(after, &error),
        };
        self.record(WatchItem::Resumed(after));
        self.after = Some(after);
        loop {
            let max = usize::try_from(self.rng.between(1, 6)).unwrap_or(1);
            let batch = tokio::select! {
                biased;
                batch = cursor.next(max) => batch,
                () = clock.sleep_until(end_us) => return,
            };
            match batch {
                Ok(batch) => {
                    for event in batch.events {
                        self.after = self.after.max(Some(event.revision));
                        self.record(WatchItem::Event(event));
                    }
                    self.after = self.after.max(Some(batch.progress));
                    self.record(WatchItem::Progress(batch.progress));
                    if !batch.is_within_transaction {
                        self.cluster
                            .with_history(|history| history.cache_versions.insert(batch.progress));
                    }
                }
                Err(error) => return self.refused(self.after.unwrap_or(after), &error),
            }
            if self.rng.permille(100) {
                // A slow reader.
                let slow_us = self.rng.between(1, 400_000);
                clock.sleep(slow_us).await;
            }
        }
    }

    fn refused(&mut self, after: u64, error: &WatchError) {
        if let WatchError::Compacted { floor, .. } = error {
            self.record(WatchItem::Compacted(after, *floor));
            self.after = None;
            self.rewind = self.rng.below(30);
        }
    }
}
