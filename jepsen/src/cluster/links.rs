//! The conditions of the links between masters.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;

/// The conditions of one link, in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    /// It delivers nothing.
    pub cut: bool,
    /// How many of a thousand packets are lost.
    pub lost_permille: u32,
    /// How many of a thousand packets arrive twice.
    pub duplicated_permille: u32,
    /// The shortest delay of a packet.
    pub delay_min: Duration,
    /// The longest delay of a packet. When it differs from the shortest, packets are reordered.
    pub delay_max: Duration,
    /// Its bandwidth; `None` for no limit.
    pub mbit_per_s: Option<u32>,
}

/// The links between all masters. Clients' links fail only with an unplugged master.
pub struct Links {
    masters: usize,
    usual: Link,
    links: Mutex<Vec<Link>>,
    /// The masters whose machines are off: no packet of another master reaches them, so they refuse
    /// nothing.
    pub off: Mutex<BTreeSet<usize>>,
    /// The masters whose firewalls drop what arrives at their ports. Their own connections work.
    pub closed: Mutex<BTreeSet<usize>>,
    /// The masters that exchange no packet with anyone, clients included.
    pub unplugged: Mutex<BTreeSet<usize>>,
}

impl Links {
    /// Links that all have the usual conditions.
    pub(super) fn new(masters: usize, usual: Link) -> Self {
        Self {
            masters,
            usual,
            links: Mutex::new(vec![usual; masters * masters]),
            off: Mutex::default(),
            closed: Mutex::default(),
            unplugged: Mutex::default(),
        }
    }

    /// Cuts these links, from → to, and restores all others.
    pub fn cut(&self, cut: &BTreeSet<(usize, usize)>) {
        for (number, link) in self.links.lock().iter_mut().enumerate() {
            link.cut = cut.contains(&(number / self.masters, number % self.masters));
        }
    }

    /// Sets the conditions of all links. Cut links stay cut.
    pub fn set_all(&self, conditions: Link) {
        for link in self.links.lock().iter_mut() {
            *link = Link { cut: link.cut, ..conditions };
        }
    }

    /// Gives all links the usual conditions. Cut links stay cut.
    pub fn reset(&self) {
        self.set_all(self.usual);
    }

    /// The conditions of a link now, for a packet to a port that a master listens on, or to
    /// another.
    pub(super) fn get(&self, from: usize, to: usize, is_to_listener: bool) -> Link {
        if self.unplugged.lock().iter().any(|master| [from, to].contains(master)) {
            return Link { cut: true, ..Link::default() };
        }
        if from >= self.masters || to >= self.masters {
            return Link::default();
        }
        let mut link = self.links.lock()[from * self.masters + to];
        link.cut |=
            self.off.lock().contains(&to) || (is_to_listener && self.closed.lock().contains(&to));
        link
    }
}
