//! A start with a damaged state: the member regains one before Raft runs, and keeps its id. This
//! does for the model what `raft/node/src/repair` does for the product.
//!
//! A repair while the member runs changes neither its log nor its vote, so it is no event here.

use crate::log::{Set, elements, end, has, membership};
use crate::model::{Cluster, Event};
use crate::world::{Violation, World};

/// A rule of the repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairRule {
    /// The applied position and the membership survive outside the state, so the id is kept.
    Standing,
    /// A marker, a deleted log, or a log behind the member list fences the member all the same.
    FenceFirst,
    /// Raft does not run without a state: no vote, no campaign, no read.
    StateBeforeRaft,
    /// A log that begins at its first entry gives the state.
    FromOwnLog,
    /// Any sound member gives the state, also without a leader.
    FromAnyMember,
    /// The state must not be older than what the log has purged.
    NotBeforePurged,
    /// The vote is raised to the leader of the state's position.
    RaiseVote,
    /// Entries that conflict with the state are cut off.
    CutConflicts,
    /// A member that hears of its removal stops asking.
    FenceIfRemoved,
}

impl Cluster {
    fn follows(&self, rule: RepairRule) -> bool {
        self.without_repair_rule != Some(rule)
    }

    /// The events of a start that has to regain its state; `None` if it opens its directory.
    pub fn repair_events(&self, world: &World, at: u8, among: Set) -> Option<Vec<Event>> {
        let disk = &world[at].disk;
        let purged = disk.state_lost_at?;
        let is_lost = disk.is_fenced || disk.vote.is_none() || world.is_behind_list(at, disk);
        if (is_lost && self.follows(RepairRule::FenceFirst))
            || !self.follows(RepairRule::StateBeforeRaft)
        {
            return None;
        }
        if !self.follows(RepairRule::Standing) {
            return Some(vec![Event::GiveUpState]);
        }
        if purged == 0 && !disk.log.is_empty() && self.follows(RepairRule::FromOwnLog) {
            return Some(vec![Event::RegainState { from: at }]);
        }

        let peers = elements(among).filter(|peer| {
            let runs_raft = world[*peer].process.as_ref().is_some_and(|process| process.runs_raft);
            runs_raft && world.is_same_founding(at, *peer)
        });
        Some(peers.filter_map(|peer| self.answer(world, at, peer, purged)).collect())
    }

    /// What follows from a peer's answer to a request for its state.
    fn answer(&self, world: &World, at: u8, from: u8, purged: u8) -> Option<Event> {
        let peer = &world[from];
        if membership(peer.committed()).has_removed(world[at].disk.id) {
            return self.follows(RepairRule::FenceIfRemoved).then_some(Event::GiveUpState);
        }
        let gives = peer.leads() || self.follows(RepairRule::FromAnyMember);
        let fits = peer.disk.committed >= purged || !self.follows(RepairRule::NotBeforePurged);
        (gives && fits).then_some(Event::RegainState { from })
    }

    /// Installs the state of a machine, which is its own if it replays its whole log.
    pub fn regain_state(&self, world: &mut World, at: u8, from: u8) {
        let state = world[from].committed().to_vec();
        let disk = &mut world[at].disk;
        let has_gap = disk.state_lost_at.take() > Some(state.len() as u8);
        if !disk.log.starts_with(&state) {
            let mut rest = disk.log.split_off(state.len().min(disk.log.len()));
            if self.follows(RepairRule::CutConflicts) {
                rest.clear();
            }
            disk.log = [&state[..], &rest].concat();
        }
        disk.committed = disk.committed.max(state.len() as u8);
        if self.follows(RepairRule::RaiseVote) {
            disk.vote = disk.vote.max(Some(end(&state).0));
        }

        let is_consistent = disk.log.is_sorted_by_key(|entry| entry.leader)
            && disk.vote.unwrap_or_default() >= end(&disk.log).0;
        if has_gap {
            world.violation = Some(Violation::LostWrite);
        } else if !is_consistent {
            world.violation = Some(Violation::InconsistentLog);
        }
    }
}

impl World {
    /// Fences a member that cannot regain its state.
    pub fn give_up_state(&mut self, at: u8) {
        let is_removed = membership(&self.acknowledged[0]).has_removed(self[at].disk.id);
        if !is_removed && !has(self.unsound, at) {
            self.violation = Some(Violation::SoundMemberFenced);
        }
        self.unsound |= 1 << at;
        self[at].disk.is_fenced = true;
        self[at].disk.state_lost_at = None;
    }

    /// Whether each of these machines has a state, or can get one without any other machine.
    pub fn can_regain_states(&self, machines: Set) -> bool {
        let sources =
            elements(machines).filter(|at| self[*at].disk.state_lost_at.unwrap_or(0) == 0);
        let newest = sources.map(|at| self[at].disk.committed).max();
        elements(machines).all(|at| self[at].disk.state_lost_at <= newest)
    }
}
