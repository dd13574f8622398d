//! A map of maps, none of which is empty.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use api_cache::SmallMap;

/// Values by key, in groups.
pub(super) struct Groups<G, K, V>(BTreeMap<G, SmallMap<K, V>>);

impl<G, K, V> Default for Groups<G, K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<G: Ord, K: Ord, V> Groups<G, K, V> {
    pub(super) fn get<Q: Ord + ?Sized>(&self, group: &Q) -> impl Iterator<Item = (&K, &V)>
    where
        G: Borrow<Q>,
    {
        self.0.get(group).into_iter().flat_map(SmallMap::iter)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&G, &SmallMap<K, V>)> {
        self.0.iter()
    }

    pub(super) fn insert(&mut self, group: G, key: K, value: V) {
        self.0.entry(group).or_default().insert(key, value);
    }

    pub(super) fn remove(&mut self, group: &G, key: &K) {
        if self.0.get_mut(group).is_some_and(|members| members.remove(key) && members.is_empty()) {
            self.0.remove(group);
        }
    }
}
