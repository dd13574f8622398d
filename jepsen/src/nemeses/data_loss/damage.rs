//! Flipped bits, alone and beside machines that are off, full disks and other flipped bits. A bit
//! stays where it is: the cluster must find it, keep serving, and repair it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use tests_e2e::build::PREVIOUS_LEVEL;
use tokio::time::{sleep, timeout};

use crate::cluster::{self, SERVING_LIMIT};
use crate::common::faults::Impact;
use crate::nemeses::disks::disk_of;
use crate::nemeses::machines_off::set_off;
use crate::nemeses::nemesis::{Fault, Layer, Nemesis, Requirement};
use crate::nemeses::target::names;
use crate::round::Round;

pub static BIT: Nemesis = Nemesis {
    name: "bit-flip",
    text: "one master is killed, a bit of its log or its state flips, and it is started again",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (100, 1000),
    draw: |random, masters| {
        let part = if random.random_bool(0.5) { Part::Log } else { Part::State };
        Box::new(Damage { restarts: true, ..Damage::draw(random, masters, part, 1) })
    },
};

pub static STATES: Nemesis = Nemesis {
    name: "damaged-states",
    text: "bits flip in the states of all masters but one, which keep running or are restarted",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (100, 1000),
    draw: |random, masters| Box::new(Damage::draw(random, masters, Part::State, masters - 1)),
};

pub static BESIDE_OFF: Nemesis = Nemesis {
    name: "damage-and-off",
    text: "the machines of a minority stay off, while a bit flips in the log or the state of another master",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (500, 2000),
    draw: |random, masters| {
        let part = if random.random_bool(0.3) { Part::Log } else { Part::State };
        let damage = Damage::draw(random, masters, part, 1);
        let others = (0..masters).filter(|index| !damage.masters.contains(index));
        Box::new(Damage { off: others.take(masters / 2).collect(), ..damage })
    },
};

pub static BESIDE_FULL: Nemesis = Nemesis {
    name: "damage-and-full",
    text: "one disk has used up its reserve, while a bit flips in the state of that master or of another",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (500, 2000),
    draw: |random, masters| {
        let full = [random.random_range(0..masters)].into();
        Box::new(Damage { full, ..Damage::draw(random, masters, Part::State, 1) })
    },
};

/// The environment of masters in a round with flipped bits, so that they find them soon.
pub const FREQUENT_SCRUBS: [(&str, &str); 2] =
    [("TRIREME_SCRUB_EVERY", "2"), ("TRIREME_SCRUB_RATE", "33554432")];

/// Whether a nemesis flips bits.
pub fn flips_bits(nemesis: &Nemesis) -> bool {
    [&BIT, &STATES, &BESIDE_OFF, &BESIDE_FULL].iter().any(|other| other.name == nemesis.name)
}

/// How long a master may take to find a bit, or to be sound again: a repair, and two passes of the
/// scrub over the store of a long round.
const SCRUB_LIMIT: Duration = Duration::from_secs(60);
/// By then the others count a silent master as dead, and a master has noticed its full disk.
const NOTICED_AFTER: Duration = Duration::from_millis(2500);
/// Short against the interval between scrubs.
const POLL: Duration = Duration::from_millis(200);

/// Where a bit flips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// It costs the member its id, once the others can spare it.
    Log,
    State,
}

impl Part {
    fn directory(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::State => "state",
        }
    }
}

struct Damage {
    part: Part,
    masters: BTreeSet<usize>,
    /// Whether the bits flip while the masters are down, so that they have no state in memory.
    restarts: bool,
    off: BTreeSet<usize>,
    full: BTreeSet<usize>,
    random: StdRng,
    /// The member ids that must be kept, by master.
    ids: BTreeMap<usize, u64>,
    /// The number of the fault that stands for the restart of the masters, or for their rebuild.
    absence: Option<usize>,
}

impl Damage {
    fn draw(random: &mut StdRng, masters: usize, part: Part, count: usize) -> Self {
        let mut order: Vec<usize> = (0..masters).collect();
        order.shuffle(random);
        Self {
            part,
            masters: order.into_iter().take(count).collect(),
            restarts: part == Part::State && random.random_bool(0.4),
            off: BTreeSet::new(),
            full: BTreeSet::new(),
            random: StdRng::seed_from_u64(random.random()),
            ids: BTreeMap::new(),
            absence: None,
        }
    }

    fn text(&self) -> String {
        let how = if self.restarts { "before a start" } else { "while running" };
        let bit =
            format!("a bit in the {} of {} {how}", self.part.directory(), names(&self.masters));
        let beside = [(&self.off, "off"), (&self.full, "nearly full")].into_iter();
        let beside = beside.filter(|(masters, _)| !masters.is_empty());
        beside.fold(bit, |text, (masters, what)| format!("{text}, {} {what}", names(masters)))
    }

    fn flip_bits(&mut self, round: &Round) -> Result<()> {
        for index in &self.masters {
            disk_of(round, *index)?.flip_bit(&mut self.random, &["data", self.part.directory()]);
        }
        Ok(())
    }

    /// Recorded as a fault of its own, which ends when the processes run.
    fn restart_with_bits(&mut self, round: &Round) -> Result<()> {
        // Without its log, or without room for a new state, a master serves only after a repair.
        let needs_repair = self.part == Part::Log || !self.full.is_disjoint(&self.masters);
        let text = format!("kill {}", names(&self.masters));
        let mut impact = Impact { needs_repair, ..Impact::down(text, self.masters.clone()) };
        if self.part == Part::State {
            impact.stateless = self.masters.clone();
        }
        let number = round.faults.begin("kill", impact, round.recorder.now());
        self.masters.iter().try_for_each(|index| round.cluster.kill(*index))?;
        self.flip_bits(round)?;
        self.masters.iter().try_for_each(|index| round.cluster.launch(*index))?;
        round.faults.end(number, round.recorder.now());
        self.absence = Some(number);
        Ok(())
    }

    async fn check_ids(&self, round: &Round) -> Result<()> {
        for (index, before) in &self.ids {
            // A master that does not answer is a finding of other checks.
            let Ok(id) = member_id(round, *index).await else { continue };
            ensure!(id == *before, "{} was member {before}, and is {id}", cluster::name(*index));
        }
        Ok(())
    }
}

impl Fault for Damage {
    fn prepare<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Impact> {
        async {
            if !is_settled(round).await {
                self.masters.clear();
            }
            if self.part == Part::State {
                for index in &self.masters {
                    self.ids.extend(member_id(round, *index).await.map(|id| (*index, id)));
                }
            }
            Impact {
                // A read of damaged data fails.
                delays: true,
                needs_repair: !self.full.is_empty(),
                ..Impact::down(self.text(), &self.off | &self.full)
            }
        }
        .boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            set_off(round, self.off.clone());
            self.off.iter().try_for_each(|index| round.cluster.kill(*index))?;
            for index in &self.full {
                disk_of(round, *index)?.set_nearly_full(true);
            }
            if !self.off.is_empty() || !self.full.is_empty() {
                round.pause(NOTICED_AFTER).await;
            }

            if self.restarts {
                return self.restart_with_bits(round);
            }
            self.flip_bits(round)?;
            // The other faults last until the masters have met their bits.
            join_all(self.masters.iter().map(|index| await_scrubs(round, *index, true))).await;
            Ok(())
        }
        .boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            if self.part == Part::Log && !self.restarts {
                let text = format!("{} leaves", names(&self.masters));
                let may_exit = self.masters.clone();
                let impact = Impact { may_exit, ..Impact::down(text, self.masters.clone()) };
                let number = round.faults.begin(BESIDE_OFF.name, impact, round.recorder.now());
                round.faults.end(number, round.recorder.now());
                self.absence = Some(number);
            }
            for index in &self.full {
                disk_of(round, *index)?.set_nearly_full(false);
            }
            set_off(round, BTreeSet::new());
            self.off.iter().try_for_each(|index| round.cluster.launch(*index))
        }
        .boxed()
    }

    fn recovered<'a>(&'a self, round: &'a Round, limit: Duration) -> BoxFuture<'a, bool> {
        async move {
            // A master that serves has a state, whatever its scrub finds later.
            let mut absence = self.absence;
            if self.part == Part::State
                && let Some(number) = absence
                && round.cluster.wait_voters(&self.masters, limit).await
            {
                round.faults.recover(number, round.recorder.now());
                absence = None;
            }

            let repaired = async {
                for index in &self.masters {
                    let is_sound = await_scrubs(round, *index, false).await;
                    ensure!(is_sound, "the scrub of {} does not pass", cluster::name(*index));
                }
                Ok(())
            };
            round.expect("a flipped bit is repaired", repaired).await;
            let votes = round.cluster.wait_voters(&self.masters, limit).await;
            round
                .expect_of(
                    "members",
                    "a master with a sound log keeps its id",
                    self.check_ids(round),
                )
                .await;
            if let Some(number) = absence.filter(|_| votes) {
                round.faults.recover(number, round.recorder.now());
            }
            votes
        }
        .boxed()
    }
}

/// Waits until all masters vote, and work at this build's level. A master of a lower level is
/// rebuilt after any damage.
async fn is_settled(round: &Round) -> bool {
    let at_level = async {
        for index in 0..round.cluster.masters() {
            while round.cluster.status(index).await.unwrap_or_default()["clusterLevel"].as_u64()
                <= Some(PREVIOUS_LEVEL)
            {
                sleep(POLL).await;
            }
        }
    };
    round.cluster.wait_all_voters(SERVING_LIMIT).await
        && timeout(SERVING_LIMIT, at_level).await.is_ok()
}

async fn member_id(round: &Round, index: usize) -> Result<u64> {
    round.cluster.status(index).await?["id"].as_u64().context("a status without an id")
}

/// Waits until a pass of the scrub has begun and ended; false when that takes too long. Only with
/// `may_fail` does a pass count that has found damage.
async fn await_scrubs(round: &Round, index: usize, may_fail: bool) -> bool {
    // Where a user's program is the judge, masters have their usual settings.
    if round.probe.is_none() {
        return true;
    }
    let two_more = async {
        let mut lowest = u64::MAX;
        loop {
            if let Ok(count) = count_scrubs(round, index, may_fail).await {
                // A restart resets the counters.
                lowest = lowest.min(count);
                if count >= lowest + 2 {
                    return;
                }
            }
            sleep(POLL).await;
        }
    };
    timeout(round.limit(SCRUB_LIMIT), two_more).await.is_ok()
}

async fn count_scrubs(round: &Round, index: usize, with_failures: bool) -> Result<u64> {
    let client = round.cluster.client(index).await?;
    let metrics = timeout(SERVING_LIMIT, client.get("/metrics")).await??.body;
    let metrics = String::from_utf8_lossy(&metrics);
    let counter = |name: &str| -> Result<u64> {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        Ok(value.with_context(|| format!("no metric {name}"))?.trim().parse()?)
    };
    let failures = if with_failures { counter("trireme_scrub_failures_total ")? } else { 0 };
    Ok(counter("trireme_scrub_passes_total ")? + failures)
}
