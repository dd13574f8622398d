//! The informer: keeps the controllers' view and the scheduler's cache current on a follower.
//!
//! So an epoch can start at once after an election, however many objects there are. Nobody waits for that work until then, so a
//! burst of changes is read when a processor is idle.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_state::store::{Cursor, EventBatch, Store};
use raft_state::{Event, Revision};
use server_controllers::View;
use server_scheduler::Scheduler;

use super::{Options, Runtime};

/// The most events fetched at once.
const EVENTS_MAX: usize = 4096;
/// The interval at which events are fetched: a follower does not need to wake for each.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// So many changed objects are not applied even when a processor is idle. Many objects change again and again, and only the last
/// event of each is parsed. Applying this many takes some ten milliseconds at the start of an epoch.
const PENDING_KEPT: usize = 2048;
/// Beyond so many, the oldest are applied on a busy machine too. An epoch would start more than a tenth of a second later.
const PENDING_MAX: usize = 16_384;
/// So many are applied at a time: more would hold up this master's clients.
const STEP: usize = 512;

/// The view and the scheduler, some moments behind the state.
pub(super) struct Informer {
    pub(super) caches: Caches,
    /// The watch; `None` after it ended.
    pub(super) cursor: Option<Box<dyn Cursor>>,
}

/// What an [`Informer`] has fetched.
pub(super) struct Caches {
    pub(super) view: View,
    pub(super) scheduler: Scheduler,
    /// The last event of each key that is not applied yet.
    pending: BTreeMap<Bytes, Event>,
    /// The revision up to which events are applied or pending.
    progress: Revision,
}

impl Informer {
    /// An informer on the current snapshot.
    pub(super) fn new(options: &Options) -> Self {
        let snapshot = options.store.snapshot();
        let caches = Caches {
            view: View::new(&snapshot, options.ca_pem.clone()),
            scheduler: Scheduler::new(&snapshot, options.scheduler.config.clone(), options.boot_id),
            pending: BTreeMap::new(),
            progress: snapshot.revision(),
        };
        Self { caches, cursor: options.store.watch(b"/registry/", snapshot.revision()).ok() }
    }

    /// Follows the events until the future is dropped, which is safe at any time: every fetched event is applied or pending.
    pub(super) async fn run(&mut self, options: &Options) {
        loop {
            match self.fetch(&options.store, &*options.runtime).await {
                // There are more events; after a restart it can be many.
                Some(EVENTS_MAX..) => {}
                Some(_) => options.runtime.sleep(POLL_INTERVAL).await,
                None => {
                    // The history is compacted, or a Raft snapshot was installed: start again from a snapshot.
                    options.runtime.sleep(POLL_INTERVAL).await;
                    *self = Self::new(options);
                }
            }
        }
    }

    /// Applies all events up to a revision. Returns false when the watch has ended.
    pub(super) async fn catch_up(&mut self, options: &Options, revision: Revision) -> bool {
        while self.caches.progress < revision {
            if self.fetch(&options.store, &*options.runtime).await.is_none() {
                return false;
            }
        }
        self.caches.apply_pending(&options.store, 0);
        true
    }

    /// Fetches the next events, and returns their number; `None` when the watch has ended.
    async fn fetch(&mut self, store: &Arc<dyn Store>, runtime: &dyn Runtime) -> Option<usize> {
        let fetched = tokio::select! {
            biased;
            fetched = self.cursor.as_mut()?.next(EVENTS_MAX) => fetched,
            never = self.caches.await_idle_processor(store, runtime) => match never {},
        };
        let Ok(batch) = fetched else {
            self.cursor = None;
            return None;
        };
        let count = batch.events.len();
        self.caches.add(batch);
        self.caches.apply_due(store, runtime);
        Some(count)
    }
}

impl Caches {
    fn add(&mut self, batch: EventBatch) {
        for event in batch.events {
            if View::defines_kind(&event) {
                self.view.update(&event);
                continue;
            }
            // Nothing here reads the version before, which would stay in memory.
            let before = self.pending.insert(event.entry.key_bytes(), Event { previous: None, ..event });
            // After a deletion the key belongs to another object: the deletion must be applied too.
            if let Some(gone) = before.filter(|before| before.deleted) {
                self.apply(&gone);
            }
        }
        self.progress = self.progress.max(batch.progress);
    }

    /// Applies what a busy machine has left, while no event comes.
    async fn await_idle_processor(&mut self, store: &Arc<dyn Store>, runtime: &dyn Runtime) -> Infallible {
        while self.has_spare_step() {
            runtime.sleep(POLL_INTERVAL).await;
            self.apply_due(store, runtime);
        }
        std::future::pending().await
    }

    fn has_spare_step(&self) -> bool {
        self.pending.len() > PENDING_KEPT + STEP
    }

    fn apply_due(&mut self, store: &Arc<dyn Store>, runtime: &dyn Runtime) {
        if self.pending.len() > PENDING_MAX {
            self.apply_pending(store, PENDING_MAX - STEP);
        }
        while self.has_spare_step() && runtime.has_idle_processor() {
            self.apply_pending(store, self.pending.len() - STEP);
        }
    }

    /// Applies the pending events, but for the latest `kept` at most. The view is whole only when none is kept.
    fn apply_pending(&mut self, store: &Arc<dyn Store>, kept: usize) {
        for event in take_oldest(&mut self.pending, kept) {
            self.apply(&event);
        }
        self.view.advance(self.progress, store.snapshot());
    }

    fn apply(&mut self, event: &Event) {
        self.view.update(event);
        self.scheduler.on_event(event);
    }
}

/// Takes all but the latest `kept` events at most, in the order of their keys.
fn take_oldest(pending: &mut BTreeMap<Bytes, Event>, kept: usize) -> Vec<Event> {
    let mut revisions: Vec<Revision> = pending.values().map(|event| event.revision).collect();
    let Some(last) = revisions.len().checked_sub(kept + 1) else { return Vec::new() };
    let through = *revisions.select_nth_unstable(last).1;
    pending.extract_if(.., |_, event| event.revision <= through).map(|(_, event)| event).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Instant;

    use raft_state::store::BoxFuture;
    use raft_state::{Action, Command, Expect, ObjectCommand, Payload};

    use super::*;

    #[derive(Default)]
    struct Machine {
        is_idle: AtomicBool,
    }

    impl Runtime for Machine {
        fn spawn(&self, future: BoxFuture<'static, ()>) {
            tokio::spawn(future);
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            Box::pin(tokio::time::sleep(duration))
        }

        fn now_us(&self) -> i64 {
            0
        }

        fn now(&self) -> Instant {
            tokio::time::Instant::now().into_std()
        }

        fn has_idle_processor(&self) -> bool {
            self.is_idle.load(Ordering::Relaxed)
        }
    }

    fn create_pod(number: usize) -> Command {
        let json = format!(r#"{{"metadata":{{"name":"p{number}","namespace":"n"}}}}"#).into();
        let (key, action) =
            (format!("/registry/core/pods/n/p{number}"), Action::Put(Payload::Object { json, splice_at: 13 }));
        Command::Object(ObjectCommand { key: key.into(), epoch: None, expect: Expect::Absent, action })
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_waits_for_an_idle_processor_up_to_a_limit() {
        let (store, machine): (Arc<dyn Store>, _) = (tests_solo::Solo::new(), Machine::default());
        let snapshot = store.snapshot();
        let caches = Caches {
            view: View::new(&snapshot, String::new()),
            scheduler: Scheduler::new(&snapshot, crate::SchedulerOptions::default().config, 1),
            pending: BTreeMap::new(),
            progress: snapshot.revision(),
        };
        let mut informer = Informer { caches, cursor: store.watch(b"/registry/", snapshot.revision()).ok() };
        let mut created = 0;
        for (what, more, is_idle, pending) in [
            ("a few changes", PENDING_KEPT, true, PENDING_KEPT),
            ("a burst", PENDING_MAX - PENDING_KEPT, false, PENDING_MAX),
            ("beyond the limit", 1, false, PENDING_MAX - STEP),
            ("an idle processor, and no event", 0, true, PENDING_KEPT + STEP),
        ] {
            machine.is_idle.store(is_idle, Ordering::Relaxed);
            for number in created..created + more {
                store.propose(vec![create_pod(number)], machine.now()).await.unwrap();
            }
            created += more;
            while let Ok(fetched) = tokio::time::timeout(2 * POLL_INTERVAL, informer.fetch(&store, &machine)).await {
                assert!(fetched.is_some(), "{what}");
            }
            let applied = informer.caches.view.pods.in_namespace("n").count();
            assert_eq!((informer.caches.pending.len(), applied), (pending, created - pending), "{what}");
        }
    }

    #[test]
    fn the_oldest_events_are_taken_and_a_revision_is_not_split() {
        for (kept, expected) in [(0, "abcd"), (1, "bcd"), (2, "bcd"), (3, "c"), (4, ""), (5, "")] {
            let events =
                [("a", 9), ("b", 7), ("c", 2), ("d", 7)].map(|(key, at)| tests_solo::event(key, "", at, false));
            let mut pending = BTreeMap::from(events.map(|event| (event.entry.key_bytes(), event)));
            let taken: Vec<u8> = take_oldest(&mut pending, kept).iter().map(|event| event.entry.key[0]).collect();
            assert_eq!((&*taken, pending.len()), (expected.as_bytes(), 4 - expected.len()), "{kept} kept");
        }
    }
}
