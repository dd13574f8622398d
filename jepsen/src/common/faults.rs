//! The faults of a round: what each took from the cluster, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;

/// What a fault takes from the cluster while it lasts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// Its description in reports: `kill m2`.
    pub text: String,
    /// Masters that do not work.
    pub down: BTreeSet<usize>,
    /// Links that deliver nothing: from, to.
    pub cut: BTreeSet<(usize, usize)>,
    /// Whether the cut links only keep connections from being opened in their direction.
    pub closes_ports: bool,
    /// Masters that start with a damaged state, and may need another master's.
    pub stateless: BTreeSet<usize>,
    /// Whether everything gets so slow that no time limit holds.
    pub slows: bool,
    /// Whether the guarantee lets it delay single requests by seconds. The majority must still come
    /// to serve.
    pub delays: bool,
    /// Whether its masters stay unfit for a majority after its end, until the cluster has repaired
    /// them.
    pub needs_repair: bool,
    /// Masters that may exit by themselves because of it.
    pub may_exit: BTreeSet<usize>,
    /// The seconds by which it sets wall clocks at its beginning: 0 for a drift, and `None` if
    /// clocks stay right.
    pub clock_step_s: Option<i32>,
}

impl Impact {
    /// A fault that takes these masters down.
    pub fn down(text: String, masters: BTreeSet<usize>) -> Self {
        Self { text, down: masters, ..Self::default() }
    }

    /// The masters that it affects, in a cluster of this size.
    pub fn affected(&self, masters: usize) -> BTreeSet<usize> {
        if self.slows {
            return (0..masters).collect();
        }
        self.down
            .iter()
            .copied()
            .chain(self.cut.iter().flat_map(|(from, to)| [*from, *to]))
            .collect()
    }
}

/// A fault that was injected. Times count from the beginning of the round.
#[derive(Clone, Debug)]
pub struct InjectedFault {
    /// The name of its nemesis.
    pub nemesis: &'static str,
    /// What it took from the cluster.
    pub impact: Impact,
    pub begun: Duration,
    pub ended: Option<Duration>,
    /// When the masters that it affected served again.
    pub recovered: Option<Duration>,
}

/// All faults of a round.
#[derive(Default)]
pub struct FaultLog(Mutex<Vec<InjectedFault>>);

impl FaultLog {
    /// A fault begins. Returns its number.
    pub fn begin(&self, nemesis: &'static str, impact: Impact, now: Duration) -> usize {
        let mut all = self.0.lock();
        all.push(InjectedFault { nemesis, impact, begun: now, ended: None, recovered: None });
        all.len() - 1
    }

    /// A fault ends.
    pub fn end(&self, number: usize, now: Duration) {
        self.0.lock()[number].ended = Some(now);
    }

    /// The masters that a fault affected serve again.
    pub fn recover(&self, number: usize, now: Duration) {
        self.0.lock()[number].recovered = Some(now);
    }

    /// All faults, in the order in which they began.
    pub fn all(&self) -> Vec<InjectedFault> {
        self.0.lock().clone()
    }

    /// The texts of the faults that last.
    pub fn active(&self) -> Vec<String> {
        self.0
            .lock()
            .iter()
            .filter(|fault| fault.ended.is_none())
            .map(|fault| fault.impact.text.clone())
            .collect()
    }
}
