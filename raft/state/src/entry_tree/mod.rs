//! A persistent B+ tree of entries, ordered by their keys.
//!
//! A clone is O(1), and a change copies the nodes on its path that a clone still holds. Entries
//! have their keys, so a leaf is only pointers to them: that takes a quarter of the memory of a
//! general map, and a copy touches half as many reference counts.

mod diff;

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;
use std::{fmt, mem, slice};

use self::diff::Diff;
use crate::entry::Entry;

/// Wider nodes take longer to copy, and narrower ones take more memory.
const WIDTH_MAX: usize = 32;

/// Well below half of the maximum, so that a key that comes and goes does not split and merge a
/// node each time.
const WIDTH_MIN: usize = 8;

/// The live entries of some keys.
#[derive(Clone, Default)]
pub(crate) struct EntryTree {
    /// `None` when there is no entry.
    root: Option<Arc<Node>>,
}

/// All leaves are equally deep, and none is empty.
#[derive(Clone)]
enum Node {
    Leaf(Vec<Arc<Entry>>),
    Branch(Branch),
}

#[derive(Clone)]
struct Branch {
    /// The keys of child `n` are below separator `n`, and those of later children are not. Copies
    /// of the branch share them.
    separators: Arc<[Arc<[u8]>]>,
    children: Vec<Arc<Node>>,
    /// The number of entries below it, so that a range is counted without visiting them.
    len: usize,
}

/// The keys between a new entry and the next one, or the end of its leaf.
pub(crate) struct Gap<'a> {
    above: &'a [u8],
    below: Option<&'a [u8]>,
}

impl Gap<'_> {
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        key > self.above && self.below.is_none_or(|below| key < below)
    }
}

/// Gives a further entry to insert, whose key must lie in the gap.
type Following<'a> = dyn FnMut(Gap<'_>) -> Option<Arc<Entry>> + 'a;

impl EntryTree {
    pub(crate) fn len(&self) -> usize {
        self.root.as_deref().map_or(0, Node::len)
    }

    /// The number of entries from `start` up to `end`, exclusive. It visits two paths of the tree.
    pub(crate) fn count(&self, start: &[u8], end: Option<&[u8]>) -> usize {
        let Some(root) = &self.root else { return 0 };
        let below_end = end.map_or(root.len(), |end| root.count_below(end));
        below_end.saturating_sub(root.count_below(start))
    }

    /// Whether both are clones without a change since, or empty.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.root.as_ref().map(Arc::as_ptr) == other.root.as_ref().map(Arc::as_ptr)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Arc<Entry>> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(branch) => node = &branch.children[branch.child_for(key)],
                Node::Leaf(entries) => return search(entries, key).ok().map(|at| &entries[at]),
            }
        }
    }

    /// Inserts an entry, and returns the entry that had the same key. While its leaf has room, the
    /// entries from `following` go in behind it, so that ascending keys need no search of their
    /// own.
    pub(crate) fn insert(
        &mut self,
        entry: Arc<Entry>,
        following: &mut Following<'_>,
    ) -> Option<Arc<Entry>> {
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new())));
        let replaced = Arc::make_mut(root).insert(entry, None, following);

        if root.width() > WIDTH_MAX {
            let len = root.len();
            let (separator, right) = Arc::make_mut(root).split();
            let children = vec![root.clone(), Arc::new(right)];
            *root =
                Arc::new(Node::Branch(Branch { separators: [separator].into(), children, len }));
        }
        replaced
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Arc<Entry>> {
        let root = Arc::make_mut(self.root.as_mut()?);
        let removed = root.remove(key)?;
        match root {
            Node::Branch(branch) if branch.children.len() == 1 => self.root = branch.children.pop(),
            Node::Leaf(entries) if entries.is_empty() => self.root = None,
            _ => {}
        }
        Some(removed)
    }

    /// The entries between two bounds, in key order. Passing over them reads no entry.
    pub(crate) fn range(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Range<'_> {
        let mut range = self.seek(start);
        let first = range.peek().map(|entry| &entry.key[..]);
        let after = match end {
            Bound::Unbounded => return range,
            Bound::Included(end) if first <= Some(end) => Bound::Excluded(end),
            Bound::Excluded(end) if first < Some(end) => Bound::Included(end),
            _ => return Range::default(),
        };
        range.end = self.seek(after).peek();
        range
    }

    fn seek(&self, start: Bound<&[u8]>) -> Range<'_> {
        let mut range = Range::default();
        let (key, is_excluded) = match start {
            Bound::Unbounded => (&[][..], false),
            Bound::Included(key) => (key, false),
            Bound::Excluded(key) => (key, true),
        };

        let mut next = self.root.as_ref();
        while let Some(node) = next.take() {
            match &**node {
                Node::Branch(branch) => {
                    let mut children = branch.children[branch.child_for(key)..].iter();
                    next = children.next();
                    range.branches.push(children);
                }
                Node::Leaf(entries) => {
                    let at = search(entries, key)
                        .map_or_else(|at| at, |at| at + usize::from(is_excluded));
                    range.entries = entries[at..].iter();
                }
            }
        }
        range
    }

    /// The entry before and after, of every key that differs, in key order. Nodes that both share
    /// are not entered.
    pub(crate) fn changes_since<'a>(&'a self, old: &'a Self) -> Diff<'a> {
        Diff::new(old.root.as_ref(), self.root.as_ref())
    }
}

impl fmt::Debug for EntryTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.seek(Bound::Unbounded)).finish()
    }
}

/// As [`slice::binary_search_by`], but with branches: the processor then fetches the next key while
/// it compares one.
fn search_by<T>(items: &[T], key: &[u8], key_of: impl Fn(&T) -> &[u8]) -> Result<usize, usize> {
    let mut low = 0;
    let mut high = items.len();
    while low < high {
        let middle = low + (high - low) / 2;
        match key_of(&items[middle]).cmp(key) {
            Ordering::Less => low = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => high = middle,
        }
    }
    Err(low)
}

fn search(entries: &[Arc<Entry>], key: &[u8]) -> Result<usize, usize> {
    search_by(entries, key, |entry| &entry.key)
}

fn total_len(nodes: &[Arc<Node>]) -> usize {
    nodes.iter().map(|node| node.len()).sum()
}

impl Node {
    fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(branch) => branch.children.len(),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(branch) => branch.len,
        }
    }

    fn count_below(&self, key: &[u8]) -> usize {
        match self {
            Self::Leaf(entries) => search(entries, key).unwrap_or_else(|at| at),
            Self::Branch(branch) => {
                let at = branch.child_for(key);
                total_len(&branch.children[..at]) + branch.children[at].count_below(key)
            }
        }
    }

    /// May leave this node too wide. Its keys are below `end`.
    fn insert(
        &mut self,
        entry: Arc<Entry>,
        end: Option<&[u8]>,
        following: &mut Following<'_>,
    ) -> Option<Arc<Entry>> {
        match self {
            Self::Leaf(entries) => match search(entries, &entry.key) {
                Ok(at) => Some(mem::replace(&mut entries[at], entry)),
                Err(mut at) => {
                    let mut next = Some(entry);
                    while let Some(entry) = next {
                        if entries.len() == entries.capacity() {
                            // Doubling would leave half of the memory of leaves unused.
                            entries.reserve_exact(WIDTH_MIN / 2);
                        }
                        entries.insert(at, entry);
                        let gap = Gap {
                            above: &entries[at].key,
                            below: entries.get(at + 1).map(|next| &*next.key).or(end),
                        };
                        next = if entries.len() <= WIDTH_MAX { following(gap) } else { None };
                        at += 1;
                    }
                    None
                }
            },
            Self::Branch(branch) => {
                let at = branch.child_for(&entry.key);
                let end = branch.separators.get(at).map(|separator| &**separator).or(end);
                let child = Arc::make_mut(&mut branch.children[at]);
                let len_before = child.len();
                let replaced = child.insert(entry, end, following);
                branch.len += child.len() - len_before;
                branch.split_if_wide(at);
                replaced
            }
        }
    }

    /// May leave this node too narrow.
    fn remove(&mut self, key: &[u8]) -> Option<Arc<Entry>> {
        match self {
            Self::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at)),
            Self::Branch(branch) => {
                let at = branch.child_for(key);
                let removed = Arc::make_mut(&mut branch.children[at]).remove(key);
                branch.len -= usize::from(removed.is_some());
                branch.merge_if_narrow(at);
                removed
            }
        }
    }

    /// Returns the upper half, with the separator before it.
    fn split(&mut self) -> (Arc<[u8]>, Self) {
        let half = self.width() / 2;
        match self {
            Self::Leaf(entries) => {
                let upper = entries.split_off(half);
                entries.shrink_to_fit();
                (upper[0].key.clone(), Self::Leaf(upper))
            }
            Self::Branch(Branch { separators, children, len }) => {
                let upper = Branch {
                    separators: separators[half..].into(),
                    len: total_len(&children[half..]),
                    children: children.split_off(half),
                };
                *len -= upper.len;
                let separator = separators[half - 1].clone();
                *separators = separators[..half - 1].into();
                (separator, Self::Branch(upper))
            }
        }
    }

    /// The inverse of [`Node::split`].
    fn append(&mut self, separator: Arc<[u8]>, upper: &Self) {
        match (self, upper) {
            (Self::Leaf(entries), Self::Leaf(upper)) => entries.extend_from_slice(upper),
            (Self::Branch(branch), Self::Branch(upper)) => {
                branch.separators =
                    [&branch.separators[..], &[separator], &upper.separators].concat().into();
                branch.children.extend_from_slice(&upper.children);
                branch.len += upper.len;
            }
            _ => unreachable!("all leaves are equally deep"),
        }
    }
}

impl Branch {
    fn child_for(&self, key: &[u8]) -> usize {
        search_by(&self.separators, key, |separator| separator).map_or_else(|at| at, |at| at + 1)
    }

    fn split_if_wide(&mut self, at: usize) {
        if self.children[at].width() > WIDTH_MAX {
            let (separator, upper) = Arc::make_mut(&mut self.children[at]).split();
            let (before, after) = self.separators.split_at(at);
            self.separators =
                before.iter().cloned().chain([separator]).chain(after.iter().cloned()).collect();
            self.children.insert(at + 1, Arc::new(upper));
        }
    }

    fn merge_if_narrow(&mut self, at: usize) {
        if self.children[at].width() < WIDTH_MIN {
            let lower = at.saturating_sub(1);
            let upper = self.children.remove(lower + 1);
            Arc::make_mut(&mut self.children[lower]).append(self.separators[lower].clone(), &upper);
            self.separators = self.separators[..lower]
                .iter()
                .chain(&self.separators[lower + 1..])
                .cloned()
                .collect();
            self.split_if_wide(lower);
        }
    }
}

/// The iterator of [`EntryTree::range`].
#[derive(Default)]
pub(crate) struct Range<'a> {
    /// What is left of each branch on the path from the root.
    branches: Vec<slice::Iter<'a, Arc<Node>>>,
    entries: slice::Iter<'a, Arc<Entry>>,
    /// The first entry after the range.
    end: Option<&'a Arc<Entry>>,
}

impl<'a> Range<'a> {
    fn peek(&mut self) -> Option<&'a Arc<Entry>> {
        while self.entries.len() == 0 {
            match self.branches.last_mut()?.next().map(|node| &**node) {
                Some(Node::Leaf(entries)) => self.entries = entries.iter(),
                Some(Node::Branch(branch)) => self.branches.push(branch.children.iter()),
                None => drop(self.branches.pop()),
            }
        }
        self.entries.as_slice().first()
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = &'a Arc<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.peek()?;
        if self.end.is_some_and(|end| Arc::ptr_eq(end, entry)) {
            return None;
        }
        self.entries.next()
    }
}

#[cfg(test)]
mod tests;
