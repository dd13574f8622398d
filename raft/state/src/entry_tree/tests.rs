use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::Payload;

/// Enough for three levels.
const KEYS: u32 = 3000;

fn key(number: u32) -> Vec<u8> {
    format!("{number:04}").into_bytes()
}

fn entry(number: u32, revision: u64) -> Arc<Entry> {
    Arc::new(crate::entry::tests::entry(
        &format!("{number:04}"),
        Payload::Opaque("value".into()),
        revision,
    ))
}

/// Checks the widths, and returns the height.
fn check_shape(node: &Node, width_min: usize) -> usize {
    assert!((width_min..=WIDTH_MAX).contains(&node.width()), "a node of {}", node.width());
    let Node::Branch(branch) = node else { return 0 };
    assert_eq!(branch.separators.len() + 1, branch.children.len());
    assert_eq!(branch.len, total_len(&branch.children));
    let heights: BTreeSet<_> =
        branch.children.iter().map(|child| check_shape(child, WIDTH_MIN)).collect();
    assert_eq!(heights.len(), 1);
    heights.first().unwrap() + 1
}

fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
    let keys = || (0..KEYS).prop_map(key);
    prop_oneof![
        Just(Bound::Unbounded),
        keys().prop_map(Bound::Included),
        keys().prop_map(Bound::Excluded)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn trees_and_their_clones_agree_with_a_map(
        runs in vec((any::<bool>(), 0..KEYS, prop_oneof![1..4_u32, 1..2 * KEYS], prop_oneof![Just(1), 1..KEYS]), 1..8),
        bounds in vec((bound(), bound()), 4),
    ) {
        let (mut tree, mut model) = (EntryTree::default(), BTreeMap::new());
        let mut clones = vec![(tree.clone(), model.clone())];
        for (revision, (is_insert, first, count, step)) in (2..).zip(runs) {
            let mut numbers = (0..count).map(|index| (first + index * step) % KEYS).peekable();
            while let Some(number) = numbers.next() {
                if is_insert {
                    let expected = model.insert(key(number), entry(number, revision));
                    let replaced = tree.insert(entry(number, revision), &mut |gap| {
                        let number = numbers.next_if(|number| gap.contains(&key(*number)))?;
                        assert_eq!(model.insert(key(number), entry(number, revision)), None);
                        Some(entry(number, revision))
                    });
                    prop_assert_eq!(replaced, expected);
                } else {
                    prop_assert_eq!(tree.remove(&key(number)), model.remove(&key(number)));
                }
            }
            clones.push((tree.clone(), model.clone()));
        }
        for (old, old_model) in &clones {
            prop_assert!(old.root.as_ref().is_none_or(|root| check_shape(root, 1) <= 3));
            prop_assert_eq!(old.len(), old_model.len());
            prop_assert!((0..KEYS).map(key).all(|key| old.get(&key) == old_model.get(&key)));
            let near = [Bound::Included(key(1500)), Bound::Excluded(key(1500)), Bound::Excluded(key(1501))];
            let near = near.iter().flat_map(|start| near.iter().map(|end| (start.clone(), end.clone())));
            for bounds in near.chain(bounds.clone()) {
                let range = old.range(bounds.0.as_ref().map(Vec::as_slice), bounds.1.as_ref().map(Vec::as_slice));
                let expected = old_model.iter().filter(|(key, _)| bounds.contains(*key)).map(|(_, entry)| entry);
                prop_assert!(range.eq(expected.clone()), "{bounds:?}");
                match &bounds {
                    (Bound::Included(start), Bound::Excluded(end)) => prop_assert_eq!(old.count(start, Some(end)), expected.count()),
                    (Bound::Included(start), Bound::Unbounded) => prop_assert_eq!(old.count(start, None), expected.count()),
                    _ => {}
                }
            }
            let pairs = (0..KEYS).map(key).map(|key| (old_model.get(&key), model.get(&key)));
            let changes: Vec<_> = pairs.filter(|(before, after)| before != after).collect();
            prop_assert!(old.changes_since(&tree).eq(changes.iter().map(|(before, after)| (*after, *before))));
            prop_assert_eq!(tree.changes_since(old).collect::<Vec<_>>(), changes);
        }
    }
}

#[test]
fn a_tree_grows_and_shrinks_by_levels() {
    let mut tree = EntryTree::default();
    (0..KEYS).for_each(|number| drop(tree.insert(entry(number, 2), &mut |_| None)));
    assert_eq!(check_shape(tree.root.as_ref().unwrap(), 2), 2);
    let full = tree.clone();
    assert!(tree.is_same(&full));
    (1..KEYS).for_each(|number| drop(tree.remove(&key(number))));
    assert_eq!(check_shape(tree.root.as_ref().unwrap(), 1), 0);
    tree.remove(&key(0));
    assert!(tree.is_same(&EntryTree::default()) && !tree.is_same(&full));
    assert_eq!(tree.changes_since(&full).count(), full.len());
}

#[test]
fn a_replaced_entry_is_freed() {
    let mut tree = EntryTree::default();
    let entries: Vec<_> = (0..KEYS).map(|number| entry(number, 2)).collect();
    entries.iter().for_each(|entry| drop(tree.insert(entry.clone(), &mut |_| None)));
    (0..KEYS).for_each(|number| drop(tree.insert(entry(number, 3), &mut |_| None)));
    assert!(entries.iter().all(|entry| Arc::strong_count(entry) == 1));
}
