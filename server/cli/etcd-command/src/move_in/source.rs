//! The data directory of a stopped etcd member. It is only read.

use std::fs::{self, File};
use std::io::Read;

use anyhow::{Context, Result, anyhow, ensure};
use raft_backup::etcd::Backend;
use raft_backup::etcd::wal::{Entry, Wal};
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::config::cluster::short_hash;
use crate::config::url::Url;

pub(crate) const REMEDY: &str = "Start etcd again on all members, write any key, stop them with SIGTERM, and retry";

/// etcd's database, below the data directory.
const DATABASE: &str = "member/snap/db";
/// The [`Source`] in JSON, below the data directory.
const RECORD: &str = "trireme-source.json";
/// Covers both of bbolt's meta pages at the largest page size. Every start of etcd changes them.
const FINGERPRINT_BYTES: u64 = 128 << 10;

/// What was found of etcd when this member first looked.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) position: Position,
    fingerprint: u64,
    /// Signs users' tokens, if this member's data are chosen.
    token_key: [u8; 32],
}

/// How far an etcd member got.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    /// Term and index of its last log entry.
    pub(crate) last: (u64, u64),
    /// The last index in its database.
    pub(crate) applied: u64,
    /// Ascending by id.
    pub(crate) members: Vec<EtcdMember>,
    /// A random number that tells this move from another.
    pub(crate) nonce: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EtcdMember {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) address: String,
}

/// A member in etcd's JSON.
#[derive(Deserialize)]
struct StoredMember {
    id: u64,
    #[serde(default)]
    name: String,
    #[serde(rename = "peerURLs")]
    urls: Vec<String>,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
}

/// All that a store is made of.
pub(crate) struct EtcdData {
    pub(crate) database: File,
    pub(crate) tail: Vec<Entry>,
    pub(crate) token_key: Vec<u8>,
}

impl Position {
    /// The beginning of the id of every cluster that comes from this etcd cluster.
    pub(crate) fn cluster_prefix(&self) -> String {
        format!("etcd-{:x}-", self.cluster_id)
    }

    pub(crate) fn member_ids(&self) -> impl Iterator<Item = u64> {
        self.members.iter().map(|member| member.id)
    }

    fn read(database: &File, config: &Config) -> Result<Self> {
        let backend = Backend::open(database)?;
        ensure!(
            !backend.has_alarm()?,
            "an alarm is raised: start etcd again, remove its cause, and run `etcdctl alarm disarm`"
        );
        let applied = backend.applied_index()?;
        let wal = read_wal(config, applied)?;
        let parse = |rows: &[Vec<u8>]| {
            rows.iter().map(|row| serde_json::from_slice(row)).collect::<Result<Vec<StoredMember>, _>>()
        };
        // A restore by etcd 3.4 leaves the members only in the log.
        let lists = [parse(&backend.members()?)?, parse(&wal.first_members)?];
        let stored = lists.into_iter().find(|list| list.iter().any(|member| member.id == wal.member_id));
        let mut members = Vec::new();
        for StoredMember { id, name, urls, is_learner } in
            stored.context("this member is not in its cluster: use `etcdutl snapshot restore`")?
        {
            ensure!(
                !is_learner || config.forces_new_cluster,
                "member {id:x} is a learner: start etcd again, and promote or remove it"
            );
            let address = Url::parse(urls.first().map_or("", String::as_str))?.address;
            // To the store, a member without a name has not joined.
            members.push(EtcdMember { id, name: if name.is_empty() { format!("{id:x}") } else { name }, address });
        }
        members.sort_by_key(|member| member.id);
        Ok(Self {
            cluster_id: wal.cluster_id,
            member_id: wal.member_id,
            last: wal.last,
            applied,
            members,
            nonce: rand::random(),
        })
    }
}

impl Source {
    /// Looks for etcd's data. It fails when etcd has run beside the store, because then each may have writes that the other lacks.
    pub(crate) fn find(config: &Config) -> Result<Option<Self>> {
        let store = config.store_dir();
        let has_log = fs::read_dir(&config.wal_dir)
            .is_ok_and(|files| files.flatten().any(|file| file.path().extension().is_some_and(|it| it == "wal")));
        if !config.data_dir.join(DATABASE).try_exists()? && (!has_log || store.exists()) {
            return Ok(None);
        }
        let (database, fingerprint) = open_database(config)?;
        let record = config.data_dir.join(RECORD);
        let known = fs::read(&record).ok().and_then(|text| serde_json::from_slice::<Self>(&text).ok());
        if let Some(known) = known.filter(|known| known.fingerprint == fingerprint) {
            return Ok(Some(known));
        }
        ensure!(
            !store.exists(),
            "etcd has run in {} after Trireme, so each may have writes that the other lacks. On every member, move `member` out \
             of it to keep Trireme's data, or `trireme` to keep etcd's",
            config.data_dir.display()
        );
        let position = Position::read(&database, config)
            .with_context(|| format!("reading etcd's data in {}", config.data_dir.display()))?;
        let source = Self { position, fingerprint, token_key: rand::random() };
        trireme_pki::write_private(&record, &serde_json::to_vec(&source)?)?;
        File::open(&config.data_dir)?.sync_all()?;
        Ok(Some(source))
    }

    pub(crate) fn read(&self, config: &Config) -> Result<EtcdData> {
        let (database, fingerprint) = open_database(config)?;
        let wal = read_wal(config, self.position.applied)?;
        ensure!(
            fingerprint == self.fingerprint && wal.last == self.position.last,
            "etcd's data have changed. {REMEDY}"
        );
        Ok(EtcdData { database, tail: wal.tail, token_key: self.token_key.to_vec() })
    }
}

fn read_wal(config: &Config, applied: u64) -> Result<Wal> {
    Wal::read(&config.wal_dir, applied).map_err(|error| {
        anyhow!(
            "{}: {error}. Acknowledged writes may be missing. {REMEDY}; or use `etcdutl snapshot restore`",
            config.wal_dir.display()
        )
    })
}

/// The database, locked against etcd, and its fingerprint.
fn open_database(config: &Config) -> Result<(File, u64)> {
    let path = config.data_dir.join(DATABASE);
    let file = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
    file.try_lock_shared().with_context(|| format!("{} is in use: stop etcd first", path.display()))?;
    let mut first = Vec::new();
    (&file).take(FINGERPRINT_BYTES).read_to_end(&mut first)?;
    Ok((file, short_hash(&first)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member that cannot read its record refuses to start.
    #[test]
    fn the_first_format_of_the_record_is_read() {
        let text = r#"{"position":{"cluster_id":1,"member_id":2,"last":[3,5],"applied":4,"nonce":6,
            "members":[{"id":2,"name":"a","address":"a:2380"}]},"fingerprint":7,
            "token_key":[8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8,8]}"#;
        let source: Source = serde_json::from_str(text).unwrap();
        assert_eq!((source.position.last, source.fingerprint, source.token_key), ((3, 5), 7, [8; 32]));
    }
}
