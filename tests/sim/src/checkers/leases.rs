//! A lease ends once, by a revocation or by an expiry that names its grant and was counted in the
//! lease epoch in force; its keys are deleted with it at one revision, and no key is attached to a
//! lease that is gone.

use std::collections::{BTreeMap, BTreeSet};

use raft_state::{Command, CommandId, Outcome};

use super::checker::{Checker, CommittedEntry};

/// Leases by id with their grant, and the lease epoch in force.
#[derive(Default)]
pub struct Leases {
    grants: BTreeMap<i64, u64>,
    epoch: u64,
    seen: BTreeSet<CommandId>,
}

impl Leases {
    fn ends(&mut self, id: i64, named: Option<(u64, u64)>) -> Option<String> {
        let Some(grant) = self.grants.remove(&id) else {
            return Some(format!("lease {id} ended, and was not there"));
        };
        let (named, epoch) = named?;
        let stale = named != grant || epoch != self.epoch;
        let now = (grant, self.epoch);
        stale.then(|| {
            format!("lease {id} ended by grant {named} and epoch {epoch}, in force are {now:?}")
        })
    }
}

impl Checker for Leases {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for (stamped, outcome) in entry.commands.iter().zip(&entry.applied.outcomes) {
            if !self.seen.insert(stamped.id) {
                continue;
            }
            let wrong = match (&stamped.command, outcome) {
                (Command::LeaseGrant { id, .. }, Outcome::LeaseGranted { grant, .. }) => {
                    let before = self.grants.insert(*id, *grant);
                    before.map(|before| {
                        format!("lease {id} was granted while grant {before} of it lives")
                    })
                }
                (Command::LeaseRevoke { id }, Outcome::LeaseEnded { .. }) => self.ends(*id, None),
                (Command::LeaseExpire { id, grant, epoch }, Outcome::LeaseEnded { .. }) => {
                    self.ends(*id, Some((*grant, *epoch)))
                }
                (_, Outcome::LeaseEpochOpened { epoch }) => {
                    let before = std::mem::replace(&mut self.epoch, *epoch);
                    (before >= *epoch).then(|| format!("lease epoch {epoch} opened after {before}"))
                }
                _ => None,
            };
            violations.extend(wrong);
        }
        for leased in entry.snapshot.range(b"leased/", None) {
            if !self.grants.contains_key(&leased.lease) && leased.lease != 0 {
                violations.push(format!(
                    "{:?} is attached to lease {}, which is gone",
                    leased.key, leased.lease
                ));
            }
        }
    }
}
