//! Restore: makes the data directories of a new cluster that begins with the contents of a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use raft_log::{Identity, StateStore};
use raft_state::event::CHANGE_OVERHEAD_BYTES;
use raft_state::object_history::HistoryDelta;
use raft_state::store::Member;
use raft_state::{
    ClusterMetadataChange, Entry, Keyring, Lease, Lineage, LineageRecord, MetadataRecord, Payload,
    RevisionKey, Revocation, Scalars, StateDelta, VersionRecord,
};

use crate::raft::types::{Address, Membership, StoredMembership, log_id};
use crate::storage::state::applied::encode_applied;

/// Versions are written in batches of this size, a fraction of a memtable.
const BATCH_BYTES: usize = 1 << 20;

/// The state that the new cluster begins with.
#[derive(Clone, Debug, Default)]
pub struct RestoredState {
    /// Revision, compaction floor and other counters. Their hash is computed here.
    pub scalars: Scalars,
    /// The live versions, ascending by place.
    pub versions: Vec<(RevisionKey, VersionRecord)>,
    /// Leases by id.
    pub leases: Vec<(i64, Lease)>,
    pub revocations: Vec<Revocation>,
    /// The lineage of the cluster that the backup is from.
    pub parent: Option<Lineage>,
}

/// Why no directory was made. Existing data are never touched.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    #[error("{0} exists: a restore never overwrites anything")]
    Exists(PathBuf),
    #[error("the value of {key} cannot be decrypted: the given keys belong to another cluster")]
    Unsealable { key: String },
    /// The members contradict each other.
    #[error("the new cluster's members: {0}")]
    Members(String),
    #[error("{path}: {source}", path = .path.display())]
    Disk { path: PathBuf, source: io::Error },
}

/// Makes the data directory of a first voter. All of them must get the same members and the same
/// state: then the cluster begins as if each had installed the same snapshot. The directory appears
/// complete or not at all. Blocks.
///
/// # Errors
/// [`RestoreError`]. Then there is no directory.
pub fn restore(
    directory: &Path,
    members: &[Member],
    keyring: Arc<dyn Keyring>,
    restored: &RestoredState,
) -> Result<(), RestoreError> {
    restore_with_history(directory, members, keyring, restored, |_| Ok(()))
}

/// Writes one batch of the history of objects.
type WriteHistory<'a> = &'a dyn Fn(HistoryDelta) -> io::Result<()>;

/// Like [`restore`], with a history of objects. It may not fit in memory, so `history` writes it in
/// batches.
///
/// # Errors
/// Those of [`restore`], and of `history`. Then there is no directory.
pub fn restore_with_history(
    directory: &Path,
    members: &[Member],
    keyring: Arc<dyn Keyring>,
    restored: &RestoredState,
    history: impl FnOnce(WriteHistory<'_>) -> io::Result<()>,
) -> Result<(), RestoreError> {
    let disk = |source| RestoreError::Disk { path: directory.to_owned(), source };
    if directory.exists() {
        return Err(RestoreError::Exists(directory.to_owned()));
    }

    let hash = hash(&*keyring, restored)?;
    let birth = birth(hash, members);
    let membership = membership(members, birth)?;

    let partial = directory.with_extension("restoring");
    if partial.exists() {
        // Left by an interrupted restore: no member has ever started from it.
        fs::remove_dir_all(&partial).map_err(disk)?;
    }
    fs::create_dir_all(&partial).map_err(disk)?;
    // A file system without modes may refuse. The member warns of that when it starts.
    let _ = fs::set_permissions(&partial, fs::Permissions::from_mode(0o700));

    // Its cluster and its member are set at the first start.
    let identity = Identity { cluster: String::new(), member: 0, birth };
    let written = write(&partial, membership, keyring, restored, hash, history)
        .and_then(|()| identity.write(&partial).map_err(|error| disk(error.into())))
        .and_then(|()| {
            fs::rename(&partial, directory).and_then(|()| sync_parent(directory)).map_err(disk)
        });
    if written.is_err() {
        // If this fails too, the next restore removes what is left.
        let _ = fs::remove_dir_all(&partial);
    }
    written
}

/// The birth of all data directories of this restore, see `docs/internals/membership.md`. By it the
/// members recognize each other, and tell a member whose directory was emptied since.
fn birth(hash: u128, members: &[Member]) -> u64 {
    let ids =
        members.iter().fold(hash, |mixed, member| mixed.rotate_left(7) ^ u128::from(member.id));
    let halves = (ids ^ (ids >> 64)) & u128::from(u64::MAX);
    u64::try_from(halves).expect("64 bits").max(1)
}

fn membership(members: &[Member], birth: u64) -> Result<Membership, RestoreError> {
    let voters: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
    if voters.len() != members.len() || voters.is_empty() || voters.contains(&0) {
        return Err(RestoreError::Members("each needs an id of its own, from 1".to_owned()));
    }
    let address = |member: &Member| (member.id, Address { birth, ..Address::from(member) });
    let nodes: BTreeMap<u64, Address> = members.iter().map(address).collect();
    Membership::new(vec![voters], nodes).map_err(|error| RestoreError::Members(error.to_string()))
}

fn write(
    root: &Path,
    membership: Membership,
    keyring: Arc<dyn Keyring>,
    restored: &RestoredState,
    hash: u128,
    history: impl FnOnce(WriteHistory<'_>) -> io::Result<()>,
) -> Result<(), RestoreError> {
    let disk =
        |error: raft_log::Error| RestoreError::Disk { path: root.to_owned(), source: error.into() };
    let first = log_id(0, 0, 0);
    // New members get higher ids.
    let last_id = membership.nodes().map(|(id, _)| *id).max().map(ClusterMetadataChange::LastId);
    let applied = encode_applied(&first, &StoredMembership::new(Some(first), membership));
    let scalars = Scalars { hash, ..restored.scalars };
    let (storage, ..) = StateStore::open(&root.join("state"), keyring).map_err(disk)?;

    let mut batch = StateDelta { scalars, ..StateDelta::default() };
    let mut bytes = 0;
    for (at, record) in &restored.versions {
        bytes += CHANGE_OVERHEAD_BYTES
            + record.key.len()
            + record.payload.as_ref().map_or(0, Payload::len);
        batch.records.push((*at, record.clone()));
        if bytes >= BATCH_BYTES {
            storage.write(&batch, &applied).map_err(disk)?;
            batch.records.clear();
            bytes = 0;
        }
    }
    storage.write(&batch, &applied).map_err(disk)?;

    let write_history = |history| {
        let delta = StateDelta { history, scalars, ..StateDelta::default() };
        Ok(storage.write(&delta, &applied)?)
    };
    history(&write_history)
        .map_err(|source| RestoreError::Disk { path: root.to_owned(), source })?;

    let leases = restored.leases.iter().map(|(id, lease)| (*id, Some(*lease))).collect();
    let parent =
        restored.parent.clone().map(|lineage| LineageRecord { lineage, drawn_by: None }.change());
    let revocations = restored.revocations.iter().map(Revocation::change);
    let cluster_metadata = last_id.into_iter().chain(parent).chain(revocations).collect();
    let rest = StateDelta { leases, cluster_metadata, scalars, ..StateDelta::default() };
    storage.write(&rest, &applied).map_err(disk)?;
    storage.flush().map_err(disk)
}

/// The hash over the restored state. Computing it also shows that every value can be decrypted.
fn hash(keyring: &dyn Keyring, restored: &RestoredState) -> Result<u128, RestoreError> {
    let leases: BTreeMap<i64, Lease> = restored.leases.iter().copied().collect();
    let mut hash = leases.iter().map(|(id, lease)| lease.digest(*id)).fold(0, u128::wrapping_add);

    // As at a start, the last version of a key counts.
    let mut seen = BTreeSet::new();
    for (at, record) in restored.versions.iter().rev() {
        let is_last = seen.insert(&record.key);
        if record.payload.is_some() {
            let unsealable = || RestoreError::Unsealable {
                key: String::from_utf8_lossy(&record.key).into_owned(),
            };
            let entry = Entry::from_record(*at, record, keyring).ok_or_else(unsealable)?;
            if is_last {
                hash = hash.wrapping_add(entry.digest);
            }
        }
    }
    Ok(hash)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => fs::File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}
