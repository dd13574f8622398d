//! A master that has started before a majority of its cluster. The first one does, after all were
//! stopped for an upgrade, and that is no failure of its installation.

use std::time::Duration;

use anyhow::Result;
use trireme_operations::monitoring::cluster::MemberReport;
use trireme_process::say;

use super::{client, levels};
use crate::args::Args;
use crate::layout::Installation;
use crate::units;

/// The pause between two reports, each of which asks all members.
const POLL: Duration = Duration::from_secs(1);

/// Fewer than a majority of the voters run.
#[derive(Debug, PartialEq, Eq)]
pub struct MissingQuorum {
    voters: usize,
    /// The names of the voters that do not run.
    absent: Vec<String>,
}

/// Whether this command may end before its master serves. A join, a restore and a move must be seen
/// to work, and so must a new setting of a running master, which is otherwise taken back.
pub fn may_be_missing(args: &Args, installation: &Installation) -> bool {
    let changes_cluster = args.token.is_some() || args.restore.is_given();
    let changes_settings = !args.server_settings.is_empty() || !args.unset.is_empty();
    // These steps come after the master serves.
    let has_later_steps =
        !args.node_settings.is_empty() || !args.names.is_empty() || args.registries.is_some();
    installation.is_complete
        && !(changes_cluster || has_later_steps || args.address.is_some())
        && !(changes_settings && units::is_active(units::MASTER))
}

impl MissingQuorum {
    /// Returns when this machine's master reports that a quorum is missing. Fails if masters that
    /// are too old for it still run.
    pub async fn detect(installation: &Installation) -> Result<Self> {
        loop {
            if let Ok(members) = client::members(&installation.api().to_string()).await {
                levels::check_members(&members)?;
                if let Some(missing) = Self::of(&members, &installation.name) {
                    return Ok(missing);
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn of(members: &[MemberReport], own_name: &str) -> Option<Self> {
        // The others' API ports may be closed while their peer ports work.
        let own = members.iter().find(|member| member.name == own_name)?.report.as_ref()?;
        if own.hears_quorum {
            return None;
        }

        let voters: Vec<_> = members.iter().filter(|member| member.voter).collect();
        let absent = voters.iter().filter(|member| member.report.is_none());
        let absent: Vec<_> = absent.map(|member| member.name.clone()).collect();
        let has_majority = voters.len() - absent.len() >= raft_node::majority(voters.len());
        (!has_majority).then_some(Self { voters: voters.len(), absent })
    }

    pub fn print_next_steps(&self, installation: &Installation) {
        say!(
            "{} runs, and waits for a quorum: {} of {} voters run, and {} are needed.",
            installation.name,
            self.voters - self.absent.len(),
            self.voters,
            raft_node::majority(self.voters)
        );
        say!("Next, run this command on {}.", self.absent.join(", "));
        if installation.is_node {
            say!("Then run it here again, for this machine's node. Its pods keep running.");
        }
    }
}

#[cfg(test)]
mod tests {
    use trireme_operations::monitoring::report::MasterReport;

    use super::*;

    /// Each word is a member, and the first is the own master.
    fn absent(words: &str) -> Option<String> {
        let member = |(number, word): (u32, &str)| MemberReport {
            name: format!("m{number}"),
            voter: word != "learner",
            report: (word != "down")
                .then(|| MasterReport { hears_quorum: word == "hears", ..MasterReport::default() }),
            ..MemberReport::default()
        };
        let members: Vec<_> = (1..).zip(words.split(' ')).map(member).collect();
        MissingQuorum::of(&members, "m1").map(|missing| missing.absent.join(" "))
    }

    #[test]
    fn a_quorum_is_missing_only_while_most_voters_are_down() {
        for (members, expected) in [
            ("runs down down", Some("m2 m3")),
            ("runs runs down down down", Some("m3 m4 m5")),
            ("runs down down learner", Some("m2 m3")),
            ("runs runs down", None),
            ("runs", None),
            ("hears down down", None),
            ("down down down", None),
        ] {
            assert_eq!(absent(members).as_deref(), expected, "{members}");
        }
    }
}
