//! Overlapping kills: the machines of a minority stay off, while some or all of the other masters
//! are killed and started again.

use std::collections::BTreeSet;

use anyhow::Result;
use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};
use rand::Rng;
use rand::seq::SliceRandom;

use super::nemesis::{Fault, Layer, Nemesis, Requirement};
use super::target::names;
use crate::cluster::SERVING_LIMIT;
use crate::common::faults::Impact;
use crate::round::Round;

pub static NEMESIS: Nemesis = Nemesis {
    name: "machines-off",
    text: "the machines of a minority stay off, while some or all of the others are killed and started again",
    layer: Layer::Process,
    requires: Requirement::Nothing,
    lasts_ms: (500, 2000),
    draw: |random, masters| {
        let mut order: Vec<usize> = (0..masters).collect();
        order.shuffle(random);
        let off = order.drain(..masters / 2).collect();
        order.truncate(random.random_range(1..=order.len()));
        Box::new(MachinesOff { off, killed: order.into_iter().collect() })
    },
};

struct MachinesOff {
    off: BTreeSet<usize>,
    killed: BTreeSet<usize>,
}

/// A stopped container is silent by itself. On loopback, a killed master's ports refuse
/// connections.
pub(super) fn set_off(round: &Round, masters: BTreeSet<usize>) {
    if let Some(links) = round.cluster.site().links() {
        *links.off.lock() = masters;
    }
}

impl MachinesOff {
    /// Recorded as a fault of its own, which ends when the processes run.
    async fn restart_others(&self, round: &Round) -> Result<()> {
        let impact = Impact::down(format!("kill {}", names(&self.killed)), self.killed.clone());
        let number = round.faults.begin(NEMESIS.name, impact, round.recorder.now());
        self.killed.iter().try_for_each(|index| round.cluster.kill(*index))?;
        self.killed.iter().try_for_each(|index| round.cluster.launch(*index))?;
        round.faults.end(number, round.recorder.now());

        round.expect_service().await;
        let ready = self
            .killed
            .iter()
            .map(|index| round.cluster.wait_ready(*index, round.limit(SERVING_LIMIT)));
        if try_join_all(ready).await.is_ok() {
            round.faults.recover(number, round.recorder.now());
        }
        Ok(())
    }
}

impl Fault for MachinesOff {
    fn prepare<'a>(&'a mut self, _round: &'a Round) -> BoxFuture<'a, Impact> {
        async { Impact::down(format!("{} off", names(&self.off)), self.off.clone()) }.boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            set_off(round, self.off.clone());
            self.off.iter().try_for_each(|index| round.cluster.kill(*index))?;
            round.expect_service().await;
            self.restart_others(round).await
        }
        .boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            set_off(round, BTreeSet::new());
            self.off.iter().try_for_each(|index| round.cluster.launch(*index))
        }
        .boxed()
    }
}
