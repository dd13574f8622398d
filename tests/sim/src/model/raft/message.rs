//! Messages between members.

use std::sync::Arc;

use super::entry::{Entry, MemberId, Proposal};
use super::storage::Checkpoint;
use crate::common::log_id::LogId;

/// A message.
#[derive(Clone, Debug)]
pub struct Message {
    /// The sender.
    pub from: MemberId,
    /// The receiver.
    pub to: MemberId,
    /// Its content.
    pub body: Body,
}

/// The content of a message.
#[derive(Clone, Debug)]
pub enum Body {
    /// Asks for a vote.
    Vote {
        /// The candidate's term.
        term: u64,
        /// The candidate's last entry.
        last: LogId,
    },
    /// Answers a request for a vote.
    Voted {
        /// The term of the election.
        term: u64,
        /// Whether the vote is granted.
        granted: bool,
    },
    /// Entries of the log; none in a heartbeat.
    Append {
        /// The leader's term.
        term: u64,
        /// The entry before the first of these.
        prev: LogId,
        /// In order.
        entries: Vec<Arc<Entry>>,
        /// The leader's commit index.
        commit: u64,
        /// The number of the leader's heartbeat round, for reads.
        round: u64,
    },
    /// Answers entries or a snapshot.
    Appended {
        /// The term of the leader that is answered.
        term: u64,
        /// The last index at which the follower's log matches the leader's; `None` when `prev` does
        /// not match.
        matched: Option<u64>,
        /// The index that the leader may try next.
        hint: u64,
        /// The round that is answered.
        round: u64,
    },
    /// The whole state.
    Snapshot {
        /// The leader's term.
        term: u64,
        /// The state.
        checkpoint: Box<Checkpoint>,
        /// The last entry that the sender claims to be applied in it.
        claimed: LogId,
        /// The number of the leader's heartbeat round.
        round: u64,
    },
    /// Asks for a read index.
    ReadIndex {
        /// The asker's ticket.
        ticket: u64,
    },
    /// Answers a request for a read index.
    ReadIndexed {
        /// The ticket that is answered.
        ticket: u64,
        /// The read index; `None` when the sender does not lead.
        index: Option<u64>,
    },
    /// Forwards a proposal to the leader.
    Forward {
        /// The proposal.
        proposal: Arc<Proposal>,
    },
    /// A forwarded proposal was refused.
    Refused {
        /// The sequence number of its first command.
        first: u64,
    },
}

impl Body {
    /// The sender's term, where the message has one.
    pub fn term(&self) -> Option<u64> {
        match self {
            Self::Vote { term, .. }
            | Self::Voted { term, .. }
            | Self::Append { term, .. }
            | Self::Appended { term, .. }
            | Self::Snapshot { term, .. } => Some(*term),
            _ => None,
        }
    }

    /// The message as a step of the trace.
    pub fn summary(&self) -> (&'static str, u64, u64) {
        match self {
            Self::Vote { term, last } => ("vote?", *term, last.index),
            Self::Voted { term, granted } => ("voted", *term, u64::from(*granted)),
            Self::Append { term, entries, .. } if entries.is_empty() => ("beat", *term, 0),
            Self::Append { term, prev, entries, .. } => {
                ("append", *term, prev.index + entries.len() as u64)
            }
            Self::Appended { term, matched, hint, .. } => match matched {
                Some(matched) => ("appended", *term, *matched),
                None => ("mismatch", *term, *hint),
            },
            Self::Snapshot { term, claimed, .. } => ("snapshot", *term, claimed.index),
            Self::ReadIndex { ticket } => ("read?", *ticket, 0),
            Self::ReadIndexed { ticket, index } => ("readable", *ticket, index.unwrap_or(0)),
            Self::Forward { proposal } => ("forward", proposal.boot % 1000, proposal.first),
            Self::Refused { first } => ("refused", *first, 0),
        }
    }
}
