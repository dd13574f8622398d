//! The model check of the membership check: every order of events within the bounds of each
//! scenario, with the rules that ship.
//!
//! `TRIREME_TEST_LARGE_MODEL=1` takes the larger bounds, of up to four million states. Far more
//! would not fit into a hosted job.

mod fair_run;
mod faults;
mod log;
mod model;
mod process;
mod raft;
mod state_repair;
mod world;

use raft_membership::Rule;
use stateright::{Checker, HasDiscoveries, Model};

use crate::log::{Set, set_of};
use crate::model::{Cluster, Event};
use crate::state_repair::RepairRule;
use crate::world::{Budget, World};

struct Scenario {
    name: &'static str,
    founders: u8,
    machines: u8,
    /// So many machines serve in the first state. Those beyond the founders are learners.
    serving: u8,
    /// The ids that are to be replaced.
    leaving: Set,
    /// Elections, entries, crashes, lost disks, restored disks, restored backups and damaged
    /// states: for CI, and for the night.
    bounds: [[u8; 7]; 2],
}

#[rustfmt::skip]
const SCENARIOS: [Scenario; 14] = [
    Scenario { name: "founding",          founders: 3, machines: 3, serving: 0, leaving: 0,      bounds: [[1, 1, 0, 1, 0, 0, 0], [1, 1, 1, 1, 0, 0, 0]] },
    Scenario { name: "founding, crash",   founders: 3, machines: 3, serving: 0, leaving: 0,      bounds: [[1, 1, 1, 0, 0, 0, 0], [1, 1, 0, 0, 1, 0, 0]] },
    Scenario { name: "lost disks",        founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[1, 1, 0, 2, 0, 0, 0], [1, 1, 1, 2, 0, 0, 0]] },
    Scenario { name: "restored disk",     founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[2, 2, 0, 0, 1, 0, 0], [2, 2, 1, 0, 1, 0, 0]] },
    Scenario { name: "growth, lost disk", founders: 1, machines: 3, serving: 0, leaving: 0,      bounds: [[1, 4, 1, 1, 0, 0, 0], [2, 5, 1, 1, 0, 0, 0]] },
    Scenario { name: "growth, restored",  founders: 1, machines: 3, serving: 1, leaving: 0,      bounds: [[1, 4, 0, 0, 1, 0, 0], [1, 5, 1, 0, 1, 0, 0]] },
    Scenario { name: "replacement",       founders: 3, machines: 4, serving: 3, leaving: 1 << 2, bounds: [[0, 3, 1, 0, 0, 0, 0], [1, 4, 1, 0, 0, 0, 0]] },
    Scenario { name: "replacement, disk", founders: 3, machines: 4, serving: 4, leaving: 1 << 2, bounds: [[1, 2, 0, 0, 1, 0, 0], [1, 2, 0, 1, 0, 0, 0]] },
    Scenario { name: "restored backup",   founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[1, 2, 1, 0, 0, 1, 0], [2, 3, 1, 0, 0, 1, 0]] },
    Scenario { name: "damaged states",    founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[0, 1, 0, 0, 0, 0, 2], [1, 1, 0, 0, 0, 0, 3]] },
    Scenario { name: "state, new leader", founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[1, 3, 0, 0, 0, 0, 1], [2, 3, 0, 0, 0, 0, 1]] },
    Scenario { name: "state, lost disk",  founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[1, 1, 0, 1, 0, 0, 1], [1, 2, 0, 1, 0, 0, 1]] },
    Scenario { name: "state, restored",   founders: 3, machines: 3, serving: 3, leaving: 0,      bounds: [[0, 1, 0, 0, 1, 0, 1], [1, 1, 0, 0, 1, 0, 1]] },
    Scenario { name: "state, replaced",   founders: 3, machines: 4, serving: 4, leaving: 1 << 2, bounds: [[0, 2, 0, 0, 0, 0, 1], [1, 2, 0, 0, 0, 0, 1]] },
];

/// What fails without a rule.
enum Evidence {
    Scenario(&'static str),
    /// A test in `src/tests.rs`. These rules shorten a wait, or help beyond the bounds or the fault
    /// model.
    Test(&'static str),
}

const EVIDENCE: [(&str, Evidence); 21] = [
    ("damaged", Evidence::Test("a_damaged_member_needs_a_new_id")),
    ("log-deleted", Evidence::Scenario("lost disks")),
    ("behind-list", Evidence::Scenario("growth, restored")),
    ("foreign-log", Evidence::Test("a_granted_id_never_resumes_an_earlier_log")),
    ("has-log", Evidence::Scenario("growth, lost disk")),
    ("granted", Evidence::Test("a_granted_id_never_resumes_an_earlier_log")),
    ("late-founder", Evidence::Scenario("founding")),
    ("join", Evidence::Scenario("lost disks")),
    ("listen-first", Evidence::Test("a_lone_founder_listens_for_callers")),
    ("no-peers", Evidence::Test("a_damaged_lone_member_gives_up")),
    ("cluster-exists", Evidence::Scenario("growth, lost disk")),
    ("all-founders", Evidence::Scenario("lost disks")),
    ("ask-twice", Evidence::Scenario("founding")),
    ("found", Evidence::Scenario("founding")),
    ("removed", Evidence::Scenario("replacement")),
    ("lost-entries", Evidence::Scenario("restored disk")),
    ("lost-campaign", Evidence::Test("a_member_does_not_campaign_twice_in_a_term")),
    ("lost-member", Evidence::Test("the_only_voter_yields_to_its_own_later_members")),
    ("alone", Evidence::Test("a_member_alone_waits_for_unknown_witnesses")),
    ("witnesses", Evidence::Scenario("restored disk")),
    ("activate", Evidence::Scenario("founding")),
];

/// The scenario that fails without each rule of the repair.
const REPAIR_EVIDENCE: [(RepairRule, &str); 9] = [
    (RepairRule::Standing, "damaged states"),
    (RepairRule::FenceFirst, "state, lost disk"),
    (RepairRule::StateBeforeRaft, "state, new leader"),
    (RepairRule::FromOwnLog, "damaged states"),
    (RepairRule::FromAnyMember, "damaged states"),
    (RepairRule::NotBeforePurged, "damaged states"),
    (RepairRule::RaiseVote, "state, new leader"),
    (RepairRule::CutConflicts, "state, new leader"),
    (RepairRule::FenceIfRemoved, "state, replaced"),
];

/// The rule that a search leaves out.
#[derive(Clone, Copy, PartialEq)]
enum Without {
    Nothing,
    Rule(&'static str),
    Repair(RepairRule),
}

impl Scenario {
    fn named(name: &str) -> &'static Self {
        SCENARIOS.iter().find(|scenario| scenario.name == name).unwrap()
    }

    fn model(&self, without: Without) -> Cluster {
        let mut cluster = Cluster {
            founders: self.founders,
            machines: set_of(0..self.machines),
            leaving: self.leaving,
            start: World::default(),
            rules: Rule::ALL.to_vec(),
            without_repair_rule: None,
            live: Default::default(),
        };
        let mut world = World { homes: [0, 0, 1, 2, 0, 0, 0, 0], ..World::default() };
        assert!(
            self.serving == 0
                || (0..20).any(|_| cluster.round(&mut world, set_of(0..self.serving)))
        );

        let is_long =
            std::env::var_os("TRIREME_TEST_LARGE_MODEL").is_some() && without == Without::Nothing;
        let [elections, entries, crashes, losses, copies, backups, damaged_states] =
            self.bounds[usize::from(is_long)];
        cluster.start = World {
            budget: Budget { elections, entries, crashes, losses, copies, backups, damaged_states },
            ..world
        };
        match without {
            Without::Nothing => {}
            Without::Rule(name) => cluster.rules.retain(|rule| rule.name != name),
            Without::Repair(rule) => cluster.without_repair_rule = Some(rule),
        }
        cluster
    }

    /// A property that fails without this rule, and events that show it.
    fn counterexample(&self, without: Without) -> Option<(&'static str, Vec<(u8, Event)>)> {
        let checker = self
            .model(without)
            .checker()
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        eprintln!("{}: {} states", self.name, checker.unique_state_count());
        checker
            .discoveries()
            .into_iter()
            .map(|(property, path)| (property, path.into_actions()))
            .min_by_key(|(_, events)| events.len())
    }
}

#[test]
fn the_guarantees_hold_in_every_order_of_events() {
    let found = SCENARIOS
        .iter()
        .filter_map(|scenario| Some((scenario.name, scenario.counterexample(Without::Nothing)?)));
    assert_eq!(found.collect::<Vec<_>>(), []);
}

#[test]
fn every_rule_is_needed() {
    assert_eq!(Rule::<u8>::ALL.map(|rule| rule.name), EVIDENCE.map(|(rule, _)| rule));
    let is_needed = |(rule, evidence): &(&'static str, Evidence)| match evidence {
        Evidence::Test(name) => {
            let mut tests = include_str!("../../src/tests.rs").split("#[test]");
            tests.any(|test| {
                test.contains(&format!("fn {name}()"))
                    && test.contains(&format!("needs(\"{rule}\""))
            })
        }
        Evidence::Scenario(name) => {
            let found = Scenario::named(name).counterexample(Without::Rule(rule));
            eprintln!("without {rule}: {found:?}");
            found.is_some()
        }
    };
    let needless: Vec<&str> =
        EVIDENCE.iter().filter(|row| !is_needed(row)).map(|(rule, _)| *rule).collect();
    assert!(needless.is_empty(), "{needless:?}");
}

#[test]
fn every_rule_of_the_repair_is_needed() {
    let is_needless = |(rule, scenario): &(RepairRule, &str)| {
        let found = Scenario::named(scenario).counterexample(Without::Repair(*rule));
        eprintln!("without {rule:?}: {found:?}");
        found.is_none()
    };
    let needless: Vec<_> = REPAIR_EVIDENCE.into_iter().filter(is_needless).collect();
    assert!(needless.is_empty(), "{needless:?}");
}
