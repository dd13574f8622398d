//! Evaluates the compares and ranges of a transaction on a snapshot.

use std::sync::Arc;

use super::{Bounds, Compare, Operand, RangeRead, RangeResult, Relation, Sort, SortBy};
use crate::entry::Entry;
use crate::keys::KeyRange;
use crate::snapshot::Snapshot;

impl Compare {
    /// Whether the condition holds.
    pub fn holds(&self, state: &Snapshot) -> bool {
        let mut entries = state.between(&self.keys).peekable();
        if entries.peek().is_none() {
            return self.holds_of(None);
        }
        entries.all(|entry| self.holds_of(Some(entry)))
    }

    fn holds_of(&self, entry: Option<&Arc<Entry>>) -> bool {
        let number = |value: Option<u64>| value.and_then(|v| i64::try_from(v).ok()).unwrap_or(0);
        let ordering = match &self.operand {
            Operand::Value(wanted) => match entry {
                Some(entry) => entry.value()[..].cmp(wanted),
                None => return false,
            },
            Operand::Version(wanted) => number(entry.map(|e| e.version)).cmp(wanted),
            Operand::CreateRevision(wanted) => number(entry.map(|e| e.create_revision)).cmp(wanted),
            Operand::ModRevision(wanted) => number(entry.map(|e| e.mod_revision)).cmp(wanted),
            Operand::Lease(wanted) => entry.map_or(0, |e| e.lease).cmp(wanted),
        };
        match self.relation {
            Relation::Equal => ordering.is_eq(),
            Relation::NotEqual => ordering.is_ne(),
            Relation::Less => ordering.is_lt(),
            Relation::Greater => ordering.is_gt(),
        }
    }
}

impl RangeRead {
    /// A read of the latest revision with default options.
    pub fn of(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: None,
            limit: 0,
            sort: Sort::default(),
            count_only: false,
            bounds: Bounds::default(),
        }
    }

    /// Reads a snapshot. The caller provides one of the requested revision.
    pub fn read(&self, state: &Snapshot) -> RangeResult {
        let mut found = RangeResult::default();
        if self.keys.is_single() && !self.count_only {
            let entry = state.get(&self.keys.start);
            found.count = u64::from(entry.is_some());
            found.entries.extend(entry.filter(|entry| self.bounds.admits(entry)).cloned());
            return found;
        }

        let sorted = self.sort != Sort::default();
        let limit = if self.limit == 0 {
            usize::MAX
        } else {
            usize::try_from(self.limit).unwrap_or(usize::MAX)
        };
        found.count = state.count_between(&self.keys) as u64;
        if self.count_only {
            return found;
        }
        for entry in state.between(&self.keys).filter(|entry| self.bounds.admits(entry)) {
            if !sorted && found.entries.len() == limit {
                found.more = true;
                break;
            }
            found.entries.push(entry.clone());
        }

        if sorted {
            self.sort.order(&mut found.entries);
            found.more = found.entries.len() > limit;
            found.entries.truncate(limit);
        }
        found.entries.shrink_to_fit();
        found
    }
}

impl Sort {
    /// Sorts entries. The sort is stable.
    pub fn order(&self, entries: &mut [Arc<Entry>]) {
        entries.sort_by(|a, b| {
            let ascending = match self.by {
                SortBy::Key => a.key.cmp(&b.key),
                SortBy::Version => a.version.cmp(&b.version),
                SortBy::CreateRevision => a.create_revision.cmp(&b.create_revision),
                SortBy::ModRevision => a.mod_revision.cmp(&b.mod_revision),
                SortBy::Value => a.value().cmp(&b.value()),
            };
            if self.is_descending { ascending.reverse() } else { ascending }
        });
    }
}
