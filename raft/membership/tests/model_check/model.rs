//! The events that can happen in each state, and the properties.

use std::collections::HashSet;
use std::sync::Mutex;

use raft_membership::{Decision, MemberStage, Position, Rule, Wait};
use stateright::{Model, Property};

use crate::faults::Fault;
use crate::log::{Set, elements, set_of, subsets};
use crate::state_repair::RepairRule;
use crate::world::{Violation, World};

pub struct Cluster {
    pub founders: u8,
    /// The machines that may run.
    pub machines: Set,
    /// The ids that an administrator wants replaced.
    pub leaving: Set,
    pub start: World,
    pub rules: Vec<Rule<u8>>,
    pub without_repair_rule: Option<RepairRule>,
    /// Hashes of the states from which a fair run is known to succeed.
    pub live: Mutex<HashSet<u64>>,
}

/// Something that happens on one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    RegainState { from: u8 },
    GiveUpState,
    Open,
    RunRaft,
    WriteFirstEntry,
    Ask { to: u8 },
    HearRequest,
    TimeOut,
    Join { leader: u8, followers: Set },
    Elect { voters: Set },
    Append { followers: Set },
    Fault(Fault),
}

impl Cluster {
    /// The events of a start that are possible among these machines.
    pub fn start_events(&self, world: &World, at: u8, among: Set) -> Vec<Event> {
        let Some(process) = &world[at].process else {
            return self.repair_events(world, at, among).unwrap_or_else(|| vec![Event::Open]);
        };
        let stage = process.check.stage();
        if !process.runs_raft && matches!(stage, MemberStage::Checking | MemberStage::Active) {
            return vec![Event::RunRaft];
        }
        let mut events = Vec::new();
        events.extend(process.founding.map(|_| Event::WriteFirstEntry));
        if *stage == MemberStage::Out {
            return events;
        }

        let log = world.log(at);
        let questions = process.check.questions(&log);
        events.extend(
            elements(among).filter(|to| questions.contains(to)).map(|to| Event::Ask { to }),
        );
        let is_timed = process.check.is_timer_running(&log);
        let is_called =
            || elements(among).any(|from| world.may_campaign(from) && world.addresses(from, at));
        match self.decision(world, at) {
            Some(Decision::Wait(Wait::Contact(_))) if is_called() => {
                events.push(Event::HearRequest)
            }
            Some(Decision::Wait(Wait::Callers | Wait::Witnesses(_)))
                if is_timed && !world.awaits_witnesses(at) =>
            {
                events.push(Event::TimeOut);
            }
            _ => {}
        }
        events
    }

    /// The joins, elections and entries that are possible among these machines. Those that reach
    /// most come last.
    pub fn raft_events(&self, world: &World, at: u8, among: Set) -> Vec<Event> {
        let quorums = |of: u8, others: Set| {
            subsets(others & among).filter(move |some| world.has_quorum(of, *some))
        };
        let mut events = Vec::new();
        if world.may_campaign(at)
            && !(world[at].leads() && world.followers(at) == set_of(world.listeners(at)))
        {
            events.extend(quorums(at, world.electors(at)).map(|voters| Event::Elect { voters }));
        }
        if world[at].leads() {
            events.extend(
                subsets(world.followers(at) & among).map(|followers| Event::Append { followers }),
            );
        }
        if !world[at].is_active() && matches!(self.decision(world, at), Some(Decision::Join(_))) {
            for leader in elements(among).filter(|leader| world[*leader].leads()) {
                events.extend(
                    quorums(leader, world.followers(leader))
                        .map(|followers| Event::Join { leader, followers }),
                );
            }
        }
        events
    }

    pub fn apply(&self, world: &mut World, at: u8, event: Event) {
        match event {
            Event::RegainState { from } => return self.regain_state(world, at, from),
            Event::GiveUpState => return world.give_up_state(at),
            Event::Open => self.open(world, at),
            Event::RunRaft => world.run_raft(at),
            Event::Ask { to } => self.ask(world, at, to),
            Event::HearRequest => world[at].process().check.hear_request(Position::default()),
            Event::TimeOut => world[at].process().check.time_out(),
            Event::WriteFirstEntry => return world.write_first_entry(at),
            Event::Join { leader, followers } => return world.join(at, leader, followers),
            Event::Elect { voters } => return world.elect(at, voters),
            Event::Append { followers } => {
                return world.append(at, followers, world.next_membership(at, self.leaving));
            }
            Event::Fault(fault) => return world.inflict(fault, at),
        }
        self.decide(world, at);
    }
}

impl Model for Cluster {
    type State = World;
    type Action = (u8, Event);

    fn init_states(&self) -> Vec<World> {
        vec![self.start.clone()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<(u8, Event)>) {
        for at in elements(self.machines) {
            let mut events = self.start_events(world, at, self.machines);
            events.extend(self.raft_events(world, at, self.machines));
            events.extend(
                Fault::ALL.into_iter().filter(|fault| world.allows(*fault, at)).map(Event::Fault),
            );
            actions.extend(events.into_iter().map(|event| (at, event)));
        }
    }

    fn next_state(&self, world: &World, (at, event): (u8, Event)) -> Option<World> {
        let mut budget = world.budget;
        match event {
            Event::Elect { .. } => budget.elections = budget.elections.checked_sub(1)?,
            Event::Append { .. } | Event::Join { .. } => {
                budget.entries = budget.entries.checked_sub(1)?
            }
            _ => {}
        }
        let mut next = World { budget, ..world.clone() };
        self.apply(&mut next, at, event);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one founding", |_, world: &World| {
                world.violation != Some(Violation::SecondFounding)
            }),
            Property::always("no write is lost", |_, world: &World| {
                world.violation != Some(Violation::LostWrite)
            }),
            Property::always("no sound member is fenced", |_, world: &World| {
                world.violation != Some(Violation::SoundMemberFenced)
            }),
            Property::always("log and vote are consistent", |_, world: &World| {
                world.violation != Some(Violation::InconsistentLog)
            }),
            Property::always(
                "a connected majority serves all writes",
                |cluster: &Self, world: &World| world.violation.is_some() || cluster.is_live(world),
            ),
        ]
    }
}
