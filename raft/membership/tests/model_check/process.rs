//! A process: the steps of its start and its questions. This does for the model what
//! `raft/node/src/membership_check` does for the product.

use raft_membership::{
    Birth, Decision, Disk, Log, Loss, MemberId, MemberStage, MembershipCheck, PeerReport, Position,
    Reply, Settings,
};

use crate::log::{
    Entry, Membership, Set, ballot, birth, elements, end, has, member_id, membership, position,
};
use crate::model::Cluster;
use crate::world::{Directory, Process, Violation, World};

impl World {
    pub fn log(&self, at: u8) -> Log<u8> {
        let machine = &self[at];
        let latest = machine.membership();
        let masters = elements(latest.members).map(|id| (member_id(id).unwrap(), self.home(id)));
        let is_only_voter = latest.voters == [1 << machine.disk.id; 2];
        Log {
            vote: ballot(machine.vote()),
            last: position(end(&machine.disk.log)),
            masters: masters.filter(|(_, home)| *home != at).collect(),
            is_only_voter,
            lineage: None,
            is_ready: is_only_voter && machine.leads(),
            last_id: member_id(latest.last_id),
        }
    }

    fn draw_birth(&mut self, at: u8) -> u8 {
        self[at].births += 1;
        self[at].births * 4 + at
    }

    /// Stores the id, and starts Raft.
    pub fn run_raft(&mut self, at: u8) {
        let machine = &mut self[at];
        machine.disk.id = machine.process().check.id().map_or(0, MemberId::get) as u8;
        machine.disk.vote.get_or_insert((0, machine.disk.id));
        machine.process().runs_raft = true;
    }

    pub fn write_first_entry(&mut self, at: u8) {
        if let Some(membership) = self[at].process().founding.take() {
            self[at].disk.log = vec![Entry { leader: (0, 0), serial: 0, membership }];
        }
    }

    /// The leader commits a new learner with these followers.
    pub fn join(&mut self, at: u8, leader: u8, followers: Set) {
        let mut next = self[leader].membership();
        next.last_id += 1;
        next.members |= 1 << next.last_id;
        self.homes[usize::from(next.last_id)] = at;
        self.append(leader, followers, next);
        self[at].disk = Directory { birth: self.draw_birth(at), ..Directory::default() };
        self[at].process().check.advance(&Decision::Begin(member_id(next.last_id).unwrap()));
        self.unsound &= !(1 << at);
        self.copy.take_if(|copy| copy.machine == at);
        self.run_raft(at);
    }
}

impl Cluster {
    /// Opens the data directory.
    pub fn open(&self, world: &mut World, at: u8) {
        if world[at].disk.birth == 0 {
            world[at].disk.birth = world.draw_birth(at);
        }
        let machine = &world[at];
        let founders = (0..self.founders).filter(|other| *other != at);
        let listed = elements(machine.list.peers).collect();
        let settings = if at < self.founders {
            let founders = founders.map(|other| (member_id(other + 1).unwrap(), other)).collect();
            Settings { founder: member_id(at + 1), founders, listed, ..Settings::default() }
        } else {
            Settings { peers: founders.take(1).collect(), listed, ..Settings::default() }
        };
        let is_owner = machine.list.owner == (machine.disk.id, machine.disk.birth);
        let disk = Disk {
            id: member_id(machine.disk.id),
            birth: birth(machine.disk.birth),
            has_vote: machine.disk.vote.is_some(),
            last: position(end(&machine.disk.log)),
            listed: if is_owner { position(machine.list.stored) } else { Position::default() },
            damage: machine.disk.is_fenced.then(String::new),
        };
        let check = MembershipCheck::new(settings, disk);
        world[at].process = Some(Process {
            check,
            runs_raft: false,
            founding: None,
            leads: false,
            stored: Default::default(),
        });
    }

    /// One question and its reply.
    pub fn ask(&self, world: &mut World, at: u8, to: u8) {
        let id = world[at].process.as_ref().unwrap().check.id().map_or(0, MemberId::get) as u8;
        let Some(reply) = self.reply(world, at, id, to) else { return };
        let is_unknown = match reply {
            Reply::Absent => false,
            Reply::Empty(_) | Reply::Lost => id > self.founders,
            Reply::Member(_) => id > world[to].membership().last_id,
        };
        if is_unknown && !world[to].is_active() {
            world[to].process().check.hear_caller(at);
        }
        world[at].process().check.hear(to, reply);
    }

    fn reply(&self, world: &World, at: u8, id: u8, to: u8) -> Option<Reply<u8>> {
        let peer = &world[to];
        let Some(process) = &peer.process else { return Some(Reply::Absent) };
        if !process.runs_raft {
            return process.check.reply();
        }
        let is_founder = peer.disk.id <= self.founders;
        if is_founder && peer.disk.log.is_empty() {
            return birth(peer.disk.birth).map(Reply::Empty);
        }
        if !world.is_same_founding(at, to) {
            return Some(Reply::Absent);
        }

        let mut report = PeerReport {
            is_formed: peer.disk.committed > 0 || !is_founder,
            your_birth: birth(peer.membership().birth(id)),
            ..PeerReport::default()
        };
        // No rule for a process without an id reads the rest, which would only multiply the states.
        if matches!(
            world[at].process.as_ref()?.check.stage(),
            MemberStage::Checking | MemberStage::Active
        ) {
            let log = world.log(to);
            report = PeerReport {
                id: member_id(peer.disk.id),
                vote: log.vote,
                last: log.last,
                masters: log.masters.into_iter().filter(|(_, home)| *home != at).collect(),
                you_stored: position(process.stored[usize::from(id)]),
                you_were_removed: membership(peer.committed()).has_removed(id),
                ..report
            };
        }
        Some(Reply::Member(report))
    }

    pub fn decision(&self, world: &World, at: u8) -> Option<Decision<u8>> {
        Some(world[at].process.as_ref()?.check.decide_by(&self.rules, &world.log(at)).1)
    }

    /// Carries out decisions until the process needs another event.
    pub fn decide(&self, world: &mut World, at: u8) {
        while let Some(decision) = self.decision(world, at) {
            let runs_raft = world[at].process.as_ref().is_some_and(|process| process.runs_raft);
            match &decision {
                Decision::Wait(_) | Decision::Join(_) => return,
                Decision::Activate(_) | Decision::Leave if !runs_raft => return,
                Decision::Activate(vote) => {
                    world[at].disk.vote = Some((vote.term as u8, vote.candidate_number() as u8));
                    world.copy.take_if(|copy| copy.machine == at && copy.disk.is_none());
                }
                Decision::Found(others) => self.found(world, at, others),
                Decision::Fence(loss) => {
                    if !has(world.unsound, at) {
                        world.violation = Some(Violation::SoundMemberFenced);
                    }
                    world[at].disk.is_fenced |=
                        !matches!(loss, Loss::LogDeleted | Loss::BehindList);
                    world.copy.take_if(|copy| copy.machine == at && copy.disk.is_none());
                    if runs_raft {
                        return world.end_process(at);
                    }
                }
                Decision::GiveUp(_) => return world.end_process(at),
                Decision::AskAgain(_)
                | Decision::Resume(_)
                | Decision::Begin(_)
                | Decision::Leave
                | Decision::Stay => {}
            }
            world[at].process().check.advance(&decision);
            if decision == Decision::Stay {
                return;
            }
        }
    }

    fn found(&self, world: &mut World, at: u8, others: &[(MemberId, Birth)]) {
        let mut births = [0; 4];
        births[usize::from(at) + 1] = world[at].disk.birth;
        others.iter().for_each(|(id, birth)| births[id.get() as usize] = birth.get() as u8);
        if world.acknowledged[0].first().is_some_and(|first| first.membership.births != births) {
            world.violation = Some(Violation::SecondFounding);
        }
        // openraft writes no first entry after a vote.
        if world[at].vote().0 == 0 && world[at].disk.log.is_empty() {
            world[at].process().founding = Some(Membership::founded(births, self.founders));
        }
    }
}
