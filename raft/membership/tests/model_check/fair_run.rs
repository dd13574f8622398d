//! Liveness, by a bounded fair run from each state. stateright's `eventually` misses failures that
//! end in a cycle.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use raft_membership::MemberStage;

use crate::log::{Set, elements, end, has, membership, set_of, subsets};
use crate::model::{Cluster, Event};
use crate::world::{Budget, MACHINES, World};

/// Enough for a founding or a fence, a join, and a change of voters.
const ROUNDS: usize = 24;

impl Cluster {
    /// Whether each smallest majority of sound members serves while all others stay silent, and all
    /// machines do together.
    pub fn is_live(&self, world: &World) -> bool {
        if world.acknowledged[0].is_empty() {
            return world.unsound != 0 || self.serves(world, self.machines);
        }
        world.acknowledged.iter().filter(|log| !log.is_empty()).all(|acknowledged| {
            let latest = membership(acknowledged);
            let is_member = |at: &u8| {
                let disk = &world[*at].disk;
                has(latest.members, disk.id) && [0, disk.birth].contains(&latest.birth(disk.id))
            };
            // A change that is not committed yet needs its quorum too. A learner with the latest
            // log votes for nobody, and cannot campaign. Both limits are Raft's own.
            let is_majority = |machines: Set| {
                let logs = elements(machines)
                    .map(|at| &world[at].disk.log)
                    .filter(|log| end(log) > end(acknowledged));
                logs.map(|log| membership(log))
                    .chain([latest])
                    .all(|members| members.is_quorum(world.ids(machines)))
                    && world.can_regain_states(machines)
                    && elements(machines)
                        .map(|at| (end(&world[at].disk.log), world[at].is_eligible()))
                        .max()
                        .is_some_and(|(_, is_eligible)| is_eligible)
            };
            let sound = set_of(elements(self.machines & !world.unsound).filter(is_member));
            let is_smallest = |machines: &Set| {
                is_majority(*machines)
                    && elements(*machines).all(|at| !is_majority(machines & !(1 << at)))
            };
            let is_repairable = is_majority(sound) && world.acknowledged[1].is_empty();
            subsets(sound).filter(is_smallest).all(|machines| self.serves(world, machines))
                && (!is_repairable || self.serves(world, self.machines))
        })
    }

    fn serves(&self, world: &World, among: Set) -> bool {
        let mut world =
            World { budget: Budget { entries: u8::MAX, ..Budget::default() }, ..world.clone() };
        world.copy.take_if(|copy| copy.disk.is_some() || !has(among, copy.machine));
        world.unsound &= among;
        for silent in (0..MACHINES).filter(|at| !has(among, *at)) {
            world.machines[usize::from(silent)] = Arc::default();
        }

        let mut visited = Vec::new();
        for _ in 0..ROUNDS {
            let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((among, &world));
            visited.push(hash);
            if self.live.lock().unwrap().contains(&hash) || self.round(&mut world, among) {
                self.live.lock().unwrap().extend(visited);
                return true;
            }
        }
        false
    }

    /// Every machine takes its next steps. Returns whether all have committed a new entry after
    /// those that were acknowledged.
    pub fn round(&self, world: &mut World, among: Set) -> bool {
        for at in elements(among) {
            let stage = |world: &World| {
                world[at].process.as_ref().map(|process| process.check.stage().clone())
            };
            let before = stage(world);
            for event in self.start_events(world, at, among) {
                if stage(world) == before {
                    self.apply(world, at, event);
                }
                // One answer ends a repair, which has no stage.
                if matches!(event, Event::RegainState { .. } | Event::GiveUpState) {
                    break;
                }
            }
        }

        let is_followed = |world: &World, at: u8| {
            world[at].leads()
                && world.has_quorum(at, world.followers(at) & among)
                && set_of(world.listeners(at)) & among & !world.followers(at) == 0
        };
        if !elements(among).any(|at| is_followed(world, at)) {
            let candidates = elements(among).filter(|at| {
                world.may_campaign(*at) && world.has_quorum(*at, world.electors(*at) & among)
            });
            if let Some(best) =
                candidates.max_by_key(|at| (end(&world[*at].disk.log), MACHINES - at))
            {
                // Answers tell a candidate of higher terms.
                world[best].disk.vote = elements(among).map(|at| world[at].vote()).max();
                world.elect(best, world.electors(best) & among);
            }
        }
        let Some(leader) = elements(among).find(|at| is_followed(world, *at)) else { return false };
        for at in elements(among & !(1 << leader) & !world.followers(leader)) {
            if let Some(join @ Event::Join { .. }) = self.raft_events(world, at, among).pop() {
                self.apply(world, at, join);
            }
        }
        if !world[leader].leads() {
            return false;
        }
        let followers = world.followers(leader) & among;
        world.append(leader, followers, world[leader].membership());

        let has_left = |at: u8| {
            world[at]
                .process
                .as_ref()
                .is_some_and(|process| *process.check.stage() == MemberStage::Out)
        };
        world.violation.is_none() && elements(among & !followers & !(1 << leader)).all(has_left)
    }
}
