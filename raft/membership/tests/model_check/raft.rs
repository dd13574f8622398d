//! Raft in large steps: an election or an entry reaches any set of members at once. Leaving members
//! out models partitions.

use raft_membership::is_same_founding;

use crate::faults::BACKUP_BIRTH;
use crate::log::{Entry, Membership, Set, birth, elements, end, has, membership, set_of};
use crate::world::{MACHINES, Violation, World};

impl World {
    pub fn is_same_founding(&self, one: u8, other: u8) -> bool {
        let founder = self[one].disk.id.min(self[other].disk.id);
        let recorded = |machine: u8| birth(membership(self[machine].committed()).birth(founder));
        is_same_founding(recorded(one), recorded(other))
    }

    /// Whether a member addresses the one on this machine, and the header passes.
    pub fn addresses(&self, from: u8, to: u8) -> bool {
        let id = self[to].disk.id;
        from != to
            && has(self[from].membership().members, id)
            && self.is_same_founding(from, to)
            && !membership(self[to].committed()).has_removed(self[from].disk.id)
    }

    pub fn listeners(&self, from: u8) -> impl Iterator<Item = u8> {
        (0..MACHINES).filter(move |to| self[*to].is_active() && self.addresses(from, *to))
    }

    pub fn may_campaign(&self, machine: u8) -> bool {
        self[machine].is_active() && self[machine].is_eligible()
    }

    /// The machines that would vote for a candidate.
    pub fn electors(&self, candidate: u8) -> Set {
        let own = &self[candidate];
        let voters =
            self.listeners(candidate).filter(|to| own.membership().is_voter(self[*to].disk.id));
        set_of(voters.filter(|to| end(&self[*to].disk.log) <= end(&own.disk.log)))
    }

    /// The machines that would accept a leader's entries.
    pub fn followers(&self, leader: u8) -> Set {
        set_of(self.listeners(leader).filter(|to| self[*to].vote() <= self[leader].vote()))
    }

    pub fn has_quorum(&self, machine: u8, others: Set) -> bool {
        self[machine].membership().is_quorum(self.ids(others | (1 << machine)))
    }

    /// The candidate takes the lowest term that these voters accept.
    pub fn elect(&mut self, candidate: u8, voters: Set) {
        let id = self[candidate].disk.id;
        let needed = elements(voters)
            .map(|voter| self[voter].vote())
            .map(|(term, other)| term + u8::from(other > id));
        let vote = (needed.fold(self[candidate].vote().0 + 1, u8::max), id);
        let all = voters | (1 << candidate);
        if self[candidate].disk.state_lost_at.is_some() {
            // It would answer reads from an empty state.
            self.violation = Some(Violation::LostWrite);
        }
        for machine in elements(all) {
            self[machine].disk.vote = Some(vote);
            self[machine].process().leads = machine == candidate;
            self[machine].process().founding = None;
        }
        self.witness(all);
    }

    /// The membership after autopilot's next change. It replaces `leaving`, and each id that has a
    /// successor on its machine.
    pub fn next_membership(&self, leader: u8, leaving: Set) -> Membership {
        let own = &self[leader];
        let mut next = own.membership();
        if end(own.committed()) != (own.vote(), own.disk.log.len() as u8) {
            return next;
        }
        if next.voters[0] != next.voters[1] {
            next.members &= !next.voters[0] | next.voters[1];
            next.voters[0] = next.voters[1];
            return next;
        }

        let is_replaced =
            |id: u8| elements(next.members).any(|new| new > id && self.home(new) == self.home(id));
        let wanted = set_of(elements(next.members & !leaving).filter(|id| !is_replaced(*id)));
        let learners = wanted & !next.voters[0];
        if wanted.count_ones() == 3
            && has(wanted, own.disk.id)
            && learners & !self.ids(self.followers(leader)) == 0
        {
            next.voters[1] = wanted;
        }
        next
    }

    /// The leader appends an entry, and these followers store its log. A quorum commits it, and
    /// learns who has stored it.
    pub fn append(&mut self, leader: u8, followers: Set, membership: Membership) {
        let vote = self[leader].vote();
        let serial = self.budget.entries;
        self[leader].disk.log.push(Entry { leader: vote, serial, membership });
        let log = self[leader].disk.log.clone();
        for follower in elements(followers) {
            if !log.starts_with(self[follower].committed()) {
                self.violation = Some(Violation::LostWrite);
                return;
            }
            self[follower].disk.log.clone_from(&log);
            self[follower].disk.vote = Some(vote);
            self[follower].process().leads = false;
            self[follower].process().founding = None;
        }
        let all = followers | (1 << leader);
        if self.has_quorum(leader, followers) {
            self.commit(leader, all, log);
        } else if followers == 0 {
            return;
        }
        self.witness(all);
    }

    fn commit(&mut self, leader: u8, holders: Set, log: Vec<Entry>) {
        let latest = membership(&log);
        let changed =
            log.iter().rposition(|entry| entry.membership != latest).map_or(0, |before| before + 1);
        let homes = set_of(elements(latest.members).map(|id| self.home(id)));
        self[leader].process().leads = latest.is_voter(self[leader].disk.id);
        let mut stored = self[leader].process().stored;
        elements(self.ids(holders)).for_each(|id| stored[usize::from(id)] = end(&log));
        for holder in elements(holders) {
            let machine = &mut self[holder];
            machine.disk.committed = log.len() as u8;
            machine.list.peers = homes & !(1 << holder);
            machine.list.owner = (machine.disk.id, machine.disk.birth);
            machine.list.stored = end(&log[..=changed]);
            for (known, told) in machine.process().stored.iter_mut().zip(stored) {
                *known = told.max(*known);
            }
        }

        let acknowledged = &mut self.acknowledged[usize::from(latest.births[1] == BACKUP_BIRTH)];
        if !log.starts_with(acknowledged) {
            self.violation = Some(Violation::LostWrite);
        }
        *acknowledged = log;
    }
}
