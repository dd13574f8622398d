//! A metric family whose labels name objects, and whose series are removed when those objects are
//! deleted.

use std::collections::HashSet;
use std::hash::Hash;

use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;

#[derive(Debug)]
pub(super) struct PrunableFamily<L, M> {
    family: Family<L, M>,
    /// A `Family` does not list its series.
    labels: Mutex<HashSet<L>>,
}

impl<L: Clone + Hash + Eq, M: Clone> PrunableFamily<L, M> {
    pub(super) fn new(constructor: fn() -> M) -> Self {
        Self { family: Family::new_with_constructor(constructor), labels: Mutex::default() }
    }

    /// The handle for a registry.
    pub(super) fn family(&self) -> Family<L, M> {
        self.family.clone()
    }

    pub(super) fn get_or_create(&self, labels: &L) -> M {
        if let Some(known) = self.family.get(labels) {
            return M::clone(&known);
        }
        let mut all = self.labels.lock();
        all.insert(labels.clone());
        self.family.get_or_create_owned(labels)
    }

    pub(super) fn retain(&self, exists: impl Fn(&L) -> bool) {
        for labels in self.labels.lock().extract_if(|labels| !exists(labels)) {
            self.family.remove(&labels);
        }
    }
}
