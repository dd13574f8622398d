//! Moving in: makes a store from the data directories of a stopped etcd cluster, which stay as they are.
//!
//! Members stop at different points of the log. So all of them convert the same data: the database of the member whose log ends
//! highest, and the rest of that log. `docs/decisions/api/in-etcds-place.md` has the reasons.

pub(crate) mod source;
pub(crate) mod transfer;

use std::fs::{self, File};
use std::sync::Arc;

use anyhow::{Result, anyhow};
use raft_backup::etcd::Backend;
use raft_node::{Identity, Keyring, RestoredState};
use raft_state::store::Member;

use self::source::{EtcdData, EtcdMember, Position, REMEDY};
use crate::config::Config;

/// Creates the store, completely or not at all, and returns the id of its cluster.
pub(crate) fn create_store(
    config: &Config,
    data: EtcdData,
    position: &Position,
    member: u64,
    keyring: Arc<dyn Keyring>,
) -> Result<String> {
    let mut contents = Backend::open(&data.database)?.contents(data.token_key.into())?;
    server_etcd::replay(&mut contents, &data.tail, keyring.clone()).map_err(|error| anyhow!("{error}. {REMEDY}"))?;
    let state = RestoredState {
        scalars: contents.scalars,
        versions: contents.versions,
        leases: contents.leases,
        ..RestoredState::default()
    };
    let voter =
        |EtcdMember { id, name, address }| Member { id, name, peer_address: address, voter: true, ..Member::default() };
    let members: Vec<Member> = position.members.iter().cloned().map(voter).collect();
    let partial = config.store_dir().with_extension("new");
    if partial.exists() {
        fs::remove_dir_all(&partial)?;
    }
    raft_node::restore(&partial, &members, keyring, &state)?;
    // Terms begin again, so the id must be new: Patroni takes a lower term of the same cluster for a stale member.
    let cluster = format!("{}{:x}-{}", position.cluster_prefix(), position.nonce, members.len());
    let birth = Identity::read(&partial)?.map_or(0, |identity| identity.birth);
    Identity { cluster: cluster.clone(), member, birth }.write(&partial)?;
    fs::rename(&partial, config.store_dir())?;
    File::open(&config.data_dir)?.sync_all()?;
    tracing::info!(revision = state.scalars.revision, replayed_entries = data.tail.len(), "imported etcd's data");
    Ok(cluster)
}
