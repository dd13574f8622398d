//! Revisions: they go up without gaps, and every object carries its own.

use raft_state::Revision;

use super::checker::{Checker, CommittedEntry};

/// The last revision.
pub struct Revisions(Revision);

impl Default for Revisions {
    fn default() -> Self {
        Self(1)
    }
}

impl Checker for Revisions {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let fits = event.revision == self.0 || event.revision == self.0 + 1;
            if !fits || event.revision != event.entry.mod_revision {
                violations.push(format!("revision {} follows {}", event.revision, self.0));
            }
            self.0 = event.revision;
            let Some(spliced) = event.entry.spliced() else { continue };
            let wanted = format!("\"resourceVersion\":\"{}\",", event.revision);
            let value = event.entry.value();
            if value.get(spliced.range()) != Some(wanted.as_bytes()) {
                let shown = String::from_utf8_lossy(&value);
                violations.push(format!("the object of revision {} reads {shown}", event.revision));
            }
        }
        if entry.snapshot.revision() != self.0 {
            violations.push(format!(
                "the state is at {}, its last event at {}",
                entry.snapshot.revision(),
                self.0
            ));
        }
    }
}
