//! The `--initial-*` flags: the members that a new member knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use raft_membership::conversion::InitialFlags;
use raft_state::store::Member;
use trireme_envtest::Flags;

use super::url::Url;

pub(super) const DEFAULT_PEER_URL: &str = "http://localhost:2380";
/// The file in the data directory with the latest advertised peer URL.
const PEER_URL_FILE: &str = "trireme-peer-url";

pub(crate) struct InitialCluster {
    /// This member's name.
    pub(crate) name: String,
    /// This member's first advertised URL.
    pub(crate) peer_url: Url,
    /// Whether a flag gives that URL.
    is_advertised: bool,
    /// The members of `--initial-cluster`, with the ids that etcd gives them.
    pub(crate) members: Vec<Member>,
    /// Whether members without data may found a cluster.
    pub(crate) is_new: bool,
}

impl InitialCluster {
    pub(super) fn read(flags: &mut Flags) -> Result<Self> {
        let name: String = flags.take("name")?.unwrap_or_else(|| "default".to_owned());
        let token: String =
            flags.take("initial-cluster-token")?.unwrap_or_else(|| "etcd-cluster".to_owned());

        let mut own = Url::take(flags, "initial-advertise-peer-urls", None)?;
        let is_advertised = !own.is_empty();
        if !is_advertised {
            own.push(Url::parse(DEFAULT_PEER_URL)?);
        }
        let peer_url = own[0].clone();

        let mut urls_by_name = take_initial_cluster(flags)?;
        if urls_by_name.is_empty() {
            urls_by_name.insert(name.clone(), own.into_iter().collect());
        }
        let members =
            urls_by_name.into_iter().map(|(name, urls)| member(name, urls, &token)).collect();

        let is_new = match flags.take::<String>("initial-cluster-state")?.as_deref() {
            None | Some("new") => true,
            Some("existing") => false,
            Some(other) => bail!("--initial-cluster-state must be new or existing, not {other:?}"),
        };
        Ok(Self { name, peer_url, is_advertised, members, is_new })
    }

    /// Loads the saved peer URL, because as in etcd a member with data needs no `--initial-*` flag.
    /// Without a saved URL, the scheme is the listener's.
    pub(super) fn load_peer_url(&mut self, data_dir: &Path, listener: &Url) {
        let has_data = ["member", "trireme"].iter().any(|name| data_dir.join(name).exists());
        if has_data && !self.is_advertised {
            self.peer_url = saved_peer_url(data_dir)
                .unwrap_or_else(|| Url { address: self.peer_url.address.clone(), ..*listener });
        }
    }

    /// Saves an advertised peer URL for later starts. A failure is only a warning, so that a member
    /// with a full disk starts.
    pub(crate) fn save_peer_url(&self, data_dir: &Path) {
        if !self.is_advertised || saved_peer_url(data_dir).as_ref() == Some(&self.peer_url) {
            return;
        }
        let path = data_dir.join(PEER_URL_FILE);
        if let Err(error) = trireme_pki::write_private(&path, self.peer_url.to_string().as_bytes())
        {
            tracing::warn!("{error:#}: keep --initial-advertise-peer-urls for the next start");
        }
    }

    /// The id of the cluster that these members found. It holds the id that etcd would give it.
    pub(crate) fn new_id(&self) -> String {
        let mut ids: Vec<_> = self.members.iter().map(|member| member.id.to_be_bytes()).collect();
        ids.sort_unstable();
        format!("etcd-{:x}", short_hash(ids.as_flattened()))
    }

    pub(crate) fn flags(&self) -> InitialFlags {
        InitialFlags {
            address: self.peer_url.address.clone(),
            peers: self.other_addresses(),
            is_listed: self.own_id().is_some(),
            new_cluster: self.is_new.then(|| self.new_id()),
        }
    }

    pub(crate) fn own_id(&self) -> Option<u64> {
        self.members.iter().find(|member| member.name == self.name).map(|member| member.id)
    }

    pub(crate) fn other_addresses(&self) -> Vec<String> {
        self.members
            .iter()
            .filter(|member| member.name != self.name)
            .map(|member| member.peer_address.clone())
            .collect()
    }
}

/// Removes `--initial-cluster`, and returns the peer URLs by member name.
fn take_initial_cluster(flags: &mut Flags) -> Result<BTreeMap<String, BTreeSet<Url>>> {
    let mut urls_by_name: BTreeMap<String, BTreeSet<Url>> = BTreeMap::new();
    for item in flags.take_list("initial-cluster") {
        let (name, url) = item
            .split_once('=')
            .with_context(|| format!("--initial-cluster: {item:?} is not NAME=URL"))?;
        let url = Url::parse(url).context("--initial-cluster")?;
        ensure!(
            urls_by_name.values().all(|urls| !urls.contains(&url)),
            "--initial-cluster has {url} twice"
        );
        urls_by_name.entry(name.trim().to_owned()).or_default().insert(url);
    }
    Ok(urls_by_name)
}

/// An initial member. As in etcd, its id is a hash of its sorted peer URLs and the cluster's token.
fn member(name: String, urls: BTreeSet<Url>, token: &str) -> Member {
    let hashed = urls.iter().map(Url::to_string).collect::<String>() + token;
    Member {
        id: short_hash(hashed.as_bytes()),
        name,
        peer_address: urls.into_iter().next().map(|url| url.address).unwrap_or_default(),
        voter: true,
        ..Member::default()
    }
}

fn saved_peer_url(data_dir: &Path) -> Option<Url> {
    Url::parse(&fs::read_to_string(data_dir.join(PEER_URL_FILE)).ok()?).ok()
}

/// etcd's id in an [`InitialCluster::new_id`]; `None` for a cluster that began with data.
pub(crate) fn founded_id(cluster_id: &str) -> Option<u64> {
    u64::from_str_radix(cluster_id.strip_prefix("etcd-")?, 16).ok()
}

/// The hash that etcd uses for ids: the first eight bytes of SHA-1.
pub(crate) fn short_hash(bytes: &[u8]) -> u64 {
    let sha1 = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    u64::from_be_bytes(*sha1.as_ref().first_chunk().expect("20 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_cluster_has_etcds_ids() {
        let cluster = InitialCluster::read(&mut Flags::default()).unwrap();
        assert_eq!(founded_id(&cluster.new_id()), Some(0xcdf8_1819_4e3a_8c32));
        assert_eq!(founded_id("etcd-cdf818194e3a8c32-6-3"), None);
        assert_eq!(cluster.own_id(), Some(0x8e9e_05c5_2164_694d));
    }
}
