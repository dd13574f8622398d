//! A replica: a state in memory at a position of the log. A member has one, and a second one while
//! it repairs its files.

use std::io;

use raft_log::{LastApplied, codec};
use raft_state::{
    Action, ApplyResult, Command, CommandId, Outcome, Refusal, SequencedCommand, State,
};

use crate::raft::types::{Commands, Entry, Payload, SnapshotMeta, StoredMembership, position};
use crate::storage::log::payload;
use crate::storage::state::applied::{decode_applied, encode_applied, membership_hash};

pub(super) struct Replica {
    pub(super) state: State,
    pub(super) position: SnapshotMeta,
    /// What the membership adds to the hash over the whole state.
    membership_hash: u128,
}

/// For tests: whether to skip all commands of an entry that contains this one.
pub(crate) type IsSkipped = Box<dyn Fn(&Command) -> bool + Send + Sync>;

/// An entry that was applied in memory.
pub(super) struct AppliedCommands {
    pub(super) commands: Vec<SequencedCommand>,
    /// The id of the first command of each proposal, and the number of its commands.
    pub(super) proposals: Vec<(CommandId, usize)>,
    pub(super) result: ApplyResult,
}

impl Replica {
    pub(super) fn new(state: State, applied: &LastApplied) -> io::Result<Self> {
        let position = decode_applied(applied)?;
        Ok(Self { state, membership_hash: membership_hash(&position.last_membership), position })
    }

    /// The number of applied entries, which is the index of the next.
    pub(super) fn entries(&self) -> u64 {
        position(self.position.last_log_id).entries
    }

    /// The position, as the state's files keep it.
    pub(super) fn last_applied(&self) -> LastApplied {
        let SnapshotMeta { last_log_id, last_membership } = &self.position;
        last_log_id.map(|id| encode_applied(&id, last_membership)).unwrap_or_default()
    }

    /// The hash over the whole state, by which members compare theirs.
    pub(super) fn hash(&self) -> u128 {
        self.state.state_hash().wrapping_add(self.membership_hash)
    }

    /// Applies the next entry. Only the commands of the process `boot` get responses.
    pub(super) fn apply(
        &mut self,
        entry: Entry,
        boot: u64,
        is_skipped: &IsSkipped,
    ) -> io::Result<AppliedCommands> {
        assert_eq!(
            entry.log_id.index,
            self.entries(),
            "entries are applied once each, in their order"
        );

        let mut decoded = Vec::new();
        let mut membership = None;
        match entry.payload {
            Payload::Blank => {}
            Payload::Membership(changed) => {
                membership = Some(StoredMembership::new(Some(entry.log_id), changed))
            }
            Payload::Normal(commands) => decoded = decode_proposals(commands)?,
        }
        let proposals = decoded
            .iter()
            .filter_map(|proposal| Some((proposal.first()?.id, proposal.len())))
            .collect();
        let mut commands: Vec<SequencedCommand> = decoded.into_iter().flatten().collect();
        if commands.iter().any(|stamped| is_skipped(&stamped.command)) {
            commands.clear();
        }

        let mut result = self.state.apply_for(&commands, &|id| id.boot == boot);
        self.check_decrypted(&commands, &result.outcomes)?;
        if let Some(membership) = membership {
            let before = member_ids(&self.position.last_membership);
            self.state.membership_changed(&before, &member_ids(&membership), &mut result);
            self.membership_hash = membership_hash(&membership);
            self.position.last_membership = membership;
        }
        self.position.last_log_id = Some(entry.log_id);
        Ok(AppliedCommands { commands, proposals, result })
    }

    /// Fails if a write was refused because this member lacks its key. Members with the key have
    /// applied it, so this member must neither store nor publish the entry. It applies the entry
    /// again when it starts with the right key.
    fn check_decrypted(
        &self,
        commands: &[SequencedCommand],
        outcomes: &[Outcome],
    ) -> Result<(), raft_log::Error> {
        let all = commands.iter().zip(outcomes);
        let refused =
            all.filter(|(_, outcome)| matches!(outcome, Outcome::Refused(Refusal::NotDecryptable)));
        for write in refused.flat_map(|(sequenced, _)| sequenced.command.object_writes()) {
            // A malformed value has the same refusal, on every member.
            if let Action::Put(raft_state::Payload::Sealed { key_id, nonce, ciphertext, .. }) =
                &write.action
                && self.state.keyring().open(&write.key, *key_id, nonce, ciphertext).is_none()
            {
                return Err(raft_log::Error::WrongKey {
                    revision: self.state.snapshot().revision() + 1,
                });
            }
        }
        Ok(())
    }
}

fn decode_proposals(commands: Commands) -> io::Result<Vec<Vec<SequencedCommand>>> {
    let parts = payload::split(commands.0).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "an entry is not a list of proposals")
    })?;
    let mut proposals = Vec::new();
    for part in parts {
        proposals.push(codec::decode("a proposal", &part)?);
    }
    Ok(proposals)
}

fn member_ids(stored: &StoredMembership) -> Vec<u64> {
    stored.membership().nodes().map(|(id, _)| *id).collect()
}
