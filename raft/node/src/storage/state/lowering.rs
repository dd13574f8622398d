//! The commands that the release before cannot read, and their lowering to ones that it can.
//!
//! The leader lowers proposals while the cluster is at that release's feature level: a proposer may
//! not have heard yet that the level has fallen.

use bytes::Bytes;
use raft_log::codec;
use raft_state::{Command, SequencedCommand};

/// Whether the release before lacks this command.
pub(super) fn is_new(command: &Command) -> bool {
    match command {
        Command::Attributed(_, inner) | Command::Conditional(_, inner) => is_new(inner),
        Command::Identified(_, _, inner) => is_new(inner),
        _ => matches!(command, Command::IdentifiedSince(..) | Command::Transaction(_)),
    }
}

/// A proposal with only such commands as the release before has.
pub(crate) fn lower(encoded: &Bytes) -> Bytes {
    let Ok(mut commands) = codec::decode::<Vec<SequencedCommand>>("a proposal", encoded) else {
        return encoded.clone();
    };
    let mut is_changed = false;
    for sequenced in &mut commands {
        is_changed |= lower_command(&mut sequenced.command);
    }
    if is_changed { codec::encode(&commands).into() } else { encoded.clone() }
}

/// Returns whether it has changed the command.
fn lower_command(command: &mut Command) -> bool {
    if matches!(command.unattributed(), Command::Transaction(_)) {
        // This is refused as not found, and leaves the request id free.
        *command = Command::Objects(Vec::new());
        return true;
    }
    match command {
        Command::Attributed(_, inner) | Command::Conditional(_, inner) => lower_command(inner),
        Command::IdentifiedSince(id, _, note, inner) => {
            *command = Command::Identified(*id, note.clone(), inner.clone());
            true
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{Attribution, RequestId, RequestPosition};

    use super::*;
    use crate::storage::state::proposal::{ProposalIds, encode};

    #[test]
    fn a_request_loses_its_position_and_nothing_else() {
        let id = RequestId { user: 1, key: [2; 16], content: Default::default() };
        let write = || Box::new(Command::Compact { revision: 9 });
        let proposal = |command| {
            let by = Attribution { time_ms: 5, authors: Vec::new(), is_heartbeat: false };
            let commands = [Command::AllocateMemberId, Command::Attributed(by, Box::new(command))];
            encode(ProposalIds { boot: 7, first: 3, low_water: 2 }, &commands)
        };
        let new = proposal(Command::IdentifiedSince(
            id,
            RequestPosition::default(),
            "n".to_owned(),
            write(),
        ));
        let old = proposal(Command::Identified(id, "n".to_owned(), write()));
        assert_eq!([lower(&new), lower(&old)], [old.clone(), old]);
    }

    #[test]
    fn a_transaction_is_lowered_to_no_write_and_no_id() {
        let id = RequestId { user: 1, key: [2; 16], content: Default::default() };
        let bare = Command::Transaction(Box::default());
        let identified = Command::Identified(id, String::new(), Box::new(bare.clone()));
        let attributed = Command::Attributed(Attribution::default(), Box::new(identified.clone()));
        for mut command in [bare, identified, attributed] {
            assert!(is_new(&command) && lower_command(&mut command));
            assert_eq!(command, Command::Objects(Vec::new()));
        }
    }
}
