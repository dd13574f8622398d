//! Cursors against a list of all events. A waiting cursor is polled only after it was woken, so a
//! lost wake-up loses events.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_state::store::{BoxFuture, Cursor, EventBatch, Store, WatchError};
use raft_state::txn::{Op, Put};
use raft_state::{Command, Revision, Txn};
use tests_solo::Solo;
use tokio::sync::Mutex;

/// Prefixes and keys: nested, adjacent, and with and without a resource's ring.
const NAMES: [&str; 9] =
    ["", "a", "aa", "aab", "ab", "b", "/registry/g/r/", "/registry/g/r/a/", "/registry/g/r/b/"];

fn puts(keys: &[Bytes]) -> Command {
    let put = |key: &Bytes| {
        Op::Put(Put {
            key: key.clone(),
            value: Some("v".into()),
            lease: Some(0),
            want_previous: false,
        })
    };
    Command::EtcdTxn(Txn { then: keys.iter().map(put).collect(), ..Txn::default() })
}

fn apply(store: &Solo, command: Command) {
    let mut proposal = store.propose(vec![command], Instant::now());
    assert!(proposal.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready());
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Watcher {
    prefix: &'static [u8],
    wants_progress: bool,
    cursor: Arc<Mutex<Box<dyn Cursor>>>,
    call: Option<BoxFuture<'static, Result<EventBatch, WatchError>>>,
    woken: Arc<Woken>,
    start: Revision,
    progress: Revision,
    /// A compaction up to here must not end the watch.
    safe_through: Revision,
    /// The events that it is still owed, oldest first.
    owed: Vec<(Revision, Bytes)>,
}

impl Watcher {
    fn is_asleep(&self) -> bool {
        self.call.is_some() && !self.woken.0.load(Ordering::Relaxed)
    }

    /// Takes one batch, or falls asleep. False when the watch has ended.
    fn step(&mut self, max: usize, latest: Revision) -> bool {
        if self.is_asleep() {
            assert_eq!(self.owed, [], "it sleeps through events");
            return true;
        }
        self.woken.0.store(false, Ordering::Relaxed);
        let cursor = self.cursor.clone();
        let call = self
            .call
            .get_or_insert_with(|| Box::pin(async move { cursor.lock().await.next(max).await }));
        match call.as_mut().poll(&mut Context::from_waker(&self.woken.clone().into())) {
            Poll::Pending => assert!(self.progress >= latest, "it keeps back its progress"),
            Poll::Ready(Ok(batch)) => {
                let events: Vec<_> = batch
                    .events
                    .iter()
                    .map(|event| (event.revision, event.entry.key_bytes()))
                    .collect();
                assert_eq!(events, self.owed.drain(..events.len()).as_slice());
                assert!((self.progress..=latest).contains(&batch.progress));
                assert!(self.owed.first().is_none_or(|(revision, _)| *revision > batch.progress));
                self.progress = batch.progress;
                self.safe_through = self.safe_through.max(batch.progress);
                self.call = None;
            }
            Poll::Ready(Err(error)) => {
                assert!(
                    matches!(error, WatchError::Compacted { floor, .. } if floor > self.safe_through),
                    "{error:?}"
                );
                return false;
            }
        }
        true
    }
}

struct World {
    random: u64,
    store: Arc<Solo>,
    events: Vec<(Revision, Bytes)>,
    watchers: Vec<Watcher>,
}

impl World {
    fn below(&mut self, limit: usize) -> usize {
        self.random = xxhash_rust::xxh3::xxh3_64(&self.random.to_le_bytes());
        self.random as usize % limit
    }

    fn open(&mut self) {
        let prefix = NAMES[self.below(NAMES.len())].as_bytes();
        let snapshot = self.store.snapshot();
        let start = (snapshot.revision() + 2)
            .saturating_sub(self.below(12) as u64)
            .max(snapshot.compacted());
        let mut cursor = self.store.watch(prefix, start).unwrap();
        let wants_progress = self.below(2) == 0;
        if wants_progress {
            cursor.enable_progress();
        }
        self.watchers.push(Watcher {
            prefix,
            wants_progress,
            cursor: Arc::new(Mutex::new(cursor)),
            call: None,
            woken: Arc::default(),
            start,
            progress: start,
            // A cursor ahead of the store subscribes again only when it is polled.
            safe_through: if start > snapshot.revision() { 0 } else { start },
            owed: self
                .events
                .iter()
                .filter(|(at, key)| *at > start && key.starts_with(prefix))
                .cloned()
                .collect(),
        });
    }

    /// Writes keys below one or two names in one revision.
    fn write(&mut self, count: usize, is_snapshot: bool) {
        let names = [(); 2].map(|()| NAMES[1 + self.below(NAMES.len() - 1)]);
        let others = (1..count).map(|number| format!("{}{number}", names[number % 2]).into());
        let keys: Vec<Bytes> = others.chain([names[0].into()]).collect();
        let revision = self.store.snapshot().revision() + 1;
        let asleep: Vec<bool> = self.watchers.iter().map(Watcher::is_asleep).collect();
        if is_snapshot {
            self.store.install(vec![puts(&keys)]);
        } else {
            apply(&self.store, puts(&keys));
        }
        assert_eq!(self.store.snapshot().revision(), revision);

        for (watcher, was_asleep) in self.watchers.iter_mut().zip(asleep) {
            let own: Vec<_> = keys
                .iter()
                .filter(|key| key.starts_with(watcher.prefix))
                .map(|key| (revision, key.clone()))
                .collect();
            if own.is_empty() && !is_snapshot {
                assert_eq!(watcher.is_asleep(), was_asleep, "another key wakes it");
                if was_asleep || watcher.safe_through + 1 == revision {
                    watcher.safe_through = revision;
                }
            } else if revision > watcher.start {
                watcher.owed.extend(own);
            }
        }
        self.events.extend(keys.into_iter().map(|key| (revision, key)));
    }

    fn step(&mut self) {
        if self.watchers.len() < 8 {
            return self.open();
        }
        let latest = self.store.snapshot().revision();
        let chosen = self.below(self.watchers.len());
        let few = 1 + self.below(3);
        match self.below(400) {
            // A revision that is read in parts, and some that push others out of the ring.
            0 => self.write(2100, few == 1),
            1..8 => self.write(260, false),
            8..11 => self.write(few, true),
            11..60 => self.write(few, false),
            60..90 => self.store.drop_old(),
            90..100 => apply(
                &self.store,
                Command::Compact { revision: latest.saturating_sub(few as u64 - 1) },
            ),
            100..110 => drop(self.watchers.swap_remove(chosen)),
            // As for a bookmark.
            110..130 => self.watchers[chosen].call = None,
            130..135 => {
                self.store.watch_cache().report_progress();
                assert!(
                    !self
                        .watchers
                        .iter()
                        .any(|watcher| watcher.wants_progress && watcher.is_asleep())
                );
            }
            _ if self.watchers[chosen].step(few, latest) => {}
            _ => drop(self.watchers.swap_remove(chosen)),
        }
    }
}

#[test]
fn cursors_get_their_events_and_sleep_through_others() {
    for seed in 0..60 {
        let run = move || {
            let mut world = World {
                random: seed,
                store: Solo::new(),
                events: Vec::new(),
                watchers: Vec::new(),
            };
            (0..1000).for_each(|_| world.step());
            world.store.watch_cache().stop("the end".to_owned());
            assert!(!world.watchers.iter().any(Watcher::is_asleep));
        };
        assert!(std::panic::catch_unwind(run).is_ok(), "seed {seed}");
    }
}

#[tokio::test]
async fn no_event_is_lost_while_another_thread_writes() {
    const WRITES: u64 = 20_000;
    let store = Solo::new();
    let names = ["a", "b", "c", "d"];
    let follow = |(name, first): (&str, Revision)| {
        let mut cursor = store.watch(name.as_bytes(), 1).unwrap();
        tokio::spawn(async move {
            let mut next = first;
            while next <= WRITES + 1 {
                for event in cursor.next(3).await.unwrap().events {
                    assert_eq!(event.revision, next);
                    next += names.len() as u64;
                }
            }
        })
    };
    let readers: Vec<_> = names.into_iter().zip(2..).map(follow).collect();
    std::thread::spawn(move || {
        names
            .into_iter()
            .cycle()
            .take(WRITES as usize)
            .for_each(|name| apply(&store, puts(&[name.into()])))
    });
    for reader in readers {
        tokio::time::timeout(Duration::from_secs(120), reader).await.expect("a wake-up").unwrap();
    }
}
