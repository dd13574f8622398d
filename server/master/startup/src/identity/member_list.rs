//! The member list: a file outside the data directory in which a master records the other members
//! of its cluster.
//!
//! It outlasts a data directory that is lost or rolled back, and tells the membership check that a
//! cluster exists, where, and how long this master's log was (`docs/internals/membership.md`).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use api_json::{Value, json};
use raft_node::{Ballot, Identity, Node, NodeConfig, Position};
use raft_state::store::{Member, Store};
use trireme_operations::monitoring::cluster::MemberReport;

/// The pause after a failed write: a full disk may have room again, and a read-only one must not
/// fill the log.
const RETRY_AFTER: Duration = Duration::from_secs(300);

/// The file of one master.
pub(crate) struct MemberList {
    path: PathBuf,
    /// `--cluster-id`. The cluster's id differs from it after `trireme cluster recover`.
    configured_id: String,
    /// The file's content; null when there is none for this cluster.
    content: Value,
    data_dir: PathBuf,
}

impl MemberList {
    /// Reads the list, and adds what it says to the configuration.
    ///
    /// Scripts start a new cluster by emptying the data directories. On an installed machine an
    /// empty data directory means a missing disk, so the master must not found a cluster.
    pub(crate) fn open(
        directory: &Path,
        is_installed: bool,
        configured_id: Option<String>,
        config: &mut NodeConfig,
    ) -> Result<Self> {
        let path = path(directory, &config.name);
        // The store reports a damaged identity itself.
        let identity = Identity::read(&config.data_dir).ok().flatten();
        let has_id = identity.as_ref().is_some_and(|identity| identity.member != 0);
        let mut content = match read(&path) {
            Ok(content) => content,
            Err(error) if has_id => {
                tracing::warn!("replacing {}, which is unreadable: {error:#}", path.display());
                Value::Null
            }
            Err(error) => {
                let advice =
                    "start this master with --join in place of --member, and delete the file";
                return Err(error.context(format!(
                    "{} is unreadable; if its cluster exists, {advice}",
                    path.display()
                )));
            }
        };

        // A second restore of one backup has the same birth and will get the same id, but its log
        // is new.
        if !has_id
            && identity.is_some()
            && content["owner"]["birth"] == owner(identity.as_ref())["birth"]
        {
            content["stored"] = Value::Null;
            write_durably(&path, &format!("{content}\n"))?;
        }

        let mut list = Self {
            path,
            configured_id: configured_id.unwrap_or_else(|| config.cluster_id.clone()),
            content: Value::Null,
            data_dir: config.data_dir.clone(),
        };
        config.timing = config.timing.with_founding_delay(&config.peer_address);

        let cluster_id = content["clusterId"].as_str().unwrap_or_default();
        // A restored or recovered data directory belongs to a new cluster. One that has only waited
        // belongs to none.
        let is_same_cluster = match &identity {
            Some(identity) if has_id || config.data_dir.join("state").exists() => {
                identity.cluster == cluster_id
            }
            _ => {
                content["configuredClusterId"] == config.cluster_id.as_str()
                    || config.cluster_id == cluster_id
            }
        };
        if cluster_id.is_empty() || !is_same_cluster {
            return Ok(list);
        }

        // A restored or recovered cluster has another id than the configured one.
        cluster_id.clone_into(&mut config.cluster_id);
        config.member_list.peers = api_json::from_value(content["peers"].clone())?;
        config.member_list.stored = stored_position(&content, &owner(identity.as_ref()));
        config.member_list.forbids_founding = is_installed;
        list.content = content;
        Ok(list)
    }

    pub(crate) fn members(&self, founders: &[Member]) -> Vec<MemberReport> {
        members(&self.content, founders)
    }

    /// Keeps the file current for as long as the store runs.
    pub(crate) async fn keep(mut self, node: Arc<Node>) {
        let mut status = node.status();
        let owner = owner(Identity::read(&self.data_dir).ok().flatten().as_ref());
        let mut stored = stored_position(&self.content, &owner);
        loop {
            let current = status.borrow_and_update().clone();
            let others = current.members.iter().filter(|member| member.name != current.name);
            let peers: Value = others.map(|member| member.peer_address.as_str()).collect();
            let content = json!({
                "clusterId": node.cluster_id(),
                "configuredClusterId": self.configured_id.as_str(),
                "peers": peers,
                "members": current.members.iter().map(member_value).collect::<Value>(),
                "owner": owner.clone(),
                "stored": {"term": stored.leader.term, "leader": stored.leader.candidate_number(), "entries": stored.entries},
            });

            // A master that catches up passes through earlier memberships, which must not replace a
            // later one.
            let is_caught_up =
                current.ready && current.members.iter().any(|member| member.id == current.id);
            let is_first_list = self.content.is_null() && current.members.len() > 1;
            if is_first_list || (is_caught_up && content != self.content) {
                if let Err(error) = write(self.path.clone(), format!("{content}\n")).await {
                    tracing::warn!(
                        "{error:#}. Without it a master that loses its data may found a second cluster: set --member-list-dir to a writable directory"
                    );
                    tokio::time::sleep(RETRY_AFTER).await;
                    continue;
                }
                self.content = content;
            }

            tokio::select! {
                changed = status.changed() => if changed.is_err() { return },
                Some(later) = node.stored_membership(stored) => stored = later,
            }
        }
    }
}

fn path(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{}.members", name.replace('/', "_")))
}

fn member_value(member: &Member) -> Value {
    let Member { name, peer_address, api_address, .. } = member.clone();
    json!({"id": member.id, "name": name, "peerAddress": peer_address, "apiAddress": api_address, "voter": member.voter})
}

/// The members that a master without data asks for `trireme cluster status`. Lists of releases up
/// to 0.4.0 have only peer addresses. If these are not the founders', it asks nobody: advice from a
/// part of the members could overlook the only copy.
fn members(content: &Value, founders: &[Member]) -> Vec<MemberReport> {
    if let Ok(listed) = api_json::from_value(content["members"].clone()) {
        return listed;
    }
    let peers: Vec<String> = api_json::from_value(content["peers"].clone()).unwrap_or_default();
    let has_grown =
        peers.iter().any(|peer| founders.iter().all(|founder| founder.peer_address != *peer));
    if has_grown { Vec::new() } else { founders.iter().cloned().map(Into::into).collect() }
}

/// The members in the list of the master `name`, whichever cluster it is of.
pub fn read_members(directory: &Path, name: &str) -> Vec<MemberReport> {
    members(&read(&path(directory, name)).unwrap_or_default(), &[])
}

/// The data directory that a recorded position belongs to. Ids and births have 64 bits, which
/// JSON's numbers may not.
fn owner(identity: Option<&Identity>) -> Value {
    identity.map_or(
        Value::Null,
        |known| json!({"member": known.member.to_string(), "birth": known.birth.to_string()}),
    )
}

/// The position that a list records for this data directory. Lists of releases up to 0.3.0 have
/// none.
fn stored_position(content: &Value, owner: &Value) -> Position {
    if content["owner"] != *owner {
        return Position::default();
    }
    let number = |name: &str| content["stored"][name].as_u64().unwrap_or(0);
    Position { leader: Ballot::new(number("term"), number("leader")), entries: number("entries") }
}

fn read(path: &Path) -> Result<Value> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Value::Null),
        bytes => Ok(api_json::from_slice(&bytes?)?),
    }
}

async fn write(path: PathBuf, text: String) -> Result<()> {
    tokio::task::spawn_blocking(move || write_durably(&path, &text)).await?
}

fn write_durably(path: &Path, text: &str) -> Result<()> {
    trireme_pki::write_public(path, text.as_bytes())?;
    let synced =
        std::fs::File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all());
    synced.with_context(|| format!("syncing the directory of {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn founders_stand_in_only_for_a_list_without_others() {
        let founders = ["a:1", "b:1"]
            .map(|address| Member { peer_address: address.to_owned(), ..Member::default() });
        for (content, expected) in [
            (Value::Null, 2),
            (json!({"peers": ["b:1"]}), 2),
            (json!({"peers": ["b:1", "c:1"]}), 0),
            (json!({"peers": ["c:1"], "members": [{"name": "c"}]}), 1),
        ] {
            assert_eq!(members(&content, &founders).len(), expected, "{content}");
        }
    }
}
