//! The inquiry: asks the peers that the membership check wants to hear, runs its timer, and logs
//! its decisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use planted_bugs::planted;
use raft_membership::{
    Ballot, Decision, Disk, Log, MemberStage, MembershipCheck, Position, Reply, Wait,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Code, Status};

use crate::config::NodeConfig;
use crate::election::quorum_loss::Reminder;
use crate::membership_check::facts;
use crate::membership_check::gate::Gate;
use crate::peer::connections::Peers;
use crate::peer::discovery::root_cause;
use crate::peer::hello::{TIMEOUT, hello};

/// The pause between questions to one address. It can delay a start by this much.
pub(super) const ASK_EVERY: Duration = Duration::from_millis(50);

/// The pause between questions during an election or a repair, which they must not slow down.
const BUSY_ASK_EVERY: Duration = Duration::from_millis(300);

/// The timer counts in steps of this length, so that a stopped or busy process loses only one. It
/// cannot hear replies meanwhile.
const TIMER_STEP: Duration = Duration::from_millis(100);

/// A working cluster adds a member within this time, and the advice for one that does not is
/// drastic.
const JOIN_GRACE: Duration = Duration::from_secs(10);

/// An address, and its reply or why there is none.
type Answer = (String, Result<Reply<String>, Status>);

/// The membership check of this process, with its open questions.
pub(crate) struct Inquiry {
    config: Arc<NodeConfig>,
    pub(super) check: MembershipCheck<String>,
    pub(crate) gate: Arc<Gate>,
    /// The vote and the end of the log before this start repaired the state.
    pub(super) unrepaired: Option<(Ballot, Position)>,
    questions: FuturesUnordered<BoxFuture<'static, Answer>>,
    asked: BTreeMap<String, AskedPeer>,
    /// How long the timer of this stage has run, and when its next step ends.
    waited: Duration,
    step_end: Option<Instant>,
    logged: Option<Decision<String>>,
    reminder: Reminder,
    begun: Instant,
}

#[derive(Default)]
struct AskedPeer {
    is_pending: bool,
    /// Whether a question has ended, with a reply or without.
    was_tried: bool,
    failure: Option<String>,
}

impl Inquiry {
    pub(super) fn new(config: Arc<NodeConfig>, disk: Disk, gate: Arc<Gate>) -> Self {
        tracing::debug!(?disk, "the membership check begins");
        let check = MembershipCheck::new(facts::settings(&config), disk);
        gate.publish(&check);
        Self {
            config,
            check,
            gate,
            unrepaired: None,
            questions: FuturesUnordered::new(),
            asked: BTreeMap::new(),
            waited: Duration::ZERO,
            step_end: None,
            logged: None,
            reminder: Reminder::new(),
            begun: Instant::now(),
        }
    }

    /// The log that the rules judge: until the member is active, without what a repair has added.
    ///
    /// Otherwise: A's disk is copied. A and B commit a write, and C gets all entries before it. The
    /// copy is put back, and repaired from C. A then lacks nothing that C remembers, and elects C.
    pub(super) fn judged(&self, mut log: Log<String>) -> Log<String> {
        if let (MemberStage::Checking, Some(found)) = (self.check.stage(), self.unrepaired) {
            (log.vote, log.last) = found;
        }
        log
    }

    /// Asks the membership check for its decision, and logs the rule that applied.
    pub(super) fn decide(&mut self, log: &Log<String>) -> Decision<String> {
        let (rule, decision) = self.check.decide(log);
        if self.logged.as_ref() != Some(&decision) {
            tracing::debug!(rule, ?decision, facts = ?self.check, ?log, "the membership check decides");
            self.logged = Some(decision.clone());
        }
        if let Decision::Wait(wait) = &decision {
            self.remind(wait);
        }
        decision
    }

    /// Warns of a wait that lasts, with the errors of the peers.
    fn remind(&mut self, wait: &Wait<String>) {
        let is_early = match wait {
            Wait::Cluster(_) => self.begun.elapsed() < JOIN_GRACE,
            Wait::Witnesses(_) => true,
            Wait::Founders(_) | Wait::Callers | Wait::Contact(_) => false,
        };
        if !is_early && self.reminder.is_due() {
            let errors: Vec<&String> =
                self.asked.values().filter_map(|peer| peer.failure.as_ref()).collect();
            tracing::warn!(?errors, "{wait}");
        }
    }

    /// Advances the membership check after a decision has been carried out.
    pub(super) fn advance(&mut self, decision: &Decision<String>) {
        let before = self.check.stage().clone();
        self.check.advance(decision);
        if *self.check.stage() != before {
            self.restart_timer();
            self.reminder = Reminder::new();
        }
        if !matches!(decision, Decision::Wait(_) | Decision::Stay) {
            self.drop_questions();
        }
        self.gate.publish(&self.check);
    }

    /// A timer that has run out stays so.
    pub(super) fn restart_timer(&mut self) {
        self.waited = Duration::ZERO;
        self.step_end = None;
    }

    pub(super) fn drop_questions(&mut self) {
        self.questions.clear();
        self.asked.clear();
    }

    /// Whether every peer has replied or failed once.
    pub(super) fn has_tried_all(&self, log: &Log<String>) -> bool {
        self.check.questions(log).iter().all(|address| self.has_tried(address))
    }

    pub(super) fn has_tried(&self, address: &str) -> bool {
        self.asked.get(address).is_some_and(|peer| peer.was_tried)
    }

    /// The member that is expected at an address; 0 if that is not known.
    pub(super) fn id_at(&self, log: &Log<String>, address: &str) -> u64 {
        let founders =
            self.config.initial_members.iter().map(|member| (member.id, &member.peer_address));
        let mut known = log.masters.iter().map(|(id, address)| (id.get(), address)).chain(founders);
        known.find(|(_, known)| *known == address).map_or(0, |(id, _)| id)
    }

    /// Asks the peers, and returns after the next reply, call or timeout. It can be cancelled.
    pub(super) async fn listen(&mut self, peers: &Arc<Peers>, log: &Log<String>) {
        for address in self.check.questions(log) {
            let was_tried = self.has_tried(&address);
            let pause = match self.check.stage() {
                MemberStage::Active if was_tried || !log.is_ready => Some(BUSY_ASK_EVERY),
                _ => was_tried.then_some(ASK_EVERY),
            };
            self.ask(peers, log, address, pause);
        }

        let limit = match self.check.stage() {
            MemberStage::Checking if planted!(SilentPeerAwaited) => Duration::MAX,
            MemberStage::Checking => peers.timeouts.witness_wait(),
            _ => self.config.timing.founding_delay,
        };
        if self.step_end.is_none() && self.check.is_timer_running(log) {
            self.step_end = Some(Instant::now() + TIMER_STEP.min(limit));
        }

        tokio::select! {
            biased;
            Some(answer) = self.questions.next() => self.hear(answer),
            () = sleep_until(self.step_end.unwrap_or_else(Instant::now)), if self.step_end.is_some() => self.end_step(limit),
            () = self.gate.called.notified() => {}
        }
        self.gate.deliver_calls(&mut self.check);
    }

    /// Asks the awaited witnesses until it is cancelled. The timer stands still meanwhile.
    pub(super) async fn listen_untimed(&mut self, peers: &Arc<Peers>, log: &Log<String>) -> ! {
        loop {
            for address in self.check.awaited_witnesses(log) {
                self.ask(peers, log, address, Some(BUSY_ASK_EVERY));
            }
            match self.questions.next().await {
                Some(answer) => self.hear(answer),
                None => std::future::pending().await,
            }
        }
    }

    fn end_step(&mut self, limit: Duration) {
        self.step_end = None;
        self.waited += TIMER_STEP;
        if self.waited < limit {
            return;
        }
        if let Some(Decision::Wait(Wait::Witnesses(silent))) = &self.logged {
            tracing::info!(
                ?silent,
                "masters stay silent: going on without their check for a restored disk"
            );
        }
        self.check.time_out();
    }

    fn ask(
        &mut self,
        peers: &Arc<Peers>,
        log: &Log<String>,
        address: String,
        pause: Option<Duration>,
    ) {
        let to = self.id_at(log, &address);
        let asked = self.asked.entry(address.clone()).or_default();
        if std::mem::replace(&mut asked.is_pending, true) {
            return;
        }

        let entries =
            if *self.check.stage() == MemberStage::Checking { log.last.entries } else { 0 };

        let question = Question { peers: peers.clone(), to, address, entries };
        let answer = async move {
            if let Some(pause) = pause {
                sleep(pause).await;
            }
            let reply = question.send().await;
            (question.address, reply)
        };
        self.questions.push(answer.boxed());
    }

    fn hear(&mut self, (address, reply): Answer) {
        let mut asked = AskedPeer { was_tried: true, ..AskedPeer::default() };
        match reply {
            Ok(reply) => {
                match &reply {
                    Reply::Member(_) => {}
                    Reply::Absent => asked.failure = Some(format!("{address}: connection refused")),
                    Reply::Empty(_) | Reply::Lost => {
                        asked.failure = Some(format!("{address}: it has no usable data"))
                    }
                }
                self.check.hear(address.clone(), reply);
            }
            Err(status) if status.code() == Code::FailedPrecondition => {
                let failure = format!("{address} refuses this member: {}", status.message());
                let previous = self.asked.get(&address).and_then(|peer| peer.failure.as_ref());
                if previous != Some(&failure) {
                    tracing::error!("{failure}");
                }
                asked.failure = Some(failure);
                self.check.hear(address.clone(), Reply::Absent);
            }
            Err(status) => {
                asked.failure = Some(format!("{address}: {}", root_cause(&status)));
                // An active member waits for nobody. It asks a caller again after its next call.
                if *self.check.stage() == MemberStage::Active {
                    self.check.hear(address.clone(), Reply::Absent);
                }
            }
        }
        self.asked.insert(address, asked);
    }
}

/// One question to one address.
struct Question {
    peers: Arc<Peers>,
    to: u64,
    address: String,
    /// The length of this member's log, while that cannot grow; else 0.
    entries: u64,
}

impl Question {
    async fn send(&self) -> Result<Reply<String>, Status> {
        let Self { peers, to, address, .. } = self;
        match hello(peers, self.entries, *to, address).await {
            Ok(answer) => {
                peers.headers.check_founding(answer.id, answer.founder_birth)?;
                Ok(facts::reply_from_pb(answer, peers.addresses.own()))
            }
            Err(status)
                if matches!(status.code(), Code::DeadlineExceeded | Code::FailedPrecondition) =>
            {
                Err(status)
            }
            Err(_) if timeout(TIMEOUT, peers.is_refused(*to, address)).await == Ok(true) => {
                Ok(Reply::Absent)
            }
            Err(status) => Err(status),
        }
    }
}
