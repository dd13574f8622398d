//! Regaining a state at a start. Raft does not run until this member has one, so it neither votes
//! nor campaigns, confirms no read and reports no hash meanwhile. It needs no leader for it.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft_log::StateStore;
use raft_membership::Loss;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::config::NodeConfig;
use crate::environment::simulation::run_blocking;
use crate::node::metrics::increment;
use crate::peer::connections::Peers;
use crate::peer::snapshot_transfer::make_empty;
use crate::peer::state_push::PushInbox;
use crate::peer::state_transfer::Wanted;
use crate::raft::types::{LogId, position};
use crate::repair::rebuild::{ASIDE, OpenError};
use crate::repair::search::search;
use crate::repair::stateless::Stateless;
use crate::repair::workspace::Workspace;
use crate::storage::data_directory::SharedParts;
use crate::storage::state::applied::decode_applied;
use crate::storage::state::checkpoint::link_latest;

/// The pause between two searches. The others may be waiting for this member's vote.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// The pause after a salvage that lacked room. Each attempt reads the whole state.
const SALVAGE_EVERY: Duration = Duration::from_secs(10);
/// Interval between log messages that this member still waits.
const REMIND_EVERY: Duration = Duration::from_secs(60);

/// Ends with a data directory that opens, or with the reason to fence it. No member is asked for
/// its state before the witnesses have had their `objection`.
pub(crate) async fn regain(
    config: &Arc<NodeConfig>,
    shared: &SharedParts,
    stateless: Stateless,
    peers: &Peers,
    inbox: PushInbox,
    objection: oneshot::Receiver<Option<Loss>>,
) -> Result<(), OpenError> {
    tracing::error!("this member's disk is damaged: {}", stateless.why);
    increment(&shared.metrics.state_damage_found);
    shared.hooks.lacks_data.send_replace(Some(stateless.why.clone()));
    shared.removed_ids.set(stateless.metadata.retired());
    shared.revocations.set(&stateless.metadata);
    shared
        .revocations
        .learn(stateless.membership.nodes().map(|(id, address)| (*id, &*address.name)));

    let regain = Regain { config, shared, stateless, workspace: Workspace::of(config) };
    let source = regain.run(peers, inbox, objection).await;
    regain.workspace.clear().await?;
    let source = source?;
    tracing::warn!("the state is repaired, from {source}");
    increment(&shared.metrics.state_repairs);
    shared.hooks.lacks_data.send_replace(None);
    Ok(())
}

struct Regain<'a> {
    config: &'a Arc<NodeConfig>,
    shared: &'a SharedParts,
    stateless: Stateless,
    workspace: Workspace,
}

impl Regain<'_> {
    /// Returns the source of the new state.
    async fn run(
        &self,
        peers: &Peers,
        mut inbox: PushInbox,
        objection: oneshot::Receiver<Option<Loss>>,
    ) -> Result<&'static str, OpenError> {
        let Stateless { why, membership, entries_min, .. } = &self.stateless;
        if *entries_min == 0 {
            self.use_empty_state().await?;
            return Ok("the log");
        }

        let has_real_files = self.shared.hooks.environment.is_none();
        if has_real_files {
            match self.use_snapshot().await {
                Ok(()) => return Ok("its own snapshot"),
                Err(error) => tracing::info!("its own snapshot is of no use: {error}"),
            }
        }

        if let Ok(Some(loss)) = objection.await {
            return Err(OpenError::Fenced(loss.to_string()));
        }

        let mut wanted =
            Wanted { entries_min: *entries_min, accepts_loss: true, accepts_unchecked: true };
        let mut salvage_at = has_real_files.then(Instant::now);
        let mut own_obstacle = String::new();
        let mut reminded: Option<Instant> = None;
        loop {
            let found = search(peers, membership, wanted, &self.workspace, Some(&mut inbox)).await;
            let answers = match found {
                Ok(fetched) => {
                    match self.use_checkpoint(fetched.last_log_id).await {
                        Ok(()) => return Ok("another member"),
                        Err(error) => tracing::error!("a member's state is refused: {error}"),
                    }
                    wanted.accepts_unchecked = false;
                    sleep(ASK_EVERY).await;
                    continue;
                }
                Err(answers) => answers,
            };
            if answers.is_id_refused() && !answers.is_alone() {
                return Err(OpenError::Fenced(why.clone()));
            }

            if salvage_at.is_some_and(|at| at <= Instant::now()) {
                let Err(error) = self.use_salvage().await else {
                    return Ok("its own readable data");
                };
                // Room may come; damage stays.
                let lacks_room = error.kind() == io::ErrorKind::StorageFull;
                salvage_at = lacks_room.then(|| Instant::now() + SALVAGE_EVERY);
                own_obstacle = format!("; its own data: {error}");
            }
            if answers.is_alone() && salvage_at.is_none() {
                tracing::error!("there is no other member to ask for a state{own_obstacle}");
                return Err(OpenError::Fenced(why.clone()));
            }
            if reminded.is_none_or(|at| at.elapsed() > REMIND_EVERY) {
                tracing::error!(
                    "this member waits for a state: {answers}{own_obstacle}. If no master has a sound one, restore a backup"
                );
                reminded = Some(Instant::now());
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn use_empty_state(&self) -> io::Result<()> {
        if let Some(environment) = &self.shared.hooks.environment {
            self.remove_snapshots().await?;
            return Ok(environment.replace_state(None, self.config.keyring.clone())?);
        }
        self.workspace.prepare(0).await?;
        let path = self.workspace.checkpoint();
        run_blocking(move || Ok(StateStore::write_empty(&path)?)).await?;
        self.use_checkpoint(None).await
    }

    /// The snapshot has its own manifest, and lacks the later tables. It stays where it is.
    async fn use_snapshot(&self) -> io::Result<()> {
        self.workspace.clear().await?;
        let snapshots = self.snapshots();
        let path = self.workspace.checkpoint();
        let damaged = self.stateless.damaged_table.clone();
        run_blocking(move || {
            link_latest(&snapshots, &path)?;
            // Reading it up to the same damage would keep the others waiting.
            if damaged.is_some_and(|table| has_link(&path, &table)) {
                return Err(io::Error::other("it shares the damaged table"));
            }
            Ok(())
        })
        .await?;
        self.own_position().await?;
        self.replace_state().await
    }

    async fn use_salvage(&self) -> io::Result<()> {
        let room_bytes = self.workspace.prepare_salvage().await?;
        let config = self.config.clone();
        let path = self.workspace.checkpoint();
        let root = config.data_dir.join("state");
        run_blocking(move || {
            Ok(StateStore::salvage_closed(&root, config.keyring.clone(), &path, room_bytes)?)
        })
        .await?;
        self.use_checkpoint(self.own_position().await?).await
    }

    /// The last entry of the checkpoint in the workspace. Fails unless the log leads on from there.
    async fn own_position(&self) -> io::Result<Option<LogId>> {
        let path = self.workspace.checkpoint();
        let applied = run_blocking(move || decode_applied(&StateStore::inspect(&path)?)).await?;
        if position(applied.last_log_id).entries < self.stateless.entries_min {
            return Err(io::Error::other("the log does not reach back so far"));
        }
        Ok(applied.last_log_id)
    }

    /// Makes the checkpoint in the workspace, which ends with this entry, the state.
    async fn use_checkpoint(&self, last: Option<LogId>) -> io::Result<()> {
        if let Some(last) = last {
            self.stateless.prepare_for(last).await?;
        }
        self.remove_snapshots().await?;
        self.replace_state().await
    }

    /// Verifies the checkpoint in the workspace, and moves it in.
    async fn replace_state(&self) -> io::Result<()> {
        let config = self.config.clone();
        let environment = self.shared.hooks.environment.clone();
        let path = self.workspace.checkpoint();
        let verified = run_blocking(move || {
            let keyring = config.keyring.clone();
            let root = config.data_dir.join("state");
            let aside = config.data_dir.join(ASIDE).join("state");
            Ok(match environment {
                Some(environment) => environment.replace_state(Some(&path), keyring).map(|()| None),
                None => StateStore::replace_closed(&root, &path, keyring, &aside).map(Some),
            }?)
        })
        .await?;
        *self.shared.regained.lock() = verified;
        Ok(())
    }

    /// Checkpoints share their files with the damaged state.
    async fn remove_snapshots(&self) -> io::Result<()> {
        let directory = self.snapshots();
        run_blocking(move || make_empty(&directory)).await
    }

    fn snapshots(&self) -> PathBuf {
        self.config.data_dir.join("snapshots")
    }
}

/// Whether a directory has a hard link to a file, under the file's name.
fn has_link(directory: &Path, file: &Path) -> bool {
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let link = file.file_name().and_then(|name| inode(&directory.join(name)));
    link.is_some() && link == inode(file)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_table_of_the_same_name_is_not_the_damaged_one() {
        let [state, snapshot] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let tables = ["shared.sst", "other.sst", "later.sst"].map(|name| state.path().join(name));
        for table in &tables {
            fs::write(table, "").unwrap();
        }
        fs::hard_link(&tables[0], snapshot.path().join("shared.sst")).unwrap();
        fs::write(snapshot.path().join("other.sst"), "").unwrap();
        assert_eq!(tables.map(|table| has_link(snapshot.path(), &table)), [true, false, false]);
    }
}
