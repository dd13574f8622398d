//! The member list: a file outside the data directory in which a master records the other members of its cluster.
//!
//! First members found a cluster when all of them have empty data directories. That proves nothing about masters that joined later,
//! which `--member` does not name. A master whose list has such a member founds no cluster: it waits, and rejoins under a new id.
//! A master without a list first waits a moment for such a member to call.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use api_json::{Value, json};
use raft_node::{Identity, NodeConfig};
use raft_state::store::StoreStatus;
use tokio::sync::watch;

/// The pause after a failed write: a full disk may have room again, and a read-only one must not fill the log.
const RETRY_AFTER: Duration = Duration::from_secs(300);

/// Masters try a lost member every 100 ms. This covers a repeated SYN, and the handshakes at a round trip of 300 ms.
const FOUNDING_DELAY: Duration = Duration::from_secs(3);
const FOUNDING_DELAY_ON_LOOPBACK: Duration = Duration::from_millis(500);

/// The file of one master.
pub(crate) struct MemberList {
    path: PathBuf,
    /// `--cluster-id`. The cluster's id differs from it after `trireme cluster recover`.
    configured_id: String,
    /// The file's content; null when there is none for this cluster.
    content: Value,
}

impl MemberList {
    /// Reads the list, and adds what it says to the configuration.
    pub(crate) fn open(directory: &Path, config: &mut NodeConfig) -> Result<Self> {
        let path = directory.join(format!("{}.members", config.name.replace('/', "_")));
        // The store reports a damaged identity itself.
        let identity = Identity::read(&config.data_dir).ok().flatten();
        let has_id = identity.as_ref().is_some_and(|identity| identity.member != 0);
        let content = match read(&path) {
            Ok(content) => content,
            Err(error) if has_id => {
                tracing::warn!("replacing {}, which is unreadable: {error:#}", path.display());
                Value::Null
            }
            Err(error) => {
                let advice = "start this master with --join in place of --member, and delete the file";
                return Err(error.context(format!("{} is unreadable; if its cluster exists, {advice}", path.display())));
            }
        };
        let mut list = Self { path, configured_id: config.cluster_id.clone(), content: Value::Null };
        let cluster_id = content["clusterId"].as_str().unwrap_or_default();
        // A restored or recovered data directory belongs to a new cluster.
        let is_same_cluster = match &identity {
            Some(identity) => identity.cluster == cluster_id,
            None => content["configuredClusterId"] == config.cluster_id.as_str() || config.cluster_id == cluster_id,
        };
        if cluster_id.is_empty() || !is_same_cluster {
            // Several first members ask each other.
            if config.initial_members.len() == 1 {
                let is_local =
                    config.peer_address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
                config.timing.founding_delay = if is_local { FOUNDING_DELAY_ON_LOOPBACK } else { FOUNDING_DELAY };
            }
            return Ok(list);
        }
        // A restored or recovered cluster has another id than the configured one.
        cluster_id.clone_into(&mut config.cluster_id);
        let peers: Vec<String> = api_json::from_value(content["peers"].clone())?;
        let is_first = |address: &String| config.initial_members.iter().any(|first| first.peer_address == *address);
        let later: Vec<String> = peers.into_iter().filter(|address| !is_first(address)).collect();
        if !later.is_empty() && !config.initial_members.is_empty() {
            config.id = 0;
            if !has_id {
                tracing::warn!(
                    "this master has lost its data, and waits to rejoin its cluster at {}. If the others have no quorum without it, \
                     run `trireme cluster recover` on one of them. If all are lost, restore a backup, or delete {} to start empty",
                    later.join(", "),
                    list.path.display()
                );
            }
        }
        config.peers.retain(|address| !later.contains(address));
        config.peers.extend(later);
        list.content = content;
        Ok(list)
    }

    /// Keeps the file current for as long as the store runs.
    pub(crate) async fn keep(mut self, cluster_id: String, mut status: watch::Receiver<StoreStatus>) {
        loop {
            let now = status.borrow_and_update().clone();
            let others = now.members.iter().filter(|member| member.name != now.name);
            let peers: Value = others.map(|member| member.peer_address.as_str()).collect();
            let content = json!({"clusterId": cluster_id.as_str(), "configuredClusterId": self.configured_id.as_str(), "peers": peers});
            // A master that catches up passes through earlier memberships, which must not replace a later one.
            let is_current = now.ready && now.members.iter().any(|member| member.id == now.id);
            let is_first_list = self.content.is_null() && now.members.len() > 1;
            if is_first_list || (is_current && content != self.content) {
                if let Err(error) = write(self.path.clone(), format!("{content}\n")).await {
                    tracing::warn!(
                        "{error:#}. Without it a master that loses its data may found a second cluster: set --member-list-dir to a writable directory"
                    );
                    tokio::time::sleep(RETRY_AFTER).await;
                    continue;
                }
                self.content = content;
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    }
}

fn read(path: &Path) -> Result<Value> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Value::Null),
        bytes => Ok(api_json::from_slice(&bytes?)?),
    }
}

async fn write(path: PathBuf, text: String) -> Result<()> {
    let durably = move || {
        trireme_pki::write_public(&path, text.as_bytes())?;
        let synced = std::fs::File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all());
        synced.with_context(|| format!("syncing the directory of {}", path.display()))
    };
    tokio::task::spawn_blocking(durably).await?
}
