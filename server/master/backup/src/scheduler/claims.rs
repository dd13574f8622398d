//! Claims: the files by which masters find out that they share a directory. Neither its path nor
//! its file system shows that.
//!
//! Each master has one claim, and keeps changing it once it has seen another master's. A claim that
//! was merely copied into the directory does not keep changing.

use std::collections::BTreeMap;

use anyhow::Result;
use raft_state::store::StoreStatus;

use crate::directory::Directory;
use crate::name;

/// The directory of claims, below the target.
const CLAIMS: &str = "claims";
/// The last five rounds, a bit for each: a master on a slow disk may miss three.
const RECENT_ROUNDS: u8 = 0b1_1111;
/// The changes in recent rounds that prove a master live. A single change may be a copy.
const LIVE_CHANGES: u32 = 2;
/// Changes that count for two more rounds, in which a live master makes its own.
const PRESUMED_CHANGES: u8 = 0b110;

#[derive(Default)]
struct SeenClaim {
    content: Vec<u8>,
    /// The rounds in which it changed. The lowest bit is the latest.
    changes: u8,
}

pub(super) struct Claims {
    directory: Directory,
    cluster: String,
    /// By member id.
    others: BTreeMap<u64, SeenClaim>,
}

impl Claims {
    pub(super) fn new(location: &Directory, cluster: &str) -> Self {
        Self {
            directory: location.below(CLAIMS),
            cluster: name::plain(cluster),
            others: BTreeMap::new(),
        }
    }

    /// One round: reads the other members' claims, and renews this master's if it could write
    /// backups.
    pub(super) async fn exchange(
        &mut self,
        status: &StoreStatus,
        is_candidate: bool,
    ) -> Result<()> {
        let name = |id: u64| format!("{}-{id}", self.cluster);
        let names = status.members.iter().map(|member| name(member.id)).collect();
        let contents = self.directory.read_all(names).await?;
        let ids = status.members.iter().map(|member| member.id);
        let mut found: BTreeMap<u64, Option<Vec<u8>>> = ids.zip(contents).collect();
        let has_own = found.remove(&status.id).flatten().is_some();

        self.others.retain(|id, _| found.contains_key(id));
        self.others.values_mut().for_each(|seen| seen.changes <<= 1);
        for (id, content) in found {
            let Some(content) = content else { continue };
            let seen = self.others.entry(id).or_default();
            seen.changes |= u8::from(seen.content != content);
            seen.content = content;
        }

        if !has_own || (is_candidate && !self.others.is_empty()) {
            let content = format!("{:016x}\n", rand::random::<u64>());
            // This is no error: a full directory still needs a writer, which makes room.
            if let Err(error) = self.directory.overwrite(&name(status.id), content).await {
                tracing::debug!("the claim to the backup directory was not renewed: {error:#}");
            }
        }
        Ok(())
    }

    /// Gives the masters that have a claim here the time to renew it.
    pub(super) fn presume_live(&mut self) {
        self.others.values_mut().for_each(|seen| seen.changes |= PRESUMED_CHANGES);
    }

    /// The ids of the other masters that could write backups to this directory.
    pub(super) fn live(&self) -> impl Iterator<Item = u64> {
        let is_live =
            |seen: &SeenClaim| (seen.changes & RECENT_ROUNDS).count_ones() >= LIVE_CHANGES;
        self.others.iter().filter(move |(_, seen)| is_live(seen)).map(|(id, _)| *id)
    }
}
