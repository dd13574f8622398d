//! The record of a restore that has begun to change the machine. Only a command that asks for the
//! same may continue it.

use std::path::Path;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use trireme_process::say;

use super::flags::RestoreArgs;
use crate::steps::Steps;

/// Exists from a restore's first change until its cluster serves.
pub(super) const UNFINISHED: &str = "/etc/trireme/.restoring";

#[derive(Serialize, Deserialize)]
pub(super) struct UnfinishedRestore {
    /// The id of the new cluster.
    pub(super) cluster: String,
    pub(super) flags: RestoreArgs,
}

impl UnfinishedRestore {
    pub(super) fn read() -> Option<Self> {
        std::fs::read_to_string(UNFINISHED).ok().map(Self::parse)
    }

    /// Release 0.3.0 records only the id.
    fn parse(text: String) -> Self {
        api_json::from_slice(text.as_bytes())
            .unwrap_or(Self { cluster: text, flags: RestoreArgs::default() })
    }

    pub(super) fn write(&self, steps: &Steps) -> Result<()> {
        steps.write(Path::new(UNFINISHED), &api_json::to_vec(self)?, 0o600).map(drop)
    }

    /// Whether a command may keep the objects that this restore has put in place. Fails if it may
    /// not even keep the keys.
    pub(super) fn is_continued_by(&self, given: &RestoreArgs) -> Result<bool> {
        if given.source.is_none() {
            return Ok(true);
        }
        let own = &self.flags;
        ensure!(
            own.new_ca == given.new_ca && own.drill == given.drill,
            "an interrupted restore has left its keys on this machine, so --new-ca and --drill cannot be added or left out. \
             Repeat its command, or use another machine"
        );
        Ok(own.source.is_none() || own == given)
    }
}

/// Whether this machine's installation is a restore that has yet to end.
pub fn is_unfinished() -> bool {
    Path::new(UNFINISHED).exists()
}

/// In a restore, turns the failure of a step into a warning. The restored webhooks, policies and
/// quotas can refuse any write.
pub fn tolerate(outcome: Result<()>) -> Result<()> {
    match outcome {
        Err(error) if is_unfinished() => {
            say!(
                "warning: {error:#}\n  The restore goes on. Once that is fixed, run `trireme install` without --restore."
            );
            Ok(())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_request_continues_a_restore() {
        let plain = || RestoreArgs { source: Some("backups".to_owned()), ..RestoreArgs::default() };
        let written =
            api_json::to_vec(&UnfinishedRestore { cluster: "1".to_owned(), flags: plain() })
                .unwrap();
        let unfinished = UnfinishedRestore::parse(String::from_utf8(written).unwrap());
        for (given, expected) in [
            (plain(), Some(true)),
            (RestoreArgs::default(), Some(true)),
            (RestoreArgs { at: Some("14:05".to_owned()), ..plain() }, Some(false)),
            (RestoreArgs { new_ca: true, ..plain() }, None),
            (RestoreArgs { drill: true, ..plain() }, None),
        ] {
            assert_eq!(unfinished.is_continued_by(&given).ok(), expected, "{given:?}");
        }

        let of_release = UnfinishedRestore::parse("1234".to_owned());
        assert!(of_release.cluster == "1234" && of_release.is_continued_by(&plain()).unwrap());
    }
}
