//! The data directory of a starting member whose state is damaged, while its log, its vote and its
//! identity are sound. It has forgotten no promise, so it keeps its id.

use std::io;
use std::path::PathBuf;

use planted_bugs::planted;
use raft_log::{DataDirectory, Identity, Standing};
use raft_membership::{Ballot, Position};
use raft_state::ClusterMetadata;

use crate::config::NodeConfig;
use crate::members::recover::latest_membership;
use crate::raft::types::{LogId, StoredMembership, Vote, ballot, position};
use crate::storage::log::disk::LogDisk;
use crate::storage::state::applied::decode_applied;

/// The log is searched in pieces of this size.
const READ_BYTES: usize = 4 << 20;

pub(crate) struct Stateless {
    /// What is wrong with the state.
    pub(crate) why: String,
    /// The table that has the damage, if that is known.
    pub(crate) damaged_table: Option<PathBuf>,
    pub(crate) identity: Identity,
    /// The latest that this member knows.
    pub(crate) membership: StoredMembership,
    /// The retired ids and the revocations.
    pub(crate) metadata: ClusterMetadata,
    pub(crate) vote: Ballot,
    /// The end of its log, or of its lost state if that was ahead.
    pub(crate) last: Position,
    /// A new state must have applied this many entries: the log lacks them.
    pub(crate) entries_min: u64,
    log: LogDisk,
    /// `None` where the disk is simulated. It is dropped after the log.
    _lock: Option<DataDirectory>,
}

impl Stateless {
    /// `None` if the member must be fenced. That is decided here, because a new state would hide a
    /// deleted log, or one that went back in time, from the membership check. Blocks.
    pub(crate) fn of(
        config: &NodeConfig,
        lock: Option<DataDirectory>,
        log: LogDisk,
        damage: &io::Error,
    ) -> io::Result<Option<Self>> {
        let directory = &config.data_dir;
        let (Some(identity), Some(standing)) =
            (Identity::read(directory)?, Standing::read(directory)?)
        else {
            return Ok(None);
        };
        if identity.member == 0 || log.vote().is_none() || planted!(StateDamageFences) {
            return Ok(None);
        }

        let applied = decode_applied(&standing.applied)?;
        let (purged, last) = log.range();
        let end = position(last.max(applied.last_log_id));
        if end.lacks(config.member_list.stored) {
            return Ok(None);
        }
        let [purged, last, applied_entries] =
            [purged, last, applied.last_log_id].map(|id| position(id).entries);
        // Beyond the end of the log, a snapshot stood for the entries.
        let entries_min = if applied_entries > last { applied_entries } else { purged };
        let logged = latest_membership(&log, applied_entries.max(purged), last.saturating_sub(1))?;
        let membership =
            logged.map_or(applied.last_membership, |logged| StoredMembership::new(None, logged));

        Ok(Some(Self {
            why: damage.to_string(),
            damaged_table: raft_log::Error::damaged_table_in(damage),
            identity,
            membership,
            metadata: standing.metadata(),
            vote: log.vote().map(|vote| ballot(vote.leader_id)).unwrap_or_default(),
            last: end,
            entries_min,
            log,
            _lock: lock,
        }))
    }

    /// Makes the vote and the log fit a state that ends with the committed entry `last`, as a leader
    /// would before its snapshot. Only entries that can never be committed are cut off, so a crash
    /// at any point loses nothing.
    pub(crate) async fn prepare_for(&self, last: LogId) -> io::Result<()> {
        if self.log.vote().is_none_or(|vote| vote.leader_id < last.leader_id) {
            self.log.save_vote(Vote { leader_id: last.leader_id, committed: true }).await?;
        }
        match self.first_conflict(last)? {
            None => Ok(()),
            Some(index) if Some(index) <= self.log.committed().map(|id| id.index) => {
                Err(io::Error::other(format!("that state contradicts the committed entry {index}")))
            }
            Some(index) => self.log.truncate_after(index.checked_sub(1)).await,
        }
    }

    /// The index of the first entry that no log with `last` has. Nothing else runs yet, so it may
    /// block.
    fn first_conflict(&self, last: LogId) -> io::Result<Option<u64>> {
        let mut next = position(self.log.range().0).entries;
        while next <= last.index {
            let entries = self.log.read(next, last.index + 1, READ_BYTES)?;
            let Some(end) = entries.last() else { break };
            next = end.log_id.index + 1;
            let conflicts = |id: &LogId| {
                id.leader_id > last.leader_id || (id.index == last.index && *id != last)
            };
            if let Some(id) = entries.iter().map(|entry| entry.log_id).find(conflicts) {
                return Ok(Some(id.index));
            }
        }
        Ok(None)
    }
}
