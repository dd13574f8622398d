//! The Raft status of a member: its role, its term, and the indexes of its log.

use std::time::Duration;

use openraft::ServerState;

use crate::raft::types::{LogId, RaftMetrics, is_only_voter};

/// The role of a member in Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Receives the log without a vote. While voters change, also a member that votes in one of the
    /// two sets alone.
    #[default]
    Learner,
    /// Receives the log and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads, with or without a quorum that follows.
    Leader,
}

impl Role {
    /// The role in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// The Raft status of a member. Indexes are 0 where there is no entry yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    pub role: Role,
    pub term: u64,
    /// Last entry of the log.
    pub last_index: u64,
    /// Last entry known to be committed.
    pub committed_index: u64,
    /// Last entry applied.
    pub applied_index: u64,
    /// Last entry that the latest snapshot contains.
    pub snapshot_index: u64,
    /// Last entry that was purged from the log.
    pub purged_index: u64,
    /// At the leader: how long ago a quorum answered last.
    pub quorum_acked: Option<Duration>,
}

impl RaftStatus {
    pub(crate) fn of(metrics: &RaftMetrics) -> Self {
        let voter_sets = metrics.membership_config.membership().get_joint_config();
        let votes = voter_sets.iter().all(|voters| voters.contains(&metrics.id));
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower if votes => Role::Follower,
            _ => Role::Learner,
        };

        let quorum_acked = metrics.last_quorum_acked.map(|at| {
            if is_only_voter(&metrics.membership_config, metrics.id) {
                Duration::ZERO
            } else {
                openraft::Instant::elapsed(&*at)
            }
        });

        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        Self {
            role,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: index(metrics.local_committed),
            applied_index: index(metrics.last_applied),
            snapshot_index: index(metrics.snapshot),
            purged_index: index(metrics.purged),
            quorum_acked,
        }
    }
}
