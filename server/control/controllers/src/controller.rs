//! The interface of a controller: the keys that a change affects, and the reconciliation of a key.

use api_kinds::Kind;

use crate::{Change, Key, Now, Plan, View};

/// A controller: maps a change to keys, and reconciles a key.
pub struct Controller {
    /// The name that its events report, as `replicaset-controller`.
    pub name: &'static str,
    /// The kind of the objects that its keys name. `None` when they are storage keys, or stand for
    /// the whole cluster.
    pub kind: Option<&'static Kind>,
    /// The keys to reconcile after a change. The view includes the change.
    pub wakes: fn(&View, &Change) -> Vec<Key>,
    /// How long the keys that a change affects may wait, in microseconds: changes that are not
    /// urgent then share a reconciliation.
    pub delay_us: fn(&Change) -> Option<i64>,
    /// Plans the requests that bring a key closer to its desired state.
    pub reconcile: fn(&View, &Key, &Now) -> Plan,
    /// Keys of other controllers whose plans must be carried out, and visible in the view, before
    /// this one reconciles a key.
    pub after: fn(&View, &Key) -> Vec<(&'static Controller, Key)>,
    /// Keys to reconcile at the start of an epoch, beside those that the cached objects wake.
    pub at_start: fn(&View) -> Vec<Key>,
    /// Whether followers measure its durations too: see [`Timers`](crate::Timers).
    pub keeps_timers: bool,
    /// Whether it deliberately leaves work until certain changes: see
    /// [`Runner::missed_work`](crate::Runner::missed_work).
    pub is_edge_triggered: bool,
}

impl Controller {
    /// A controller that waits for no other one.
    pub const fn new(
        name: &'static str,
        wakes: fn(&View, &Change) -> Vec<Key>,
        reconcile: fn(&View, &Key, &Now) -> Plan,
    ) -> Self {
        Self {
            name,
            kind: None,
            wakes,
            delay_us: |_| None,
            reconcile,
            after: |_, _| Vec::new(),
            at_start: |_| Vec::new(),
            keeps_timers: false,
            is_edge_triggered: false,
        }
    }

    /// Says that its timers go on under a new leader. What it observes and remembers must follow
    /// from the view alone, and the deletion of an object must wake its key.
    #[must_use]
    pub const fn keeping_timers(self) -> Self {
        Self { keeps_timers: true, ..self }
    }

    /// Says that it deliberately leaves work until certain changes.
    #[must_use]
    pub const fn edge_triggered(self) -> Self {
        Self { is_edge_triggered: true, ..self }
    }

    /// Says that its keys name objects of a kind.
    #[must_use]
    pub const fn of(self, kind: &'static Kind) -> Self {
        Self { kind: Some(kind), ..self }
    }
}
