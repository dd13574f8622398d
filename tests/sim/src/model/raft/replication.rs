//! Followers: entries and snapshots of the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use planted_bugs::planted;

use super::entry::{Entry, MemberId};
use super::log::Log;
use super::message::Body;
use super::storage::{Checkpoint, Write};
use super::{Output, Raft, Role, Waiting};
use crate::common::log_id::LogId;

impl Raft {
    pub(super) fn on_append(
        &mut self,
        from: MemberId,
        term: u64,
        prev: LogId,
        entries: Vec<Arc<Entry>>,
        commit: u64,
        round: u64,
    ) {
        if term < self.term {
            self.reject_stale(from);
            return;
        }
        self.follow_sender(from, term);
        let known = prev.index < self.log.base().index || self.log.id_at(prev.index) == Some(prev);
        if !known {
            let hint = self.log.last().index.min(prev.index.saturating_sub(1)).max(self.commit);
            self.send(from, Body::Appended { term, matched: None, hint, round });
            return;
        }
        let matched = prev.index + entries.len() as u64;
        if planted!(LogTruncatedTooFar) && self.log.last().index > prev.index {
            self.truncate(prev.index + 1);
        }
        self.append_entries(entries);
        self.commit_to(commit.min(matched));
        self.when_synced(Waiting::Durable { term, index: matched });
        self.when_synced(Waiting::Send(
            from,
            Body::Appended { term, matched: Some(matched), hint: 0, round },
        ));
    }

    /// Tells the sender of a stale message the current term. The sender may lead in it by now and
    /// has begun to count rounds anew: the answer names no round, so that none of the old ones
    /// passes for a new one.
    fn reject_stale(&mut self, from: MemberId) {
        self.send(from, Body::Appended { term: self.term, matched: None, hint: 0, round: 0 });
    }

    /// Follows the sender of a valid message, and restarts the election timeout.
    fn follow_sender(&mut self, from: MemberId, term: u64) {
        if self.leader != Some(from) || !matches!(self.role, Role::Follower) {
            self.follow(term, Some(from));
        }
        self.postpone_election();
    }

    /// Appends new entries, after truncating those that conflict with them.
    fn append_entries(&mut self, entries: Vec<Arc<Entry>>) {
        let mut fresh = Vec::new();
        for entry in entries {
            if entry.id.index <= self.log.base().index
                || self.log.id_at(entry.id.index) == Some(entry.id)
            {
                continue;
            }
            if self.log.get(entry.id.index).is_some() {
                self.truncate(entry.id.index);
            }
            if entry.id.index != self.log.last().index + 1 {
                // A hole, which only a planted bug leaves.
                break;
            }
            self.log.push(entry.clone());
            self.adopt_config(&entry);
            fresh.push(entry);
        }
        if !fresh.is_empty() {
            self.write(Write::Append(fresh));
        }
    }

    fn truncate(&mut self, from: u64) {
        let from = from.max(self.log.base().index + 1);
        self.log.truncate_from(from);
        self.durable = self.durable.min(from - 1);
        self.configs.split_off(&from);
        if let Some((_, config)) = self.configs.last_key_value() {
            self.config = config.clone();
        }
        self.write(Write::Truncate { from });
    }

    pub(super) fn commit_to(&mut self, index: u64) {
        self.commit = self.commit.max(index.min(self.log.last().index));
    }

    pub(super) fn on_snapshot(
        &mut self,
        from: MemberId,
        term: u64,
        mut checkpoint: Checkpoint,
        claimed: LogId,
        round: u64,
    ) {
        if term < self.term {
            self.reject_stale(from);
            return;
        }
        self.follow_sender(from, term);
        if claimed.index > self.commit {
            checkpoint.applied = claimed;
            self.configs = BTreeMap::from([(claimed.index, checkpoint.config.clone())]);
            self.config = checkpoint.config.clone();
            let rest = match self.log.id_at(claimed.index) == Some(claimed) {
                true => self.log.from(claimed.index + 1, usize::MAX),
                false => Vec::new(),
            };
            self.log = Log::above(claimed);
            for entry in rest {
                self.log.push(entry.clone());
                self.adopt_config(&entry);
            }
            self.commit = claimed.index;
            self.durable = self.durable.max(claimed.index).min(self.log.last().index);
            self.write(Write::Install(checkpoint.clone()));
            self.out.push(Output::Install(checkpoint));
        }
        let matched = Some(claimed.index);
        self.when_synced(Waiting::Send(from, Body::Appended { term, matched, hint: 0, round }));
    }

    /// Purges entries that are in the flushed state.
    pub fn purge(&mut self, to: u64) {
        if to > self.log.base().index {
            self.log.purge_to(to);
            let last = self.configs.range(..=to).next_back().map(|(index, _)| *index);
            if let Some(last) = last {
                self.configs = self.configs.split_off(&last);
            }
            self.write(Write::Purge { to });
        }
    }
}
