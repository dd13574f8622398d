//! The history of objects: an undo log on disk, with the time and the author of each change.
//!
//! A change keeps the version that it replaced. The state at a past revision is therefore the live
//! state, except for the keys that have changed since: for each of those, the first later change
//! has the version. So a creation copies no object, objects that never change need no row, and the
//! oldest changes can be dropped at any time.
//!
//! The rows are no part of the state's hash.

mod chain;
mod clock_steps;
mod namespace_index;
mod reader;
mod recorder;
mod rows;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::clock_steps::ClockStep;
use self::namespace_index::NamespaceIndex;
pub use self::reader::{HistoryReader, PastVersion, Scope};
pub(crate) use self::recorder::Recorder;
pub use self::rows::{
    COVERAGE_KEY, HistoryTable, PROGRESS_KEY, Row, Rows, Unreadable, change_in, change_key,
    floor_in, is_change_key, marks_in, revision_of_row,
};
use crate::Revision;
use crate::snapshot::partition;
use crate::version_record::{RevisionKey, VersionRecord};

/// The key prefix of Namespaces. Each is part of its own history.
const NAMESPACES: &[u8] = b"/registry/core/namespaces/";

/// The key prefixes of Nodes and Secrets. Some of their updates are left out, so a change does not
/// lead to the one before it.
const WITH_HEARTBEATS: [&[u8]; 2] = [b"/registry/core/nodes/", b"/registry/core/secrets/"];

/// One change of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The revision that it took.
    pub revision: Revision,
    /// When it was proposed, milliseconds since 1970.
    pub time_ms: i64,
    /// The size of all earlier changes together: the budget is a difference of two such numbers.
    pub bytes_before: u64,
    /// The object's key.
    pub key: Bytes,
    pub operation: Operation,
    /// The user; empty when that is not known.
    pub user: String,
    /// The user's program; empty when that is not known.
    pub client: String,
    /// The storage key of the version that it replaced.
    pub previous: Option<RevisionKey>,
}

/// How a [`Change`] keeps the version that it replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replaced {
    /// There was no version. In a [`HistoryDelta`] this also stands for an encrypted version, whose
    /// stored form is not in memory.
    Nothing,
    /// As it was stored.
    Whole(VersionRecord),
    /// As its difference from the version that the change wrote.
    Delta(Bytes),
}

/// What a [`Change`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Create,
    Update,
    Delete,
    /// The marker that a purge leaves: before this revision the object counts as absent.
    Purged,
}

/// What the history covers. Only commands change it, so it is the same on all members, except for
/// [`Coverage::has_gap`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// Whether changes are recorded.
    pub is_on: bool,
    /// The oldest revision that can be read. Changes up to it are dropped.
    pub floor: Revision,
    /// The time of the floor; `None` after a gap, until a command brings a time.
    pub floor_time_ms: Option<i64>,
    /// Whether this member's floor may be above the other members' floor. Only stored data
    /// have a gap: 0.6.0 and earlier left one in a cluster that went back below feature level 7.
    pub has_gap: bool,
    /// The key prefixes of the resources that are left out.
    pub excluded: Vec<Bytes>,
    /// Resources that were left out until a revision above the floor.
    pub resumed: Vec<(Bytes, Revision)>,
}

impl Coverage {
    /// The oldest revision at which the resource of a key can be read; `None` when it is left out.
    pub fn floor_of(&self, key: &[u8]) -> Option<Revision> {
        let resource = partition(key);
        if self.excluded.iter().any(|prefix| prefix == resource) {
            return None;
        }
        let resumed = self.resumed.iter().filter(|(prefix, _)| prefix == resource);
        Some(resumed.map(|(_, revision)| *revision).fold(self.floor, Revision::max))
    }
}

/// How far history is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The store's revision. A state that is ahead of it was written by an older build.
    pub revision: Revision,
    /// The time of the latest change.
    pub time_ms: i64,
    /// The size of all changes so far, including the dropped ones.
    pub bytes: u64,
}

/// What a log entry changed of the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryDelta {
    /// New changes, each with the version that it replaced.
    pub changes: Vec<(Change, Replaced)>,
    /// New rows of the index by namespace.
    pub by_namespace: NamespaceIndex,
    /// The revision up to which that index now has all changes.
    pub indexed: Option<Revision>,
    /// Purged keys, each with the revisions of its changes in ascending order.
    pub purged: Vec<(Bytes, Vec<Revision>)>,
    /// New steps back in time.
    pub clock_steps: Vec<ClockStep>,
    /// The coverage, when it has changed.
    pub coverage: Option<Coverage>,
    /// The progress, when it has changed.
    pub progress: Option<Progress>,
}

impl HistoryDelta {
    /// One batch of the changes of a history that is written again, in order, with their index. The
    /// clock may have stepped back between two batches, so `last_timed` carries the revision and
    /// the time of the last change to the next one.
    pub fn restored(
        changes: Vec<(Change, Replaced)>,
        last_timed: &mut Option<(Revision, i64)>,
    ) -> Self {
        let mut by_namespace = NamespaceIndex::default();
        changes.iter().for_each(|(change, _)| by_namespace.add(change));

        let timed = changes.iter().filter(|(change, _)| change.operation != Operation::Purged);
        let timed = last_timed
            .take()
            .into_iter()
            .chain(timed.map(|(change, _)| (change.revision, change.time_ms)));
        let clock_steps = clock_steps::between(timed.clone());
        *last_timed = timed.last();
        Self { changes, by_namespace, clock_steps, ..Self::default() }
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
            && self.purged.is_empty()
            && self.coverage.is_none()
            && self.progress.is_none()
    }

    /// Whether data was removed on request, and must be erased from the files at once.
    pub fn erases(&self) -> bool {
        !self.purged.is_empty() || self.coverage.as_ref().is_some_and(|coverage| !coverage.is_on)
    }
}

/// The namespace whose history has the changes of a key.
pub fn namespace_of(key: &[u8]) -> Option<&[u8]> {
    let (resource, rest) = key.split_at(partition(key).len());
    if resource == NAMESPACES {
        Some(rest)
    } else {
        rest.iter().position(|byte| *byte == b'/').map(|end| &rest[..end])
    }
}

fn has_heartbeats(key: &[u8]) -> bool {
    WITH_HEARTBEATS.iter().any(|prefix| key.starts_with(prefix))
}
