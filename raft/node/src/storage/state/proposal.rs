//! The encoding of a proposal: commands with their ids.

use bytes::Bytes;
use raft_log::codec;
use raft_state::{Action, Command, CommandId, ObjectCommand};

/// The ids of the commands of a proposal, and the low-water mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProposalIds {
    /// The boot id of the member that took it.
    pub(crate) boot: u64,
    /// The sequence number of the first command. The others count up from it.
    pub(crate) first: u64,
    /// Nobody waits for this sequence number or a lower one: the state may forget their outcomes.
    pub(crate) low_water: u64,
}

/// A [`raft_state::SequencedCommand`] by reference. Both encode alike.
#[derive(serde::Serialize)]
struct StampedRef<'a> {
    id: CommandId,
    low_water: u64,
    command: &'a Command,
}

pub(crate) fn encode(ids: ProposalIds, commands: &[Command]) -> Bytes {
    let stamp = |(command, sequence)| StampedRef {
        id: CommandId { boot: ids.boot, sequence },
        low_water: ids.low_water,
        command,
    };
    let stamped: Vec<StampedRef<'_>> = commands.iter().zip(ids.first..).map(stamp).collect();
    codec::encode_sized(&stamped, commands.iter().map(command_size).sum()).into()
}

/// About how many bytes a command takes.
fn command_size(command: &Command) -> usize {
    const OVERHEAD: usize = 256;
    let write_size = |write: &ObjectCommand| match &write.action {
        Action::Put(payload) => payload.len() + OVERHEAD,
        Action::Delete => OVERHEAD,
    };
    let rest = if matches!(command.unattributed(), Command::Object(_)) { 0 } else { OVERHEAD };
    command.object_writes().iter().map(write_size).sum::<usize>() + rest
}

#[cfg(test)]
mod tests {
    use raft_state::SequencedCommand;

    use super::*;

    #[test]
    fn a_proposal_decodes_into_stamped_commands() {
        let commands = [Command::AllocateMemberId, Command::Compact { revision: 9 }];
        let ids = ProposalIds { boot: 7, first: 3, low_water: 2 };
        let read: Vec<SequencedCommand> =
            codec::decode("a proposal", &encode(ids, &commands)).expect("a proposal");
        let expected = commands.into_iter().zip(3..).map(|(command, sequence)| SequencedCommand {
            id: CommandId { boot: 7, sequence },
            low_water: 2,
            command,
        });
        assert_eq!(read, expected.collect::<Vec<_>>());
    }
}
