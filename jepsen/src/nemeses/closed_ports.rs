//! A firewall drops what other masters send to one master's ports. That master's own connections,
//! and its heartbeats, still work.

use std::collections::BTreeSet;

use anyhow::Result;
use futures::FutureExt;
use futures::future::BoxFuture;
use rand::Rng;

use super::nemesis::{Fault, Layer, Nemesis, Requirement};
use super::target::{Target, names};
use crate::common::faults::Impact;
use crate::round::Round;

pub static NEMESIS: Nemesis = Nemesis {
    name: "closed-ports",
    text: "the other masters cannot connect to the leader, which still connects to them",
    layer: Layer::Network,
    requires: Requirement::Network,
    lasts_ms: (1000, 6000),
    draw: |random, masters| {
        let target = Target::Leader { otherwise: random.random_range(0..masters) };
        Box::new(ClosedPorts { target, masters: BTreeSet::new() })
    },
};

struct ClosedPorts {
    target: Target,
    masters: BTreeSet<usize>,
}

fn set_closed(round: &Round, masters: BTreeSet<usize>) -> Result<()> {
    *round.cluster.links()?.closed.lock() = masters;
    Ok(())
}

impl Fault for ClosedPorts {
    fn prepare<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Impact> {
        async {
            self.masters = self.target.resolve(round).await;
            let others = (0..round.cluster.masters()).filter(|index| !self.masters.contains(index));
            let cut =
                others.flat_map(|from| self.masters.iter().map(move |to| (from, *to))).collect();
            Impact {
                text: format!("ports of {} closed", names(&self.masters)),
                cut,
                closes_ports: true,
                delays: true,
                ..Impact::default()
            }
        }
        .boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async { set_closed(round, self.masters.clone()) }.boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async { set_closed(round, BTreeSet::new()) }.boxed()
    }
}
