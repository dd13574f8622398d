//! A model of Raft (Ongaro, Ousterhout, "In search of an understandable consensus algorithm",
//! 2014), small but complete, so that the code above it meets every fault that raft/node can pass
//! on: elections, rival leaders, conflicting log tails, snapshot installs, membership changes one
//! server at a time (Ongaro's thesis, 4.1), read index (thesis, 6.4), and a log whose tail is lost
//! unless it was synced.
//!
//! A [`Raft`] is a value: messages and times go in, messages and disk writes come out.

mod election;
pub mod entry;
mod leader;
pub mod log;
pub mod message;
mod replication;
pub mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::common::rng::Rng;

use entry::{Config, Entry, MemberId, Payload};
use log::Log;
use message::Body;
use storage::{Checkpoint, Recovered, Write};

/// Raft's timeouts, microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The heartbeat interval.
    pub heartbeat_us: u64,
    /// The shortest and longest election timeout.
    pub election_us: (u64, u64),
}

/// Who asked for a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    /// This member's own reads, by ticket.
    Own(u64),
    /// Those of another member.
    Other(MemberId, u64),
}

/// What a [`Raft`] asks its member to do.
#[derive(Debug)]
pub enum Output {
    /// Send a message.
    Send(MemberId, Body),
    /// Write to the disk; [`Raft::synced`] gets the number once the write is synced.
    Write(u64, Write),
    /// Replace the state by this snapshot.
    Install(Checkpoint),
    /// The read index of a ticket: the read may go ahead once it is applied; `None` when no leader
    /// confirmed it.
    Readable(u64, Option<u64>),
    /// A proposal was refused, named by its first sequence number.
    Refused(u64),
}

/// A member's role.
#[derive(Clone, Debug)]
enum Role {
    Follower,
    Candidate { granted: BTreeSet<MemberId> },
    Leader(Leader),
}

/// A leader's state.
#[derive(Clone, Debug, Default)]
struct Leader {
    peers: BTreeMap<MemberId, Peer>,
    round: u64,
    heartbeat_due_us: u64,
    reads: Vec<(u64, u64, Reader)>,
    /// The first entry of its term: nothing is read and no configuration changed before it is
    /// committed.
    first: u64,
    /// The index of the last round that a quorum confirmed: only a planted bug uses it.
    confirmed: Option<u64>,
}

/// A leader's state of a peer.
#[derive(Clone, Debug)]
struct Peer {
    next: u64,
    matched: u64,
    round: u64,
    heard_us: u64,
    /// A snapshot is under way until then, and no entries are sent.
    snapshot_until_us: u64,
    /// It rejected the last entries: the leader searches for the index where the logs match, one
    /// message at a time. With more than one, every answer would cause a further attempt, and
    /// duplicated messages would multiply.
    probing: bool,
}

/// The Raft state of one member.
pub struct Raft {
    id: MemberId,
    term: u64,
    voted_for: Option<MemberId>,
    role: Role,
    leader: Option<MemberId>,
    log: Log,
    commit: u64,
    /// Entries up to here are on this member's disk.
    durable: u64,
    /// The configuration in force, and those before it by index, for a tail that is cut.
    config: Config,
    configs: BTreeMap<u64, Config>,
    timing: Timing,
    election_due_us: u64,
    now_us: u64,
    rng: Rng,
    writes: u64,
    synced: u64,
    /// What waits for a write to be synced.
    waiting: Vec<(u64, Waiting)>,
    out: Vec<Output>,
}

#[derive(Debug)]
enum Waiting {
    Send(MemberId, Body),
    /// Entries up to here are durable, when the term is still this one.
    Durable {
        term: u64,
        index: u64,
    },
    /// This member's vote for itself.
    OwnVote {
        term: u64,
    },
}

impl Raft {
    /// A member that starts with what is on its disk.
    pub fn new(id: MemberId, recovered: Recovered, timing: Timing, now_us: u64, rng: Rng) -> Self {
        let Recovered { term, voted_for, log, config, applied } = recovered;
        let mut raft = Self {
            id,
            term,
            voted_for,
            role: Role::Follower,
            leader: None,
            commit: applied,
            durable: log.last().index,
            config: config.clone(),
            configs: BTreeMap::from([(applied, config)]),
            log,
            timing,
            election_due_us: 0,
            now_us,
            rng,
            writes: 0,
            synced: 0,
            waiting: Vec::new(),
            out: Vec::new(),
        };
        let later: Vec<Arc<Entry>> = raft.log.from(applied + 1, usize::MAX);
        for entry in later {
            raft.adopt_config(&entry);
        }
        raft.postpone_election();
        raft
    }

    /// Takes the outputs since the last call.
    pub fn take(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.out)
    }

    /// Its term.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The leader as far as it knows.
    pub fn leader(&self) -> Option<MemberId> {
        self.leader
    }

    /// Whether it believes that it leads.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The configuration in force.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Committed up to here.
    pub fn commit(&self) -> u64 {
        self.commit
    }

    /// The next committed entry after an index that is on this member's disk.
    pub fn committed_after(&self, applied: u64) -> Option<Arc<Entry>> {
        let next = applied + 1;
        (next <= self.commit && next <= self.durable).then(|| self.log.get(next).cloned())?
    }

    /// When [`Raft::tick`] has to be called next.
    pub fn next_due_us(&self) -> u64 {
        match &self.role {
            Role::Leader(leader) => leader.heartbeat_due_us,
            _ => self.election_due_us,
        }
    }

    /// Time passes.
    pub fn tick(&mut self, now_us: u64) {
        self.now_us = now_us;
        match &self.role {
            Role::Leader(leader) if leader.heartbeat_due_us <= now_us => self.beat(),
            Role::Leader(_) => {}
            _ if self.election_due_us <= now_us => self.campaign(),
            _ => {}
        }
    }

    /// A message arrives.
    pub fn step(&mut self, now_us: u64, from: MemberId, body: Body) {
        self.now_us = now_us;
        if let Some(term) = body.term()
            && term > self.term
        {
            self.follow(term, None);
        }
        match body {
            Body::Vote { term, last } => self.on_vote(from, term, last),
            Body::Voted { term, granted } => self.on_voted(from, term, granted),
            Body::Append { term, prev, entries, commit, round } => {
                self.on_append(from, term, prev, entries, commit, round);
            }
            Body::Appended { term, matched, hint, round } => {
                self.on_appended(from, term, matched, hint, round)
            }
            Body::Snapshot { term, checkpoint, claimed, round } => {
                self.on_snapshot(from, term, *checkpoint, claimed, round);
            }
            Body::ReadIndex { ticket } => self.read_index(Reader::Other(from, ticket)),
            Body::ReadIndexed { ticket, index } => self.out.push(Output::Readable(ticket, index)),
            Body::Forward { proposal } => self.on_forward(from, proposal),
            Body::Refused { first } => self.out.push(Output::Refused(first)),
        }
    }

    /// Everything up to this write is on the disk.
    pub fn synced(&mut self, number: u64) {
        self.synced = self.synced.max(number);
        let due: Vec<(u64, Waiting)> =
            self.waiting.extract_if(.., |(at, _)| *at <= number).collect();
        for (_, waiting) in due {
            self.release(waiting);
        }
    }

    fn release(&mut self, waiting: Waiting) {
        match waiting {
            // An acknowledgement to a leader of an earlier term: the entries may have been
            // truncated meanwhile.
            Waiting::Send(_, body) if body.term() != Some(self.term) => {}
            Waiting::Send(to, body) => self.out.push(Output::Send(to, body)),
            Waiting::Durable { term, index } => {
                if self.term == term || index <= self.commit {
                    self.durable = self.durable.max(index.min(self.log.last().index));
                }
                self.advance_commit();
            }
            Waiting::OwnVote { term } => self.on_voted(self.id, term, true),
        }
    }

    /// Queues a write.
    fn write(&mut self, write: Write) {
        self.writes += 1;
        self.out.push(Output::Write(self.writes, write));
    }

    fn when_synced(&mut self, waiting: Waiting) {
        if self.synced >= self.writes || planted_bugs::planted!(NoFsync) {
            self.release(waiting);
        } else {
            self.waiting.push((self.writes, waiting));
        }
    }

    fn send(&mut self, to: MemberId, body: Body) {
        self.out.push(Output::Send(to, body));
    }

    /// Becomes a follower, in a new term perhaps.
    fn follow(&mut self, term: u64, leader: Option<MemberId>) {
        if let Role::Leader(state) = &mut self.role {
            for (_, _, reader) in std::mem::take(&mut state.reads) {
                match reader {
                    Reader::Own(ticket) => self.out.push(Output::Readable(ticket, None)),
                    Reader::Other(id, ticket) => {
                        self.out.push(Output::Send(id, Body::ReadIndexed { ticket, index: None }));
                    }
                }
            }
            // A leader has no election timeout; it gets one as a follower.
            self.postpone_election();
        }
        self.role = Role::Follower;
        self.leader = leader;
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.write(Write::Vote { term, voted_for: None });
        }
    }

    fn adopt_config(&mut self, entry: &Entry) {
        if let Payload::Config(config) = &entry.payload {
            self.configs.insert(entry.id.index, config.clone());
            self.config = config.clone();
        }
    }
}
