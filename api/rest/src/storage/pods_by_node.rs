//! The pods of each node, so that a node's list, a drain or `kubectl describe node` does not read all pods of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_json::Text;
use api_kinds::Kind;
use api_kinds::pod::POD;
use bytes::Bytes;
use raft_state::{Entry, Snapshot};
use serde::Deserialize;

use super::lazy_index::{Index, LazyIndex};
use super::selection_predicate::{IndexedField, SelectionPredicate};

/// The node and the key of each bound pod.
#[derive(Default)]
pub(crate) struct PodsByNode(BTreeSet<(Text, Bytes)>);

#[derive(Deserialize)]
struct BoundPod {
    spec: Spec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    node_name: Text,
}

impl Index for PodsByNode {
    const PREFIXES: &'static [&'static str] = &["/registry/core/pods/"];

    fn apply(&mut self, _: &str, old: Option<&Entry>, new: Option<&Entry>) {
        let row = |entry: &Entry| {
            let pod: BoundPod = api_json::from_slice(&entry.value).ok()?;
            Some((pod.spec.node_name, entry.key.clone()))
        };
        if let Some(gone) = old.and_then(row) {
            self.0.remove(&gone);
        }
        self.0.extend(new.and_then(row));
    }
}

impl LazyIndex<PodsByNode> {
    /// As [`Snapshot::range`], but it may leave out pods of other nodes than the filter names.
    pub(crate) fn candidates<'s>(
        &self,
        snapshot: &'s Snapshot,
        (kind, filter): (&Kind, &SelectionPredicate),
        prefix: &'s [u8],
        after: Option<&'s [u8]>,
    ) -> Box<dyn Iterator<Item = &'s Arc<Entry>> + Send + 's> {
        if kind.is(&POD)
            && let Some((IndexedField::Selectable(_), node)) = filter.indexed(kind)
            && let Some(index) = self.read_exact(snapshot)
        {
            let rows = index.0.range((Text::new(node), Bytes::new())..).take_while(|(on, _)| on == node);
            let keys = rows.map(|(_, key)| &key[..]).filter(|key| key.starts_with(prefix) && Some(*key) > after);
            return Box::new(keys.filter_map(|key| snapshot.get(key)).collect::<Vec<_>>().into_iter());
        }
        snapshot.range(prefix, after)
    }
}
