//! Which cluster a node belongs to, when several have its CA. The decision is pure;
//! `docs/operate/lineage.md` explains it.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// GET returns a master's [`LineageReport`]. POST tells the master of another cluster's.
pub const PATH: &str = "/trireme/lineage";

/// How long its cluster must not have served before a node leaves it: longer than an election or a
/// master's restart, and well below the time after which a Node is NotReady.
const OUTAGE_MIN: Duration = Duration::from_secs(10);

/// What a master says about its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LineageReport {
    /// The id of the lineage; `None` from a follower whose leader has not stored one yet.
    pub id: Option<String>,
    /// The clusters that it was restored or recovered from, its parent first.
    pub ancestors: Vec<String>,
    /// Whether it began empty, and so replaces no cluster. A restored one may know no ancestors
    /// either.
    pub founded: bool,
    /// Whether this master serves.
    pub ready: bool,
}

/// What a node remembers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownClusters {
    /// The lineage id of its cluster.
    pub own: Option<String>,
    /// The ancestors of that cluster.
    pub ancestors: Vec<String>,
    /// The clusters that a restore or a recovery has replaced.
    pub left: BTreeSet<String>,
    /// The other clusters that it has left. Their data may come back.
    pub absent: BTreeSet<String>,
}

/// What a node does with a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterChoice {
    /// It uses the master, and remembers nothing new.
    Use,
    /// The master's cluster becomes its own.
    Adopt,
    /// It stays with its cluster for now.
    Stay,
    /// It does not use the master's cluster until it is reset.
    Refuse,
}

impl KnownClusters {
    /// Decides about a master. `outage` is how long no master of the node's own cluster has
    /// served.
    pub(crate) fn choose(&self, master: &LineageReport, outage: Duration) -> ClusterChoice {
        let Some(id) = &master.id else { return ClusterChoice::Use };
        match &self.own {
            None if master.ready => ClusterChoice::Adopt,
            None => ClusterChoice::Use,
            Some(own) if own == id => ClusterChoice::Use,
            Some(_) if self.ancestors.contains(id) || self.left.contains(id) => {
                ClusterChoice::Refuse
            }
            Some(_) if master.ready && outage >= OUTAGE_MIN => ClusterChoice::Adopt,
            Some(_) => ClusterChoice::Stay,
        }
    }

    /// Makes the master's cluster the node's own.
    pub(crate) fn adopt(&mut self, master: &LineageReport) {
        let is_return = master.id.as_ref().is_some_and(|id| self.absent.remove(id));
        let previous = std::mem::replace(&mut self.own, master.id.clone());
        self.absent.extend(previous);

        // A restored or recovered cluster replaces the absent ones. A founded one replaces none.
        if !master.founded && !is_return {
            self.left.append(&mut self.absent);
        }

        let previous_ancestors = std::mem::replace(&mut self.ancestors, master.ancestors.clone());
        self.left.extend(previous_ancestors);
    }

    /// A report of the node's cluster, for the masters of another.
    pub(crate) fn report(&self) -> LineageReport {
        LineageReport {
            id: self.own.clone(),
            ancestors: self.ancestors.clone(),
            ..LineageReport::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ClusterChoice::{Adopt, Refuse, Stay, Use};
    use super::*;

    /// Each letter is an id: the cluster's, then those of its ancestors. `a`, `e` and `f` began
    /// empty.
    fn master(letters: &str, ready: bool) -> LineageReport {
        let mut ids = letters.chars().map(String::from);
        LineageReport {
            id: ids.next(),
            ancestors: ids.collect(),
            founded: ["a", "e", "f"].contains(&letters),
            ready,
        }
    }

    #[test]
    fn a_node_moves_only_in_an_outage_and_to_no_replaced_cluster() {
        for (what, served, met, ready, outage_s, expected) in [
            ("the first cluster", &[][..], "a", true, 0, Adopt),
            ("a leftover master at the first start", &[], "a", false, 0, Use),
            ("its own", &["a"], "a", true, 0, Use),
            ("its own without a quorum", &["a"], "a", false, 99, Use),
            ("a master without a lineage", &["ba"], "", true, 0, Use),
            ("a drill", &["a"], "ba", true, 0, Stay),
            ("a drill during an election", &["a"], "ba", true, 9, Stay),
            ("a restore", &["a"], "ba", true, 10, Adopt),
            ("a restore that does not serve", &["a"], "ba", false, 99, Stay),
            ("a second restore of one backup", &["a", "ba"], "ca", true, 10, Adopt),
            ("a restore of a backup without lineage", &["a"], "x", true, 10, Adopt),
            ("the old masters", &["a", "ba"], "a", true, 99, Refuse),
            ("an ancestor that it never served", &["cba"], "a", true, 99, Refuse),
            ("the first of two restores", &["a", "ba", "ca"], "ba", true, 99, Refuse),
            ("the ancestor of a cluster that it left", &["ba", "x"], "a", true, 99, Refuse),
            ("a start without the data", &["a"], "e", true, 10, Adopt),
            ("the data is back", &["a", "e", "f"], "a", true, 10, Adopt),
            ("the data of a restored cluster is back", &["a", "ba", "e"], "ba", true, 10, Adopt),
            ("the empty cluster was meant after all", &["ba", "e", "ba"], "e", true, 10, Adopt),
            ("the old masters after an empty start", &["a", "ba", "e"], "a", true, 99, Refuse),
            (
                "the data is back after a restore without lineage",
                &["a", "e", "x"],
                "a",
                true,
                99,
                Refuse,
            ),
        ] {
            let mut known = KnownClusters::default();
            served.iter().for_each(|letters| known.adopt(&master(letters, true)));
            assert_eq!(
                known.choose(&master(met, ready), Duration::from_secs(outage_s)),
                expected,
                "{what}"
            );
        }
    }
}
