//! The table of the objects' history, in memory.

use std::convert::Infallible;

use imbl::OrdMap;
use raft_state::object_history::{
    COVERAGE_KEY, HistoryDelta, Row, Rows, Unreadable, floor_in, revision_of_row,
};
use raft_state::{RevisionKey, VersionRecord};

/// The rows of a history. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryImage(OrdMap<Vec<u8>, Vec<u8>>);

impl HistoryImage {
    /// Writes what one entry changed. `stored` finds a version that was live before a change.
    pub fn write(&mut self, delta: &HistoryDelta, stored: impl Fn(RevisionKey) -> VersionRecord) {
        let Ok(()) = delta
            .write_rows(|at| Ok::<_, Infallible>(stored(at)), |key, value| self.set(key, value));
    }

    /// Deletes the changes up to the floor.
    ///
    /// # Panics
    /// When a row cannot be decoded.
    pub fn delete_expired(&mut self) {
        let floor = self
            .0
            .get(COVERAGE_KEY)
            .map_or(0, |value| floor_in(value).expect("memory is readable"));
        let expired = self
            .0
            .keys()
            .filter(|key| revision_of_row(key).is_some_and(|revision| revision <= floor));
        for key in expired.cloned().collect::<Vec<_>>() {
            self.0.remove(&key);
        }
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        match value {
            Some(value) => self.0.insert(key.to_vec(), value.to_vec()),
            None => self.0.remove(key),
        };
    }
}

impl Rows for HistoryImage {
    fn seek(&mut self, from: &[u8]) -> Result<Option<Row<'_>>, Unreadable> {
        Ok(self.0.range(from.to_vec()..).next().map(|(key, value)| (&key[..], &value[..])))
    }
}
