//! The world of one seed: masters that run the shipped backup code on a simulated clock, and the
//! model that follows them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, FromArgMatches};
use raft_backup::RevisionBump;
use raft_state::store::{Member, Store, StoreStatus};
use raft_state::{
    Action, BackupTimeline, Command, Expect, Keyring as _, Lineage, LineageId, LineageRecord,
    MetadataRecord, ObjectCommand, Payload, Revision, Scalars, State,
};
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tests_solo::{Solo, TestKeyring};
use tokio::sync::watch;
use tokio::time::Instant;
use trireme_backup::restore::RecoveredState;
use trireme_backup::{
    BackupPlan, BackupReport, BackupScheduler, BackupSource, BackupStatus, BackupTarget, Location,
    Retention, S3Args, StoreDisk, WallClock,
};
use trireme_pki::keyring::Keyring;

use crate::member::MemberStore;
use crate::model::{ModelCluster, ModelState};

pub const MASTERS: usize = 3;
/// A day in 2027.
const START_US: i64 = 1_800_000_000_000_000;
/// Behind `{"metadata":{`.
const SPLICE_AT: u32 = 13;

pub struct Master {
    pub store: Arc<MemberStore>,
    pub scheduler: BackupScheduler,
    pub status: Arc<BackupStatus>,
}

pub struct Cluster {
    pub name: String,
    pub store: Arc<Solo>,
    pub state: ModelState,
    pub masters: BTreeMap<usize, Master>,
    pub leader: usize,
}

pub struct World {
    pub random: StdRng,
    pub directory: TempDir,
    pub cluster: Cluster,
    /// By the clusters' names, which sort in the order of their founding.
    pub model: BTreeMap<String, ModelCluster>,
    /// Every keyring that was ever in use, the present one last.
    pub keyrings: Vec<Arc<Keyring>>,
    pub stepped_us: Arc<AtomicI64>,
    /// Whether a stored file was damaged or deleted.
    pub has_damage: bool,
    /// Whether the clock was set or a drill ran, so that a restore may have to ask for the cluster.
    pub may_be_ambiguous: bool,
    pub store_disk: StoreDisk,
    started: Instant,
    /// The masters take turns at this many directories.
    pub directories: usize,
    continuous_bytes: u64,
    pub kept: usize,
}

pub fn target(directory: PathBuf) -> BackupTarget {
    let matches = S3Args::augment_args(clap::Command::new("test")).get_matches_from(["test"]);
    BackupTarget::open(
        &Location::Directory(directory),
        &S3Args::from_arg_matches(&matches).unwrap(),
    )
    .unwrap()
}

/// All files below a directory, in an order that the random part of a timeline's name does not
/// change.
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut all: Vec<PathBuf> =
        paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    all.sort();
    all
}

fn payload(key: &[u8], json: Bytes) -> Payload {
    if key.starts_with(b"/registry/core/secrets/") {
        TestKeyring.seal(key, &json, SPLICE_AT)
    } else {
        Payload::Object { json, splice_at: SPLICE_AT }
    }
}

impl Cluster {
    fn new(number: usize, store: Arc<Solo>, state: ModelState) -> Self {
        Self { name: format!("c{number:02}"), store, state, masters: BTreeMap::new(), leader: 0 }
    }

    pub fn revision(&self) -> Revision {
        self.store.snapshot().revision()
    }

    pub async fn apply(&self, command: Command) {
        self.store.propose(vec![command], std::time::Instant::now()).await.unwrap();
    }

    pub fn elect(&mut self, leader: usize) {
        self.leader = leader;
        for (index, master) in &self.masters {
            master.store.status.send_modify(|status| {
                status.leads = *index == leader;
                status.leader = Some(leader as u64);
            });
        }
    }
}

impl World {
    pub async fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = Self {
            // In memory where that is possible, because every file is synced.
            directory: tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap(),
            cluster: Cluster::new(0, Solo::new(), ModelState::default()),
            model: BTreeMap::new(),
            keyrings: vec![Arc::new(Keyring::generate().unwrap())],
            stepped_us: Arc::default(),
            has_damage: false,
            may_be_ambiguous: false,
            store_disk: StoreDisk::default(),
            started: Instant::now(),
            directories: random.random_range(1..=MASTERS),
            continuous_bytes: if random.random() { 96 << 10 } else { 4 << 20 },
            kept: random.random_range(2..30),
            random,
        };
        fs::create_dir(world.path("disk")).unwrap();
        fs::write(world.path("file"), "").unwrap();
        world.set_location_available(true);
        world.found(None).await;
        world
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn set_location_available(&self, is_available: bool) {
        std::os::unix::fs::symlink(if is_available { "disk" } else { "file" }, self.path("link"))
            .unwrap();
        fs::rename(self.path("link"), self.path("backups")).unwrap();
    }

    /// Restarts the masters with limits at which neither size nor age begins a new chain.
    pub fn keep_one_chain(&mut self) {
        self.continuous_bytes = u64::MAX;
        self.kept = 1000;
        (0..MASTERS).for_each(|index| self.start(index));
    }

    /// Restarts the masters with limits at which a chain ends after a few changes, and several
    /// stay.
    pub fn keep_short_chains(&mut self) {
        self.continuous_bytes = 96 << 10;
        self.kept = 1000;
        (0..MASTERS).for_each(|index| self.start(index));
    }

    pub fn now_s(&self) -> u64 {
        self.clock()().unsigned_abs() / 1_000_000
    }

    pub fn keyring(&self) -> Arc<Keyring> {
        self.keyrings.last().unwrap().clone()
    }

    fn clock(&self) -> impl Fn() -> i64 + use<> {
        let started = self.started;
        let stepped_us = self.stepped_us.clone();
        move || {
            START_US
                + i64::try_from(started.elapsed().as_micros()).unwrap()
                + stepped_us.load(Ordering::SeqCst)
        }
    }

    async fn found(&mut self, parent: Option<Lineage>) {
        let lineage = Lineage {
            id: LineageId(self.random.random()),
            ancestors: parent.iter().flat_map(Lineage::ids).collect(),
        };
        self.cluster
            .apply(LineageRecord { lineage, drawn_by: Some(self.cluster.name.clone()) }.command())
            .await;
        self.set_ca(self.cluster.state.ca);
        self.record();
        for index in 0..MASTERS {
            self.start(index);
        }
    }

    /// Starts a cluster from a restored state, as `trireme snapshot restore` makes it. Returns the
    /// cluster that it replaces.
    pub async fn start_restored(&mut self, restored: RecoveredState) -> Cluster {
        let model = ModelState::of(&restored, &self.keyring()).unwrap();
        let mut contents = restored.contents;
        let undone = restored.highest_revision - contents.scalars.revision;
        contents.bump_revisions(RevisionBump(RevisionBump::default().0 + undone)).unwrap();

        let mut state = State::new(Arc::new(TestKeyring));
        for (at, mut record) in contents.versions {
            record.payload = Some(payload(&record.key, model.objects[&record.key].clone()));
            state.load_record(at, &record).unwrap();
        }
        for revocation in &contents.revocations {
            state.load_cluster_metadata(&revocation.change());
        }
        assert!(state.finish_load(Scalars { hash: state.snapshot().hash(), ..contents.scalars }));
        let replaced = std::mem::replace(
            &mut self.cluster,
            Cluster::new(self.model.len(), Solo::of(state), model),
        );
        self.found(contents.lineage).await;
        replaced
    }

    pub fn start(&mut self, index: usize) {
        let name = &self.cluster.name;
        let members = (0..MASTERS as u64)
            .map(|id| Member { id, name: id.to_string(), ..Member::default() })
            .collect();
        let role = StoreStatus {
            id: index as u64,
            members,
            leader: Some(self.cluster.leader as u64),
            ready: true,
            leads: index == self.cluster.leader,
            ..StoreStatus::default()
        };
        let store = Arc::new(MemberStore {
            shared: self.cluster.store.clone(),
            status: watch::Sender::new(role),
            lags: AtomicBool::new(false),
        });
        let source = BackupSource {
            cluster: name.clone(),
            member: index.to_string(),
            keyring: self.keyring(),
            tls_dir: self.path(name),
        };
        let plan = BackupPlan {
            target: target(self.path(&format!("backups/{}", index % self.directories))),
            every: Duration::from_secs(30),
            retention: Retention { count: self.kept, age: None },
            passphrase: Vec::new(),
            has_history: false,
            continuous_bytes: self.continuous_bytes,
            store_disk: self.store_disk.clone(),
            clock: WallClock::new(self.clock()),
        };
        let status = Arc::<BackupStatus>::default();
        let scheduler =
            BackupScheduler::start(store.clone(), source, plan, String::new(), status.clone());
        self.cluster.masters.insert(index, Master { store, scheduler, status });
    }

    /// Starts the masters from copies of their disks from before the first object was written.
    pub async fn roll_back(&mut self) {
        self.cluster.masters.clear();
        self.pass(3000..9000).await;
        let before = std::mem::replace(&mut self.cluster.store, Solo::new()).snapshot();
        self.cluster
            .apply(before.cluster_metadata().record::<LineageRecord>().unwrap().command())
            .await;
        self.cluster
            .apply(before.cluster_metadata().record::<BackupTimeline>().unwrap().command())
            .await;
        self.cluster.state.objects.clear();
        (0..MASTERS).for_each(|index| self.start(index));
        self.pass(1..40).await;
    }

    pub fn set_ca(&mut self, ca: u64) {
        let tls_dir = self.path(&self.cluster.name);
        fs::create_dir_all(&tls_dir).unwrap();
        fs::write(self.path("ca.key"), ca.to_string()).unwrap();
        fs::rename(self.path("ca.key"), tls_dir.join("ca.key")).unwrap();
        self.cluster.state.ca = ca;
    }

    fn record(&mut self) {
        let model = self.model.entry(self.cluster.name.clone()).or_default();
        model.states.insert(self.cluster.revision(), self.cluster.state.clone());
    }

    /// Lets simulated time pass while a future runs.
    pub async fn during(&mut self, future: impl Future<Output = ()>) {
        let now_us = self.clock();
        let from_us = now_us();
        future.await;
        let period = (from_us..=now_us(), self.cluster.revision());
        self.model.get_mut(&self.cluster.name).unwrap().periods.push(period);
    }

    pub async fn pass(&mut self, ms: std::ops::Range<u64>) {
        let pause = Duration::from_millis(self.random.random_range(ms));
        self.during(tokio::time::sleep(pause)).await;
    }

    /// Writes or deletes one of a few objects.
    pub async fn write(&mut self, bytes: usize) {
        let resource = if self.random.random() { "secrets" } else { "configmaps" };
        let key = Bytes::from(format!(
            "/registry/core/{resource}/default/{}",
            self.random.random_range(0..3)
        ));
        let objects = &mut self.cluster.state.objects;
        let action = if self.random.random_ratio(1, 4) && objects.remove(&key).is_some() {
            Action::Delete
        } else {
            let text = Alphanumeric.sample_string(&mut self.random, bytes);
            let json = Bytes::from(format!(r#"{{"metadata":{{"name":"a"}},"data":"{text}"}}"#));
            objects.insert(key.clone(), json.clone());
            Action::Put(payload(&key, json))
        };
        self.cluster
            .apply(Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action }))
            .await;
        self.record();
        self.pass(1..40).await;
    }

    /// Writes about every so often, so many times.
    pub async fn work(&mut self, writes: usize, pause_ms: u64) {
        for _ in 0..writes {
            self.write(8).await;
            self.pass(pause_ms..pause_ms * 3 / 2).await;
        }
    }

    /// The report of the master that writes to this one's directory.
    pub fn writers_report(&self, index: usize) -> Option<BackupReport> {
        let report = |index: usize| self.cluster.masters.get(&index)?.status.report();
        report(report(index)?.writer.parse().ok()?)
    }

    /// Copies the directories of these masters into one.
    pub fn gather(&self, masters: std::ops::Range<usize>) -> TempDir {
        let copy = tempfile::tempdir_in(&self.directory).unwrap();
        for directory in
            masters.map(|index| self.path(&format!("backups/{}", index % self.directories)))
        {
            for file in files(&directory) {
                let path = copy.path().join(file.strip_prefix(&directory).unwrap());
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                // An error: two masters have the file.
                let _ = fs::hard_link(file, path);
            }
        }
        copy
    }
}

impl Drop for World {
    /// Shows the location of a life that has failed.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for file in files(&self.path("disk")) {
                eprintln!("  {}", file.display());
            }
        }
    }
}
