//! The two kinds of worlds behind one interface.

use std::fmt::Write as _;
use std::path::Path;

use planted_bugs::{Bug, plant};

use crate::common::fault::ScheduledFault;
use crate::overrides::PlanOverrides;
use crate::simulation::WorldResult;
use crate::{model, real};

/// Which worlds are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorldKind<'a> {
    /// Worlds over a model of Raft, in this process.
    Model,
    /// Worlds over raft/node as it ships, each in a process of this binary, which is `sim`.
    Real(&'a Path),
}

/// What the plans of both kinds have in common.
pub(super) struct PlanOutline {
    pub(super) members: u64,
    pub(super) length_us: u64,
    /// Each with the name of its kind.
    pub(super) faults: Vec<(&'static str, ScheduledFault)>,
    pub(super) workloads: Vec<(usize, u64)>,
}

impl WorldKind<'_> {
    /// Runs the world of a seed. Its trace holds at least the last `steps` steps.
    pub fn run(
        self,
        seed: u64,
        overrides: &PlanOverrides,
        bug: Option<Bug>,
        steps: usize,
    ) -> WorldResult {
        match self {
            Self::Model => {
                plant(bug);
                model::run::run(model::plan::Plan::of(seed, overrides))
            }
            Self::Real(binary) => real::subprocess::run(binary, seed, overrides, bug, steps),
        }
    }

    pub(super) fn outline(self, seed: u64, overrides: &PlanOverrides) -> PlanOutline {
        match self {
            Self::Model => {
                let plan = model::plan::Plan::of(seed, overrides);
                let named = |fault: ScheduledFault| (model::faults::ALL[fault.kind].name, fault);
                PlanOutline {
                    members: plan.settings.members,
                    length_us: plan.length_us,
                    faults: plan.faults.into_iter().map(named).collect(),
                    workloads: plan.workloads,
                }
            }
            Self::Real(_) => {
                let plan = real::plan::Plan::of(seed, overrides);
                let named = |fault: &ScheduledFault| (plan.fault_name(fault), *fault);
                PlanOutline {
                    members: plan.settings.members,
                    length_us: plan.length_us,
                    faults: plan.faults.iter().map(named).collect(),
                    workloads: plan.workloads,
                }
            }
        }
    }

    /// The command that replays a world.
    pub fn command(self, seed: u64, overrides: &PlanOverrides) -> String {
        let mut command = match self {
            Self::Model => format!("./x sim --model {seed}"),
            Self::Real(_) => format!("./x sim {seed}"),
        };
        for argument in overrides.arguments() {
            let _ = write!(command, " {argument}");
        }
        command
    }
}
