//! Watches: a watch gets every event of its prefix above the revision at which it began, once,
//! unchanged, in the order of revisions; and it has every event up to the progress that it is told.
//! So it is ordered, unique, reliable, resumable and bookmarked.

use raft_state::{Event, Revision};

use super::checker::{Checker, CommittedLog};
use crate::common::client_history::{ClientHistory, Watch, WatchItem};

/// Compares what watchers received with the log.
#[derive(Default)]
pub struct Watches;

impl Checker for Watches {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        for (number, watch) in history.watches.iter().enumerate() {
            if let Some(text) = check(log, watch) {
                violations.push(format!(
                    "watch {number} of {}: {text}",
                    String::from_utf8_lossy(&watch.prefix)
                ));
            }
        }
    }
}

fn check(log: &CommittedLog, watch: &Watch) -> Option<String> {
    let mut have: Revision = 0;
    let mut expected: Vec<&Event> = Vec::new();
    let mut next = 0;
    for item in &watch.items {
        match item {
            WatchItem::Resumed(after) => {
                have = *after;
                expected = log
                    .events
                    .range(after + 1..)
                    .flat_map(|(_, events)| events)
                    .filter(|event| event.entry.key.starts_with(&watch.prefix))
                    .collect();
                next = 0;
            }
            WatchItem::Event(event) => {
                let Some(wanted) = expected.get(next) else {
                    return Some(format!("revision {} came after the last event", event.revision));
                };
                if let Some(text) = differs(wanted, event) {
                    return Some(format!("{text} (it had {have})"));
                }
                next += 1;
                have = have.max(event.revision);
            }
            WatchItem::Progress(progress) => {
                if *progress < have {
                    return Some(format!("progress {progress} was told after revision {have}"));
                }
                if let Some(missing) =
                    expected.get(next).filter(|event| event.revision <= *progress)
                {
                    return Some(format!(
                        "progress {progress} was told, but revision {} was not",
                        missing.revision
                    ));
                }
                have = *progress;
            }
            WatchItem::Compacted(after, floor) => {
                if after >= floor || *floor > log.floor {
                    let known = log.floor;
                    return Some(format!(
                        "it was told that {after} is below the floor {floor}; the floor is {known}"
                    ));
                }
            }
        }
    }
    None
}

fn differs(wanted: &Event, event: &Event) -> Option<String> {
    if event.revision != wanted.revision || event.entry.key != wanted.entry.key {
        return Some(format!(
            "revision {} came where {} was next",
            event.revision, wanted.revision
        ));
    }
    let previous = |event: &Event| event.previous.as_ref().map(|p| (p.mod_revision, p.bytes()));
    let same = event.deleted == wanted.deleted
        && event.entry.value() == wanted.entry.value()
        && event.entry.version == wanted.entry.version
        && event.entry.create_revision == wanted.entry.create_revision
        && previous(event) == previous(wanted);
    (!same).then(|| format!("revision {} came as {event:?}, it was {wanted:?}", event.revision))
}
