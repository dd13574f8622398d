//! The network between members: messages are lost, delayed, duplicated and reordered as the faults
//! of the moment say.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::link::LinkConditions;
use crate::common::rng::Rng;

/// The network.
pub struct Network {
    /// The conditions of all links now.
    pub links: LinkConditions,
    cut: BTreeSet<(u64, u64)>,
    /// When the last message of a link arrives.
    last_us: BTreeMap<(u64, u64), u64>,
    rng: Rng,
}

impl Network {
    /// A network without faults.
    pub fn new(rng: Rng, links: LinkConditions) -> Self {
        Self { links, cut: BTreeSet::new(), last_us: BTreeMap::new(), rng }
    }

    /// Cuts the link from one member to another, in this direction, until all links are restored.
    pub fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    /// Restores all links.
    pub fn restore(&mut self) {
        self.cut.clear();
    }

    /// When the copies of a message that is sent now arrive.
    pub fn arrivals(&mut self, now_us: u64, from: u64, to: u64) -> Vec<u64> {
        let links = self.links;
        if self.cut.contains(&(from, to)) || self.rng.permille(links.loss_permille) {
            return Vec::new();
        }
        let copies = if self.rng.permille(links.duplicate_permille) { 2 } else { 1 };
        let (low, high) = links.delay_us;
        (0..copies)
            .map(|_| {
                let mut at = now_us + self.rng.between(low, high);
                let last = self.last_us.entry((from, to)).or_insert(0);
                if !links.reorders {
                    at = at.max(*last + 1);
                }
                *last = at.max(*last);
                at
            })
            .collect()
    }

    /// Whether a message that arrives now is delivered.
    pub fn delivers(&self, from: u64, to: u64) -> bool {
        !self.cut.contains(&(from, to))
    }
}
