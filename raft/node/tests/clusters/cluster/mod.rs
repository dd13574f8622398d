//! A cluster in one process, on loopback. Each member has a data directory and a certificate of its
//! own.

#![allow(unreachable_pub)]

mod delay_proxy;

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use delay_proxy::DelayProxy;
use raft_node::environment::Faults;
use raft_node::{
    Autopilot, Compaction, Exit, Hooks, Keyring, Limits, MASTERS_GROUP, Node, NodeConfig,
    PEER_NAME, PeerTls, Scrub, StartError, Timing,
};
use raft_state::store::{Member, MemberKind, ProposeError, ReadLevel, Store, StoreStatus};
use raft_state::{Action, ClusterSetting, Command, Expect, ObjectCommand, Outcome, Payload};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SanType,
};
use tempfile::TempDir;
use tokio::sync::watch;

/// Longer than anything here takes, on the slowest machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Issues certificates of masters.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Authority {
    pub fn new() -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).expect("an authority").pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    pub fn issue(&self, organization: &str) -> PeerTls {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationName, organization);
        params.subject_alt_names = vec![SanType::DnsName(PEER_NAME.try_into().expect("a name"))];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        PeerTls {
            ca_pem: self.pem.clone(),
            cert_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
            external: None,
        }
    }
}

/// The slots of members that ended their process, each with the reason.
pub type Exits = Arc<Mutex<Vec<(u64, String)>>>;

/// A cluster, and what is needed to start its members again.
pub struct Cluster {
    pub faults: Arc<Faults>,
    pub authority: Authority,
    /// The machines, by slot, each with its addresses and a directory. The first slots belong to
    /// the first members, and have their ids.
    members: Vec<Member>,
    first: usize,
    directory: PathBuf,
    /// Removes the directory when it is this cluster's own.
    _own: Option<TempDir>,
    pub limits: Limits,
    pub compaction: Compaction,
    pub autopilot: Autopilot,
    pub scrub: Scrub,
    /// The feature level of all members.
    pub level: u32,
    /// By slot; the default for the rest.
    pub timings: Vec<Timing>,
    pub cluster_id: String,
    pub nodes: Vec<Option<Arc<Node>>>,
    /// Gets the reasons when members end their process. Without it the test fails then.
    pub exits: Option<Exits>,
    writes: AtomicU64,
    /// Where members listen behind their proxies, by slot.
    behind_proxies: Vec<SocketAddr>,
    proxies: Vec<DelayProxy>,
}

fn listen(member: &Member) -> SocketAddr {
    member.peer_address.parse().expect("an address")
}

/// A free port below those that outgoing connections take: a member's port must still be free when
/// it starts again.
fn free_address() -> SocketAddr {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let start = u64::from(std::process::id()) * 97;
    loop {
        let port = 18_000 + (start + NEXT.fetch_add(1, Ordering::Relaxed)) % 12_000;
        let address = SocketAddr::from(([127, 0, 0, 1], port as u16));
        if TcpListener::bind(address).is_ok() {
            return address;
        }
    }
}

impl Cluster {
    /// A cluster of so many members, not started yet.
    pub fn new(count: u64) -> Self {
        let own = tempfile::tempdir().expect("a directory");
        let mut cluster = Self::in_directory(count, own.path());
        cluster._own = Some(own);
        cluster
    }

    /// The same, with the data in an existing directory.
    pub fn in_directory(count: u64, directory: &Path) -> Self {
        let members = (1..=count)
            .map(|id| Member {
                id,
                name: format!("m{id}"),
                peer_address: free_address().to_string(),
                api_address: format!("127.0.0.1:{}", 6442 + id),
                etcd_url: String::new(),
                voter: true,
                kind: MemberKind::Master,
            })
            .collect();
        let _ = tracing_subscriber::fmt()
            .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
            .with_test_writer()
            .try_init();
        Self {
            faults: Arc::default(),
            authority: Authority::new(),
            members,
            first: count as usize,
            directory: directory.to_owned(),
            _own: None,
            limits: Limits::default(),
            compaction: Compaction::default(),
            scrub: Scrub::default(),
            level: raft_node::FEATURE_LEVEL,
            timings: Vec::new(),
            autopilot: Autopilot {
                fresh: Duration::from_millis(700),
                dead_after: Duration::from_millis(1000),
                lag_entries: 64,
                drain: Duration::from_millis(100),
                allows_even_voters: false,
            },
            cluster_id: "test".to_owned(),
            nodes: (0..count).map(|_| None).collect(),
            exits: None,
            writes: AtomicU64::new(0),
            behind_proxies: Vec::new(),
            proxies: Vec::new(),
        }
    }

    /// A cluster of so many members, started.
    pub async fn start(count: u64) -> Self {
        let mut cluster = Self::new(count);
        cluster.start_all().await;
        cluster
    }

    /// The same, with all packets between members delayed, each way.
    pub async fn start_delayed(count: u64, delay: Duration) -> Self {
        let mut cluster = Self::new(count);
        for member in &cluster.members {
            let (from, to) = (member.peer_address.parse().expect("an address"), free_address());
            cluster.proxies.push(DelayProxy::start(from, to, delay).await);
            cluster.behind_proxies.push(to);
        }
        cluster.start_all().await;
        cluster
    }

    pub fn proxies(&self) -> &[DelayProxy] {
        &self.proxies
    }

    /// A cluster whose members may end their process without failing the test. Not started yet.
    pub fn new_with_exits(count: u64) -> (Self, Exits) {
        let mut cluster = Self::new(count);
        let exits = Exits::default();
        cluster.exits = Some(exits.clone());
        (cluster, exits)
    }

    /// Adds a machine. Its member asks the first ones for an id when it is started.
    pub fn add_slot(&mut self, kind: MemberKind) -> u64 {
        let slot = self.members.len() as u64 + 1;
        self.members.push(Member {
            id: 0,
            name: format!("m{slot}"),
            peer_address: free_address().to_string(),
            api_address: format!("127.0.0.1:{}", 6442 + slot),
            etcd_url: String::new(),
            voter: false,
            kind,
        });
        self.nodes.push(None);
        slot
    }

    /// Gives a machine, whose member is not running, other addresses.
    pub fn relocate(&mut self, slot: u64) {
        self.members[slot as usize - 1].peer_address = free_address().to_string();
        self.members[slot as usize - 1].api_address = free_address().to_string();
    }

    /// Swaps the addresses of two machines.
    pub fn swap_addresses(&mut self, one: u64, other: u64) {
        let address = |member: &Member| (member.peer_address.clone(), member.api_address.clone());
        let (one, other) = (one as usize - 1, other as usize - 1);
        let (of_one, of_other) = (address(&self.members[one]), address(&self.members[other]));
        (self.members[one].peer_address, self.members[one].api_address) = of_other;
        (self.members[other].peer_address, self.members[other].api_address) = of_one;
    }

    /// Adds a machine and starts it. Returns its slot, and the id that it got.
    pub async fn join(&mut self, kind: MemberKind) -> (u64, u64) {
        let slot = self.add_slot(kind);
        let node = self.start_one(slot).await;
        (slot, node.id())
    }

    pub fn config(&self, slot: u64) -> NodeConfig {
        let member = &self.members[slot as usize - 1];
        let is_first = slot as usize <= self.first;
        let peers = self
            .members
            .iter()
            .map(|m| m.peer_address.clone())
            .filter(|a| *a != member.peer_address);
        NodeConfig {
            id: member.id,
            name: member.name.clone(),
            cluster_id: self.cluster_id.clone(),
            kind: member.kind,
            peer_address: member.peer_address.clone(),
            api_address: member.api_address.clone(),
            etcd_url: member.etcd_url.clone(),
            peers: if is_first { Vec::new() } else { peers.collect() },
            data_dir: self.directory.join(&member.name),
            peer_listen: self
                .behind_proxies
                .get(slot as usize - 1)
                .copied()
                .unwrap_or_else(|| listen(member)),
            initial_members: if is_first {
                self.members[..self.first].to_vec()
            } else {
                Vec::new()
            },
            tls: watch::Sender::new(self.authority.issue(MASTERS_GROUP)).subscribe(),
            keyring: keyring(),
            timing: self.timings.get(slot as usize - 1).copied().unwrap_or_default(),
            compaction: self.compaction,
            limits: self.limits,
            member_list: Default::default(),
            autopilot: self.autopilot,
            scrub: self.scrub,
            level: self.level,
        }
    }

    pub async fn try_start(&self, config: NodeConfig) -> Result<Arc<Node>, StartError> {
        // A start that fails or is dropped ends a real process. Here its tasks close the port a
        // little later.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("an option");
        wait_for("the release of the port", move || socket.bind(config.peer_listen).ok()).await;

        let name = config.name.clone();
        let exit = match self.exits.clone() {
            Some(said) => {
                let slot =
                    self.members.iter().position(|member| member.name == name).expect("a member")
                        as u64
                        + 1;
                Exit::with(move |why| said.lock().expect("a list").push((slot, why.to_owned())))
            }
            None => Exit::with(|why| panic!("{why}")),
        };
        let hooks = Hooks { faults: Some(self.faults.clone()), exit, ..Hooks::default() };
        Node::start_with(config, hooks).await
    }

    pub async fn start_one(&mut self, id: u64) -> Arc<Node> {
        let node = self.try_start(self.config(id)).await.expect("a member that starts");
        self.nodes[id as usize - 1] = Some(node.clone());
        node
    }

    pub async fn start_all(&mut self) {
        let slots = 1..=self.nodes.len() as u64;
        let started =
            futures::future::join_all(slots.map(|slot| self.try_start(self.config(slot)))).await;
        self.nodes =
            started.into_iter().map(|node| Some(node.expect("a member that starts"))).collect();
        self.leader().await;
    }

    pub fn node(&self, id: u64) -> &Arc<Node> {
        self.nodes[id as usize - 1].as_ref().expect("a running member")
    }

    pub fn running(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.iter().flatten()
    }

    /// Waits until a member leads, and returns its id.
    pub async fn leader(&self) -> u64 {
        self.leader_other_than(0).await
    }

    /// Waits until a running member other than `old` leads.
    pub async fn leader_other_than(&self, old: u64) -> u64 {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let leader = self
                .running()
                .map(|n| n.status().borrow().clone())
                .filter(|s| s.leads && s.id != old)
                .max_by_key(|s| s.term);
            if let Some(status) = leader {
                return status.id;
            }
            assert!(Instant::now() < deadline, "nobody leads: {:?}", self.statuses());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Waits until all running members are ready in one term, and have applied the feature level
    /// that a new cluster stores.
    pub async fn settle(&self) {
        let has_level = |node: &Arc<Node>| {
            node.snapshot()
                .cluster_metadata()
                .setting::<u32>(ClusterSetting::FeatureLevel)
                .is_some()
        };
        let is_settled = || {
            let all = self.statuses();
            all.iter().all(|status| status.ready && status.term == all[0].term)
                && self.running().all(has_level)
        };
        wait_for("the end of the start", || is_settled().then_some(())).await;
    }

    /// The status of each running member.
    pub fn statuses(&self) -> Vec<StoreStatus> {
        self.running().map(|n| n.status().borrow().clone()).collect()
    }

    /// A running member that does not lead.
    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        self.statuses().iter().map(|s| s.id).find(|id| *id != leader).expect("a follower")
    }

    /// Stops a member as SIGKILL would: nothing is flushed, and nobody is told.
    pub async fn kill(&mut self, id: u64) {
        let node = self.nodes[id as usize - 1].take().expect("a running member");
        node.kill().await;
    }

    pub async fn stop(&mut self, id: u64) {
        let node = self.nodes[id as usize - 1].take().expect("a running member");
        node.shutdown().await;
    }

    /// Creates one object at a member.
    pub async fn create(&self, id: u64, name: &str) -> Result<u64, ProposeError> {
        create(self.node(id), name, Instant::now() + TIMEOUT).await
    }

    /// Creates an object with a new name at a member, and returns the name.
    pub async fn create_one(&self, id: u64) -> String {
        let name = format!("n{}", self.writes.fetch_add(1, Ordering::Relaxed));
        self.create(id, &name).await.expect("a write");
        name
    }

    /// Writes 300 objects, and more until all that run have purged them from their logs: a member
    /// that rejoins then needs a snapshot, whoever leads.
    pub async fn fill(&self, leader: u64, names: &str) {
        let node = self.node(leader).clone();
        for n in 0..300 {
            create(&node, &format!("{names}{n}"), Instant::now() + TIMEOUT).await.expect("a write");
        }
        let (written, deadline) = (node.raft_status().applied_index, Instant::now() + TIMEOUT);
        while self.running().any(|member| member.raft_status().purged_index < written) {
            assert!(Instant::now() < deadline, "no snapshot was made");
            self.create_one(leader).await;
        }
    }

    /// Waits until the member of a slot votes under a new id.
    pub async fn wait_rejoined(&self, slot: u64) {
        let node = self.node(slot);
        assert!(node.id() > 3, "{} is the old id", node.id());
        let (mut status, id) = (node.status(), node.id());
        let votes = status.wait_for(|s| s.ready && s.members.iter().any(|m| m.id == id && m.voter));
        tokio::time::timeout(TIMEOUT * 2, votes).await.expect("in time").expect("a status");
    }
}

/// Replaces a directory with a copy of another.
pub fn copy_directory(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).expect("a directory that goes");
    }
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        match entry.path().is_dir() {
            true => copy_directory(&entry.path(), &to.join(entry.file_name())),
            false => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).expect("a file")),
        }
    }
}

impl Drop for Cluster {
    /// Waits for the members' threads: the database does not like to be used while the process
    /// exits.
    fn drop(&mut self) {
        let nodes: Vec<_> = self.nodes.drain(..).flatten().collect();
        let ended = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            runtime.block_on(async {
                for node in nodes {
                    node.kill().await;
                }
            });
        });
        ended.join().expect("members that end");
    }
}

/// The key of a test object.
pub fn key(name: &str) -> Bytes {
    Bytes::from(format!("/registry/core/configmaps/default/{name}"))
}

/// Waits until `look` returns a value.
pub async fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun.elapsed() < TIMEOUT, "{what} does not happen");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The command that creates an object.
pub fn create_command(name: &str) -> Command {
    let json = format!(r#"{{"metadata":{{"name":"{name}"}}}}"#);
    let splice_at = json.find("\"name\"").expect("a name") as u32;
    Command::Object(ObjectCommand {
        key: key(name),
        epoch: None,
        expect: Expect::Absent,
        action: Action::Put(Payload::Object { json: Bytes::from(json), splice_at }),
    })
}

/// Creates an object, and returns its revision.
pub async fn create(node: &Node, name: &str, deadline: Instant) -> Result<u64, ProposeError> {
    let outcomes = node.propose(vec![create_command(name)], deadline).await?;
    match outcomes.as_slice() {
        [Outcome::Done { revision }] => Ok(*revision),
        other => panic!("creating {name}: {other:?}"),
    }
}

/// Waits until a member sees what is wanted.
#[track_caller]
pub fn sees_soon(
    node: &Arc<Node>,
    what: &str,
    wanted: impl Fn(&StoreStatus) -> bool,
) -> impl Future<Output = ()> {
    let (mut status, what, node) = (node.status(), what.to_owned(), node.clone());
    let place = std::panic::Location::caller();
    async move {
        let seen = tokio::time::timeout(TIMEOUT, status.wait_for(|s| wanted(s)))
            .await
            .is_ok_and(|s| s.is_ok());
        assert!(seen, "{place}: {what}: {:?}\n{}", node.status().borrow(), node.describe());
    }
}

/// Whether a linearizable read at a member sees an object.
pub async fn sees(node: &Node, name: &str) -> bool {
    let snapshot =
        node.read(ReadLevel::Linearizable, Instant::now() + TIMEOUT).await.expect("a read");
    snapshot.get(&key(name)).is_some()
}

pub fn keyring() -> Arc<dyn Keyring> {
    /// Encrypts by inverting every bit.
    struct Inverting;
    impl Keyring for Inverting {
        fn open(
            &self,
            _key: &[u8],
            _key_id: u32,
            _nonce: &[u8; 12],
            ciphertext: &[u8],
        ) -> Option<Bytes> {
            Some(ciphertext.iter().map(|b| !b).collect())
        }
        fn seal(&self, _key: &[u8], json: &[u8], splice_at: u32) -> Payload {
            Payload::Sealed {
                key_id: 1,
                nonce: [0; 12],
                ciphertext: json.iter().map(|b| !b).collect(),
                splice_at,
            }
        }
    }
    Arc::new(Inverting)
}
