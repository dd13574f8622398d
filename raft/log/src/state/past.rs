//! Reads of the past: old versions, and the history of objects. One that meets damage or a
//! [loss](crate::Loss) fails alone.

use raft_state::history::{History, KeyPage, StoredChange, StoredVersion, read_changes, walk_back};
use raft_state::object_history::{HistoryTable, Rows, Unreadable};
use raft_state::store::BoxFuture;
use raft_state::{Revision, RevisionKey};
use rocksdb::DB;

use super::StateStore;
use crate::Error;
use crate::page_reader::{VersionLookup, read_keys, read_version};

fn lost() -> Unreadable {
    Unreadable("this master has lost it to damage of its disk; another may have it".to_owned())
}

impl HistoryTable for StateStore {
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows)) {
        let db = self.db();
        if db.loss().history.is_some() {
            return read(&mut lost());
        }
        let mut rows = db.expiry.rows(&db);
        read(&mut rows);
        // The reader has already received the error.
        let _ = self.report_damage(rows.failure.map_or(Ok(()), Err));
    }
}

impl History for StateStore {
    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        let after = first.revision.saturating_sub(1);
        Box::pin(self.read_versions(after, move |db| read_keys(db, first, max)))
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        let after = wanted.first().map_or(0, |first| first.revision.saturating_sub(1));
        Box::pin(self.read_versions(after, move |db| {
            let mut lookup = VersionLookup::new(db, wanted.len());
            read_changes(&wanted, with_previous, |at| lookup.get(at), |at| read_version(db, at))
        }))
    }

    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        Box::pin(self.read_versions(revision, move |db| {
            let mut lookup = VersionLookup::new(db, later.len());
            walk_back(&later, revision, bytes_max, |at| lookup.get(at))
        }))
    }
}

impl StateStore {
    /// Reads, on a blocking thread, the versions at `revision` or the changes after it.
    async fn read_versions<T: Send + 'static>(
        &self,
        revision: Revision,
        read: impl FnOnce(&DB) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Unreadable> {
        let db = self.db();
        if db.loss().versions.is_some_and(|floor| revision < floor) {
            return Err(lost());
        }
        let result = tokio::task::spawn_blocking(move || read(&db)).await;
        let result = result.map_err(|error| Unreadable(error.to_string()))?;
        self.report_damage(result).map_err(|error| Unreadable(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use tests_solo::TestKeyring;

    use super::*;
    use crate::codec;
    use crate::state::unlogged;
    use crate::state_format::{VERSIONS, family, version_key};

    #[tokio::test]
    async fn damaged_history_is_reported_and_not_skipped() {
        let directory = tempfile::tempdir().unwrap();
        let (store, ..) = StateStore::open(directory.path(), Arc::new(TestKeyring)).unwrap();
        let db = store.db();
        let at = RevisionKey { revision: 7, sub: 0 };
        db.put_cf_opt(
            family(&db, VERSIONS),
            version_key(at),
            codec::add_checksum(8, b"of another revision"),
            &unlogged(),
        )
        .unwrap();
        let is_reported = Arc::new(AtomicBool::new(false));
        let flag = is_reported.clone();
        store
            .on_unreadable(Box::new(move |error| flag.store(error.is_damage(), Ordering::Release)));
        assert!(store.keys(RevisionKey::after(1), 10).await.is_err());
        assert!(is_reported.load(Ordering::Acquire));
    }
}
