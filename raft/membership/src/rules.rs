//! The rules of the membership check, in their order. The first one that applies decides.
//!
//! `tests/model_check` removes each rule in turn, and expects a counterexample or names the test
//! that then fails. The comment of each safety rule has the order of events that it prevents.
//! There, A is this member, and B and C are the others.

use crate::decision::{Decision, Loss, Wait};
use crate::facts::{Disk, Log, PeerReport, Reply};
use crate::ids::{Birth, MemberId};
use crate::machine::{MemberStage, MembershipCheck};

/// One rule.
#[derive(Clone)]
pub struct Rule<A> {
    /// Its name in the debug log and in the manual.
    pub name: &'static str,
    pub(crate) apply: fn(&MembershipCheck<A>, &Log<A>) -> Ruling<A>,
}

/// `None` if the rule does not apply.
type Ruling<A> = Option<Decision<A>>;

impl<A: Clone + Default + Ord> Rule<A> {
    /// All rules, in their order.
    pub const ALL: [Self; 21] = [
        // What the disk alone decides.
        Self { name: "damaged", apply: MembershipCheck::damaged },
        Self { name: "log-deleted", apply: MembershipCheck::log_deleted },
        Self { name: "behind-list", apply: MembershipCheck::behind_list },
        Self { name: "foreign-log", apply: MembershipCheck::foreign_log },
        Self { name: "has-log", apply: MembershipCheck::has_log },
        // Without an id.
        Self { name: "granted", apply: MembershipCheck::granted },
        Self { name: "late-founder", apply: MembershipCheck::late_founder },
        Self { name: "join", apply: MembershipCheck::join_cluster },
        Self { name: "listen-first", apply: MembershipCheck::listen_first },
        Self { name: "no-peers", apply: MembershipCheck::no_peers },
        Self { name: "cluster-exists", apply: MembershipCheck::cluster_exists },
        Self { name: "all-founders", apply: MembershipCheck::all_founders },
        Self { name: "ask-twice", apply: MembershipCheck::ask_twice },
        Self { name: "found", apply: MembershipCheck::found },
        // With an id.
        Self { name: "removed", apply: MembershipCheck::removed },
        Self { name: "lost-entries", apply: MembershipCheck::lost_entries },
        Self { name: "lost-campaign", apply: MembershipCheck::lost_campaign },
        Self { name: "lost-member", apply: MembershipCheck::lost_member },
        Self { name: "alone", apply: MembershipCheck::alone },
        Self { name: "witnesses", apply: MembershipCheck::await_witnesses },
        Self { name: "activate", apply: MembershipCheck::activate },
    ];
}

impl<A: Clone + Default + Ord> MembershipCheck<A> {
    /// Prevents: A and B commit a write. A's log is damaged there. A votes for C, which lacks the
    /// write.
    fn damaged(&self, _: &Log<A>) -> Ruling<A> {
        self.disk()?.damage.clone().map(|why| Decision::Fence(Loss::Damage(why)))
    }

    /// A restored backup has a state and no vote.
    ///
    /// Prevents: A and B commit a write. A's log is deleted. A votes for C, which lacks the write.
    fn log_deleted(&self, _: &Log<A>) -> Ruling<A> {
        let disk = self.disk()?;
        (disk.id.is_some() && !disk.has_vote && disk.last.entries == 0)
            .then_some(Decision::Fence(Loss::LogDeleted))
    }

    /// The member list is the one witness that outlasts a restart of all masters. A lone master may
    /// go back to any copy.
    ///
    /// Prevents: A's disk is copied while A is alone. B and C join, and commit a write. All stop,
    /// and the copy is put back. A elects itself, and serves without the write.
    fn behind_list(&self, _: &Log<A>) -> Ruling<A> {
        let disk = self.disk()?;
        (disk.last.lacks(disk.listed) && !self.settings.listed.is_empty())
            .then_some(Decision::Fence(Loss::BehindList))
    }

    /// Prevents: A loses `identity`, and joins another cluster. Its old entries have that cluster's
    /// terms and indexes, so Raft keeps them.
    fn foreign_log(&self, _: &Log<A>) -> Ruling<A> {
        let disk = self.disk()?;
        (self.settings.granted.is_some() && disk.last.entries > 0)
            .then_some(Decision::Fence(Loss::ForeignLog))
    }

    /// A founder without entries does not know whether its founding came about.
    fn has_log(&self, _: &Log<A>) -> Ruling<A> {
        let disk = self.disk()?;
        let id = disk.id?;
        let has_joined = self.settings.founder != Some(id);
        (disk.last.entries > 0 || has_joined).then_some(Decision::Resume(id))
    }

    fn granted(&self, _: &Log<A>) -> Ruling<A> {
        self.settings.granted.map(Decision::Begin)
    }

    /// The membership need not be committed: its commit may wait for this very member.
    fn late_founder(&self, _: &Log<A>) -> Ruling<A> {
        let id = self.founder()?;
        self.reports().any(|(_, peer)| self.is_founder_for(peer)).then_some(Decision::Resume(id))
    }

    fn join_cluster(&self, _: &Log<A>) -> Ruling<A> {
        let formed = self.reports().filter(|(_, peer)| peer.is_formed);
        let members: Vec<A> = formed.map(|(address, _)| address.clone()).collect();
        (self.needs_id() && !members.is_empty()).then_some(Decision::Join(members))
    }

    /// Members keep calling a lost voter. That is the only sign of a cluster for a master that
    /// knows no other.
    ///
    /// Prevents: A founds a cluster alone, and B and C join. A loses its directory and its list,
    /// and founds a second one.
    fn listen_first(&self, _: &Log<A>) -> Ruling<A> {
        (self.needs_id() && !self.is_overdue && self.settings.founders.is_empty())
            .then_some(Decision::Wait(Wait::Callers))
    }

    fn no_peers(&self, log: &Log<A>) -> Ruling<A> {
        let loss = match &self.stage {
            MemberStage::Fenced(loss) => loss.clone(),
            MemberStage::Opened(_) if self.settings.forbids_founding => Loss::Emptied,
            _ => return None,
        };
        self.questions(log).is_empty().then_some(Decision::GiveUp(loss))
    }

    /// Empty founders prove nothing about members that joined later.
    ///
    /// Prevents: A founds a cluster alone, and B and C join. A is emptied while they are down. All
    /// founders are empty, so A founds a second one.
    fn cluster_exists(&self, log: &Log<A>) -> Ruling<A> {
        let is_founder =
            |address: &A| self.settings.founders.iter().any(|(_, founder)| founder == address);
        let has_grown = !self.settings.listed.iter().all(is_founder) || !self.callers.is_empty();
        let has_begun =
            self.replies.values().any(|reply| matches!(reply, Reply::Lost | Reply::Member(_)));
        let exists =
            self.founder().is_none() || self.settings.forbids_founding || has_grown || has_begun;
        (self.needs_id() && exists)
            .then(|| Decision::Wait(Wait::Cluster(self.questions(log).into_iter().collect())))
    }

    /// Prevents: A and B are emptied while C is down. They are a majority of the founders, and
    /// found a second cluster.
    fn all_founders(&self, _: &Log<A>) -> Ruling<A> {
        self.founder()?;
        let addresses = self.settings.founders.iter().map(|(_, address)| address);
        let silent: Vec<A> =
            addresses.filter(|address| self.birth_at(address).is_none()).cloned().collect();
        (!silent.is_empty()).then_some(Decision::Wait(Wait::Founders(silent)))
    }

    /// Replies arrive at different times. Two equal rounds show that all founders were empty at one
    /// moment.
    ///
    /// Prevents: A hears that B is empty. B and C found a cluster. C is emptied, and A hears that
    /// too. A founds a second one.
    fn ask_twice(&self, _: &Log<A>) -> Ruling<A> {
        self.founder()?;
        let births = self.founder_births();
        (births != self.births).then_some(Decision::AskAgain(births))
    }

    fn found(&self, _: &Log<A>) -> Ruling<A> {
        self.founder().map(|_| Decision::Found(self.founder_births()))
    }

    /// The log does not tell a removed member, because the leader stops sending it. A caller that
    /// this member does not know may belong to the cluster that this one was restored from, and
    /// must not stop it.
    fn removed(&self, log: &Log<A>) -> Ruling<A> {
        let known = || log.masters.iter().map(|(_, address)| address).chain(self.configured());
        let mut peers =
            self.reports().filter(|(address, _)| known().any(|known| known == *address));
        let is_removed = !log.is_ready && peers.any(|(_, peer)| peer.you_were_removed);
        (self.has_id() && is_removed).then_some(Decision::Leave)
    }

    /// Committed entries never leave a log.
    ///
    /// Prevents: A's disk is copied. A and B commit a write. The copy is put back. A votes for C,
    /// which lacks the write.
    fn lost_entries(&self, log: &Log<A>) -> Ruling<A> {
        let mut remembered = self.reports().map(|(_, peer)| peer.you_stored).chain([self.stored]);
        let stored = remembered.find(|stored| log.last.lacks(*stored))?;
        self.has_id().then_some(Decision::Fence(Loss::Entries { last: log.last, stored }))
    }

    /// A candidate stores its vote before it asks for others.
    ///
    /// Prevents: A's disk is copied. A wins a term, and sends B an entry. The copy is put back. A
    /// wins the same term, and writes another entry with that term and index.
    fn lost_campaign(&self, log: &Log<A>) -> Ruling<A> {
        let mut votes = self.reports().map(|(_, peer)| peer.vote);
        let vote = votes.find(|vote| vote.candidate == self.id && vote.term > log.vote.term)?;
        self.is_checking().then_some(Decision::Fence(Loss::Campaign(vote.term)))
    }

    /// The only voter has committed every change of its cluster, so it knows every id. A cluster
    /// that has replaced it has forgotten its birth, and data of 0.3.0 and earlier have no lineage.
    ///
    /// Prevents: A's whole machine is copied while A is alone. B and C join. The copy is put back.
    /// A serves beside them forever.
    fn lost_member(&self, log: &Log<A>) -> Ruling<A> {
        let is_ours = |peer: &PeerReport<A>| {
            self.is_founder_for(peer) || (log.lineage.is_some() && peer.lineage == log.lineage)
        };
        let (_, peer) = self.reports().find(|(_, peer)| is_ours(peer) && peer.id > log.last_id)?;
        (log.is_ready && log.is_only_voter).then_some(Decision::Fence(Loss::Member(peer.id?)))
    }

    /// A member cannot serve alone, so it loses nothing by waiting for witnesses that its log does
    /// not name.
    ///
    /// Prevents: a copy of A is put back, and starts before its network. The wait for witnesses
    /// passes. A then meets C first, and votes for it.
    fn alone(&self, log: &Log<A>) -> Ruling<A> {
        let is_alone = self.is_checking() && !self.has_contact(log);
        is_alone.then(|| Decision::Wait(Wait::Contact(self.questions(log).into_iter().collect())))
    }

    /// Prevents: A and B commit a write, and an older copy of A is put back. C answers first, and
    /// gets A's vote before B's answer arrives.
    fn await_witnesses(&self, log: &Log<A>) -> Ruling<A> {
        let silent: Vec<A> = self.awaited_witnesses(log).into_iter().collect();
        (!silent.is_empty()).then_some(Decision::Wait(Wait::Witnesses(silent)))
    }

    /// Nobody remembers the votes that this member gave. But each of its candidates has a vote that
    /// is at least as high.
    ///
    /// Prevents: C leads. A's disk is copied. A elects B, and the copy is put back. A stores C's
    /// next entry, so C commits a write that B then overwrites.
    fn activate(&self, log: &Log<A>) -> Ruling<A> {
        let votes = self
            .reports()
            .map(|(_, peer)| peer.vote)
            .filter(|vote| vote.term > 0 && vote.candidate != self.id);
        self.is_checking().then(|| Decision::Activate(votes.fold(log.vote, Ord::max)))
    }

    fn disk(&self) -> Option<&Disk> {
        if let MemberStage::Opened(disk) = &self.stage { Some(disk) } else { None }
    }

    /// The id with which this process may still found a cluster.
    fn founder(&self) -> Option<MemberId> {
        self.disk().and(self.settings.founder)
    }

    fn birth_at(&self, address: &A) -> Option<Birth> {
        if let Reply::Empty(birth) = self.replies.get(address)? { Some(*birth) } else { None }
    }

    fn founder_births(&self) -> Vec<(MemberId, Birth)> {
        self.settings
            .founders
            .iter()
            .filter_map(|(id, address)| Some((*id, self.birth_at(address)?)))
            .collect()
    }

    /// Whether a peer's membership has this very directory as a founder.
    fn is_founder_for(&self, peer: &PeerReport<A>) -> bool {
        self.birth.is_some() && peer.your_birth == self.birth
    }
}
