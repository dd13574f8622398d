//! Garbage collection: an object is collected when all its owners are gone, and only then.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::checkers::checker::{Checker, CommittedEntry, CommittedLog};
use crate::common::client_history::ClientHistory;
use crate::kube::objects::{self, CONFIG_MAPS, Meta};
use crate::workloads::deployments::{FREE, OWNED};

/// The ConfigMaps that exist.
#[derive(Default)]
pub struct Garbage {
    objects: BTreeMap<Bytes, Meta>,
}

impl Garbage {
    /// Whether an owner of the object exists.
    fn is_owned(&self, meta: &Meta) -> bool {
        let uids: BTreeSet<&str> = self.objects.values().map(|other| other.uid.as_str()).collect();
        meta.owner_references.iter().any(|owner| uids.contains(owner.uid.as_str()))
    }
}

impl Checker for Garbage {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            // The ConfigMaps of the workload `undo` have owners of other kinds too.
            let is_of_undo = event
                .entry
                .key
                .strip_prefix(CONFIG_MAPS)
                .is_some_and(|rest| rest.starts_with(b"undo-"));
            let Some(object) = objects::object(event, CONFIG_MAPS).filter(|_| !is_of_undo) else {
                continue;
            };
            let (meta, revision) = (object.metadata, event.revision);
            if !event.deleted {
                self.objects.insert(event.entry.key_bytes(), meta);
                continue;
            }
            self.objects.remove(&event.entry.key[..]);
            if meta.name.starts_with(OWNED) && self.is_owned(&meta) {
                violations.push(format!(
                    "{} was collected at revision {revision}, and an owner of it exists",
                    meta.name
                ));
            } else if meta.name.starts_with(FREE) {
                violations.push(format!(
                    "{} was collected at revision {revision}, and nobody owned it",
                    meta.name
                ));
            }
        }
    }

    fn end(&mut self, _log: &CommittedLog, _history: &ClientHistory, violations: &mut Vec<String>) {
        for meta in self.objects.values().filter(|meta| !meta.owner_references.is_empty()) {
            if !self.is_owned(meta) {
                violations.push(format!("{} has no owner left, and was not collected", meta.name));
            }
        }
    }
}
