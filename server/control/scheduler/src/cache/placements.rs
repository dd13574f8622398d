//! Where the pods of each class are. Affinity and spreading match a selector once a class, not once a pod.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_json::Text;
use api_kinds::selector::{Operator, Selector};
use api_types::View;

use super::{MultiMap, NodeIndex};
use crate::model::{ClassId, Pod, PodClass, PodKey};

/// The placed pods of a class.
pub struct Placement {
    pub class: Arc<PodClass>,
    pub nodes: BTreeMap<NodeIndex, PodCount>,
}

/// The pods of a class on a node.
#[derive(Clone, Copy, Default)]
pub struct PodCount {
    pub all: i64,
    /// Those that are not being deleted.
    pub staying: i64,
}

/// Indexes of the placed pods.
#[derive(Default)]
pub struct Placements {
    classes: BTreeMap<ClassId, Placement>,
    by_label: MultiMap<(Text, Text), ClassId>,
    by_priority: BTreeSet<(i64, ClassId)>,
    with_pod_terms: BTreeSet<ClassId>,
    /// By `namespace/name` of a PersistentVolumeClaim.
    pub by_claim: MultiMap<String, PodKey>,
    /// By `namespace/name` of a PodGroup.
    pub by_group: MultiMap<String, PodKey>,
}

impl Placements {
    /// Counts a pod in (1) or out (-1).
    pub(super) fn count(&mut self, pod: &Pod, node: NodeIndex, delta: i64) {
        let class = &pod.class;
        pod.volume_claims().for_each(|claim| self.by_claim.set(claim.key, pod.key.clone(), delta > 0));
        if let Some(group) = &class.group {
            self.by_group.set(group.clone(), pod.key.clone(), delta > 0);
        }
        let unplaced = || Placement { class: class.clone(), nodes: BTreeMap::new() };
        let nodes = &mut self.classes.entry(class.id).or_insert_with(unplaced).nodes;
        let is_first = nodes.is_empty();
        let count = nodes.entry(node).or_default();
        count.all += delta;
        count.staying += if pod.is_deleting { 0 } else { delta };
        if count.all == 0 {
            nodes.remove(&node);
        }
        if is_first || nodes.is_empty() {
            self.index(class, is_first);
        }
    }

    fn index(&mut self, class: &PodClass, is_placed: bool) {
        for (key, value) in class.labels.iter() {
            self.by_label.set((key.into(), value.into()), class.id, is_placed);
        }
        if is_placed {
            self.by_priority.insert((class.priority, class.id));
            self.with_pod_terms.extend(class.pod_terms().next().map(|_| class.id));
        } else {
            self.by_priority.remove(&(class.priority, class.id));
            self.with_pod_terms.remove(&class.id);
            self.classes.remove(&class.id);
        }
    }

    /// The classes, of any namespace, whose labels match. The rarest label that the selector demands narrows the search.
    pub fn matching(&self, selector: &Selector) -> impl Iterator<Item = &Placement> {
        let narrowed = selector.0.iter().filter_map(|requirement| {
            let values = match &requirement.operator {
                Operator::Equals(value) => std::slice::from_ref(value),
                Operator::In(values) => values,
                _ => return None,
            };
            let sets = values.iter().map(|value| self.by_label.get(&(Text::new(&requirement.key), Text::new(value))));
            Some(sets.collect::<Vec<_>>())
        });
        let ids: BTreeSet<_> = match narrowed.min_by_key(|sets| sets.iter().map(|set| set.len()).sum::<usize>()) {
            Some(sets) => sets.into_iter().flatten().collect(),
            None => self.classes.keys().collect(),
        };
        ids.into_iter().map(|id| &self.classes[id]).filter(|placed| selector.matches_json(placed.class.labels.json()))
    }

    /// The classes with pod affinity or anti-affinity.
    pub fn with_pod_terms(&self) -> impl Iterator<Item = &Placement> {
        self.with_pod_terms.iter().map(|id| &self.classes[id])
    }

    pub fn has_priority_below(&self, priority: i64) -> bool {
        self.by_priority.first().is_some_and(|(lowest, _)| *lowest < priority)
    }
}
