//! The state of one process's membership check, and the events that change it.

use std::collections::{BTreeMap, BTreeSet};

use crate::decision::{Decision, Loss};
use crate::facts::{Disk, Log, PeerReport, Position, Reply, Settings};
use crate::ids::{Birth, MemberId};
use crate::rules::Rule;

/// How far a process has come.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MemberStage {
    /// It has opened its data directory, and has no id that it may use.
    Opened(Disk),
    /// It had an id, and needs a new one.
    Fenced(Loss),
    /// It has an id, and asks whether its disk is current.
    Checking,
    /// It takes part in Raft.
    Active,
    /// It has ended, or was removed.
    Out,
}

/// The membership check of one process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MembershipCheck<A> {
    pub(crate) settings: Settings<A>,
    pub(crate) stage: MemberStage,
    pub(crate) id: Option<MemberId>,
    pub(crate) birth: Option<Birth>,
    pub(crate) replies: BTreeMap<A, Reply<A>>,
    /// Members that have called, and that this one does not know.
    pub(crate) callers: BTreeSet<A>,
    /// Whether a leader or a candidate has called.
    pub(crate) is_needed: bool,
    /// What a leader said that this member had stored.
    pub(crate) stored: Position,
    /// The other founders' births in the previous round of questions.
    pub(crate) births: Vec<(MemberId, Birth)>,
    /// Whether the timer of this stage has run out.
    pub(crate) is_overdue: bool,
}

impl<A: Clone + Default + Ord> MembershipCheck<A> {
    /// The membership check of a process that has opened its data directory.
    pub fn new(mut settings: Settings<A>, disk: Disk) -> Self {
        assert!(
            settings.founder.is_none() || settings.granted.is_none(),
            "a founder does not join through the API"
        );
        if disk.id.is_some() {
            settings.granted = None;
        }
        Self {
            id: disk.id.or(settings.founder),
            birth: disk.birth,
            settings,
            stage: MemberStage::Opened(disk),
            replies: BTreeMap::new(),
            callers: BTreeSet::new(),
            is_needed: false,
            stored: Position::default(),
            births: Vec::new(),
            is_overdue: false,
        }
    }

    pub fn stage(&self) -> &MemberStage {
        &self.stage
    }

    /// The id under which it asks.
    pub fn id(&self) -> Option<MemberId> {
        self.id
    }

    /// What it replies to its peers while Raft does not run. `None` is "I do not know yet".
    pub fn reply(&self) -> Option<Reply<A>> {
        match &self.stage {
            MemberStage::Opened(_) => match self.decide(&Log::default()).1 {
                Decision::Fence(_) | Decision::Resume(_) | Decision::Begin(_) => None,
                _ => self.birth.map(Reply::Empty),
            },
            MemberStage::Fenced(_) => Some(Reply::Lost),
            MemberStage::Checking | MemberStage::Active | MemberStage::Out => None,
        }
    }

    /// The addresses to ask.
    pub fn questions(&self, log: &Log<A>) -> BTreeSet<A> {
        if log.is_ready {
            return self.callers.clone();
        }
        self.witnesses(log).chain(self.configured()).cloned().collect()
    }

    /// The witnesses that have not replied, until the wait for them has passed.
    pub fn awaited_witnesses(&self, log: &Log<A>) -> BTreeSet<A> {
        if !self.is_checking() || self.is_overdue {
            return BTreeSet::new();
        }
        self.witnesses(log).filter(|peer| !self.replies.contains_key(peer)).cloned().collect()
    }

    /// Takes in a peer's reply. What a peer has said still counts after its process has ended.
    pub fn hear(&mut self, address: A, mut reply: Reply<A>) {
        // A stranger that follows this member's id may follow a clone of it, which must not stop
        // the original.
        let follows_own_id =
            matches!(&reply, Reply::Member(peer) if peer.vote.candidate == self.id);
        if follows_own_id && self.stage == MemberStage::Active && self.callers.contains(&address) {
            reply = Reply::Absent;
        }
        if reply != Reply::Absent || !self.replies.contains_key(&address) {
            self.replies.insert(address, reply);
        }
    }

    /// Takes in a call from a member that is neither a founder nor in this member's log.
    pub fn hear_caller(&mut self, address: A) {
        self.callers.insert(address);
    }

    /// Takes in a call from a leader or a candidate, and what it says that this member had stored.
    pub fn hear_request(&mut self, stored: Position) {
        self.is_needed |= self.stage == MemberStage::Checking;
        self.stored = self.stored.max(stored);
    }

    /// Whether the timer of this stage runs: the founding delay without an id, and the wait for
    /// witnesses with one. Time in isolation does not count, because the silence is then this
    /// member's own.
    pub fn is_timer_running(&self, log: &Log<A>) -> bool {
        match self.stage {
            MemberStage::Opened(_) | MemberStage::Fenced(_) => !self.is_overdue,
            MemberStage::Checking => !self.is_overdue && self.has_contact(log),
            MemberStage::Active | MemberStage::Out => false,
        }
    }

    /// The timer has run out.
    pub fn time_out(&mut self) {
        self.is_overdue = true;
    }

    /// The decision of the first rule that applies, and the rule's name. `log` must have been read
    /// after the replies arrived.
    pub fn decide(&self, log: &Log<A>) -> (&'static str, Decision<A>) {
        self.decide_by(&Rule::ALL, log)
    }

    /// As [`MembershipCheck::decide`], by some of the rules.
    pub fn decide_by(&self, rules: &[Rule<A>], log: &Log<A>) -> (&'static str, Decision<A>) {
        let decided = rules.iter().find_map(|rule| Some((rule.name, (rule.apply)(self, log)?)));
        decided.unwrap_or(("stay", Decision::Stay))
    }

    /// Moves on by a decision. After [`Decision::Join`], that means that no id was granted.
    ///
    /// # Panics
    /// If the decision is impossible at this stage.
    pub fn advance(&mut self, decision: &Decision<A>) {
        self.assert_possible(decision);
        match decision {
            Decision::Wait(_) => {}
            // Their cluster still exists. Each is asked for an id again after its next reply.
            Decision::Join(members) => {
                for address in members {
                    self.replies.insert(address.clone(), Reply::Member(PeerReport::default()));
                }
            }
            Decision::AskAgain(births) => {
                self.replies.clear();
                self.births.clone_from(births);
            }
            Decision::Stay => self.callers.retain(|caller| !self.replies.contains_key(caller)),
            Decision::Resume(_) => self.enter(MemberStage::Checking),
            Decision::Begin(id) => {
                self.id = Some(*id);
                self.settings.granted = None;
                self.stored = Position::default();
                self.enter(MemberStage::Active);
            }
            Decision::Found(_) | Decision::Activate(_) => self.enter(MemberStage::Active),
            Decision::Fence(loss) => self.enter(MemberStage::Fenced(loss.clone())),
            Decision::Leave | Decision::GiveUp(_) => self.enter(MemberStage::Out),
        }

        if self.stage == MemberStage::Active {
            self.replies.clear();
        }
    }

    /// The invariants that no order of events may break, whatever peers say.
    fn assert_possible(&self, decision: &Decision<A>) {
        let is_opened = matches!(self.stage, MemberStage::Opened(_));
        match decision {
            Decision::AskAgain(_) | Decision::Found(_) => {
                assert!(
                    is_opened && self.settings.founder.is_some(),
                    "only a starting founder founds a cluster"
                );
                assert!(!self.settings.forbids_founding, "a known cluster is not founded again");
            }
            Decision::Resume(id) => {
                assert!(is_opened && self.id == Some(*id), "only a start resumes, under its own id")
            }
            Decision::Begin(_) | Decision::Join(_) | Decision::GiveUp(_) => {
                assert!(self.needs_id(), "a member is fenced before it gives up its id");
            }
            Decision::Activate(_) => {
                assert!(self.is_checking(), "an old id takes part only after its check")
            }
            Decision::Leave => assert!(self.has_id(), "only a member is removed"),
            Decision::Fence(_) => assert!(is_opened || self.has_id(), "a directory is fenced once"),
            Decision::Wait(_) => {
                assert!(self.stage != MemberStage::Active, "an active member waits for nobody")
            }
            Decision::Stay => {}
        }
    }

    pub(crate) fn needs_id(&self) -> bool {
        matches!(self.stage, MemberStage::Opened(_) | MemberStage::Fenced(_))
    }

    pub(crate) fn has_id(&self) -> bool {
        matches!(self.stage, MemberStage::Checking | MemberStage::Active)
    }

    pub(crate) fn is_checking(&self) -> bool {
        self.stage == MemberStage::Checking
    }

    fn enter(&mut self, stage: MemberStage) {
        self.stage = stage;
        self.replies.clear();
        self.births.clear();
        self.is_needed = false;
        self.is_overdue = false;
    }

    /// The addresses from the settings and the member list.
    pub(crate) fn configured(&self) -> impl Iterator<Item = &A> {
        let Settings { founders, peers, listed, .. } = &self.settings;
        founders.iter().map(|(_, address)| address).chain(peers).chain(listed)
    }

    /// The replies of members.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (&A, &PeerReport<A>)> {
        self.replies.iter().filter_map(|(address, reply)| match reply {
            Reply::Member(report) => Some((address, report)),
            _ => None,
        })
    }

    /// The members that may remember more of this one than its disk has: the masters in its log or
    /// in a later one, and callers.
    pub(crate) fn witnesses<'a>(&'a self, log: &'a Log<A>) -> impl Iterator<Item = &'a A> {
        let later = self
            .reports()
            .filter(|(_, peer)| peer.last > log.last)
            .flat_map(|(_, peer)| &peer.masters);
        let unknown = later.filter(|(id, _)| log.masters.iter().all(|(known, _)| known != id));
        log.masters.iter().chain(unknown).map(|(_, address)| address).chain(&self.callers)
    }

    pub(crate) fn has_contact(&self, log: &Log<A>) -> bool {
        let is_present = |reply: &Reply<A>| *reply != Reply::Absent;
        log.is_only_voter || self.is_needed || self.replies.values().any(is_present)
    }
}
