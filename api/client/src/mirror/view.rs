//! Views: the content of a mirror at one revision, and the differences between two.

use std::borrow::Borrow;

use imbl::ordmap::DiffItem;

/// Views share the nodes that are equal, so a copy is free, and a comparison skips those.
pub(super) type Items<K, V> = imbl::OrdMap<K, V>;

/// The content of a [`crate::Mirror`] at one revision, which never lies within a transaction. It
/// does not change, and is cheap to clone and to keep.
#[derive(Clone, Debug)]
pub struct View<K: Ord, V> {
    pub(super) items: Items<K, V>,
    pub(super) revision: u64,
}

/// The difference of one key or object between two views.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<K, V> {
    /// The key in the views.
    pub key: K,
    /// `None` if it was added.
    pub old: Option<V>,
    /// `None` if it was removed.
    pub new: Option<V>,
}

impl<K: Ord, V> View<K, V> {
    pub(super) fn empty() -> Self {
        Self { items: Items::new(), revision: 0 }
    }

    /// The store's revision at which it had exactly this content.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// An entry by its key, or an object by `NAMESPACE/NAME`; by `NAME` if it has no namespace.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.items.get(key)
    }

    /// The content, in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.items.iter()
    }

    /// The number of entries or objects.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether there are no entries or objects.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> View<K, V> {
    pub(super) fn changes_since(&self, older: &Self) -> Vec<Change<K, V>> {
        let change = |key: &K, old: Option<&V>, new: Option<&V>| Change {
            key: key.clone(),
            old: old.cloned(),
            new: new.cloned(),
        };
        let differences = older.items.diff(&self.items).map(|difference| match difference {
            DiffItem::Add(key, new) => change(key, None, Some(new)),
            DiffItem::Update { old: (key, old), new: (_, new) } => {
                change(key, Some(old), Some(new))
            }
            DiffItem::Remove(key, old) => change(key, Some(old), None),
        });
        differences.collect()
    }
}
