//! Claims are bound once: by either side's word a volume never has a second claim, nor a claim a
//! second volume.

use std::collections::BTreeSet;

use raft_state::Event;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects;

/// Every pair of a claim's UID and a volume's name that was ever written. No world recycles
/// volumes.
#[derive(Default)]
pub struct Claims(BTreeSet<(String, String)>);

impl Checker for Claims {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pair) = pair(event) else { continue };
            if let Some(other) =
                self.0.iter().find(|other| (other.0 == pair.0) != (other.1 == pair.1))
            {
                violations.push(format!(
                    "at revision {}: {pair:?} are bound, and {other:?} were",
                    event.revision
                ));
            }
            self.0.insert(pair);
        }
    }
}

fn pair(event: &Event) -> Option<(String, String)> {
    if let Some(volume) = objects::object(event, b"/registry/core/persistentvolumes/") {
        return Some((volume.spec["claimRef"]["uid"].as_str()?.to_owned(), volume.metadata.name));
    }
    let claim = objects::object(event, b"/registry/core/persistentvolumeclaims/")?;
    Some((claim.metadata.uid, claim.spec["volumeName"].as_str()?.to_owned()))
}
