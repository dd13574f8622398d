//! The start of a member: opens its peer port and its data directory, passes the membership check,
//! replays its log, and starts Raft and the tasks around it.

mod tasks;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use raft_log::Identity;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};

use crate::config::NodeConfig;
use crate::election::timeouts::Timeouts;
use crate::environment::Hooks;
use crate::environment::simulation::RandomSource;
use crate::environment::threads::raft_thread::RaftThread;
use crate::maintenance::Maintained;
use crate::maintenance::scrub::Scrubber;
use crate::members::feature_level::FeatureLevels;
use crate::membership_check::gate::Gate;
use crate::membership_check::inquiry::Inquiry;
use crate::membership_check::repairing::EarlyCheck;
use crate::membership_check::starting::{Directory, Identified, identify};
use crate::node::Node;
use crate::node::resources::{HeldResources, MemberThreads};
use crate::peer::address_book::AddressBook;
use crate::peer::certificates::revocations::Revocations;
use crate::peer::connections::Peers;
use crate::peer::headers::MessageHeaders;
use crate::peer::network::PeerNetworkFactory;
use crate::peer::service::grpc::PeerService;
use crate::peer::service::listener::{PeerListener, ServerCertificate};
use crate::peer::snapshot_sender::SnapshotSender;
use crate::peer::snapshot_transfer::SnapshotReceiver;
use crate::peer::state_push::{self, PushInbox, PushPort};
use crate::raft::Raft;
use crate::raft::types::{NodeId, StoredMembership};
use crate::repair::damage;
use crate::repair::rebuild::{FencedDirectory, OpenError};
use crate::repair::regain::regain;
use crate::repair::state_repair::Repaired;
use crate::repair::stateless::Stateless;
use crate::storage::data_directory::{OpenedData, SharedParts};
use crate::storage::log::retention::LogRetention;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::apply_backlog::ApplyBacklog;
use crate::storage::state::machine::OpenedState;
use crate::storage::state::pending_proposals::PendingProposals;
use crate::storage::state::reader::StateReader;
use crate::storage::state::removed_ids::RemovedIds;
use crate::storage::state::replay::replay_committed;

/// Why a member does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration contradicts itself or lacks something.
    #[error("the configuration is not usable: {0}")]
    Config(String),
    #[error("listening on the peer address {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    /// The certificates do not make a TLS configuration.
    #[error("the peer certificates are not usable: {0}")]
    Tls(String),
    /// The data directory cannot be used: in use, damaged, or of an unknown version.
    #[error("the data in {directory}: {reason}", directory = .directory.display())]
    Data { directory: PathBuf, reason: String },
    /// The data directory is damaged, or its state differs from the other members' states, and
    /// there is no member to rebuild this one from.
    #[error("this member is fenced, its data in {directory} are not served: {reason}", directory = .directory.display())]
    Fenced { directory: PathBuf, reason: String },
    /// Raft refuses to start from the log and the state that it was given.
    #[error("Raft does not start: {0}")]
    Raft(String),
    /// The system refuses to start threads.
    #[error("starting threads: {0}")]
    Threads(#[from] io::Error),
}

impl StartError {
    fn of(config: &NodeConfig, error: OpenError) -> Self {
        let directory = config.data_dir.clone();
        match error {
            OpenError::Fenced(reason) => Self::Fenced { directory, reason },
            OpenError::Stateless(stateless) => Self::Fenced { directory, reason: stateless.why },
            OpenError::Other(error) => Self::Data { directory, reason: error.to_string() },
        }
    }
}

impl Node {
    /// Starts a member and returns once its peer port is open and Raft runs;
    /// [`status`](raft_state::store::Store::status) says when it serves.
    ///
    /// # Errors
    /// When the configuration, a certificate, the peer port or the data directory is not usable.
    pub async fn start(config: NodeConfig) -> Result<Arc<Self>, StartError> {
        Self::start_with(config, Hooks::default()).await
    }

    /// As [`Node::start`], with hooks.
    ///
    /// # Errors
    /// As [`Node::start`].
    // A future is compiled in each crate that polls it, and this one reaches all of openraft.
    // Boxed, it is compiled here alone.
    #[inline(never)]
    pub fn start_with(
        config: NodeConfig,
        hooks: Hooks,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::start_threads(config, hooks))
    }

    async fn start_threads(config: NodeConfig, hooks: Hooks) -> Result<Arc<Self>, StartError> {
        config.check().map_err(StartError::Config)?;
        if hooks.environment.is_some() {
            // A simulation runs all its members on one thread.
            return start(config, hooks).await.map(|(node, _)| node);
        }

        let raft = RaftThread::start(&config.name)?;
        let started = raft.handle().spawn(start(config, hooks)).await;
        let (node, resources) = started.map_err(|e| StartError::Raft(e.to_string())).flatten()?;
        *node.threads.lock() = Some(MemberThreads { raft, resources });
        Ok(node)
    }
}

/// The steps of a start. It runs on the member's own runtime.
async fn start(config: NodeConfig, hooks: Hooks) -> Result<(Arc<Node>, HeldResources), StartError> {
    let config = Arc::new(config);
    let open_error = |error| StartError::of(&config, error);

    // First, so that a port that is taken fails the start before anything is written.
    let shared = shared_parts(hooks);
    let listener = listen(&config, &shared.hooks, &shared.revocations).await?;
    let timeouts = Arc::new(Timeouts::new(config.timing, shared.pending_writes.clone()));
    let opened = match Directory::open(&config, &shared).await {
        Err(OpenError::Stateless(stateless)) => Err(stateless),
        opened => Ok(opened.map_err(open_error)?),
    };

    // The port answers hello from here on. Otherwise founders that start together would wait for
    // each other for ever.
    let identity =
        opened.as_ref().map_or_else(|stateless| &stateless.identity, Directory::identity);
    let cluster = identity.cluster.clone();
    let (pushes, inbox) = state_push::channel();
    let port = PeerPort::serve(listener, &config, &cluster, pushes);
    let levels = Arc::new(FeatureLevels::new(config.level));
    let connector = Connector { config: &config, shared: &shared, cluster, timeouts, levels };
    let connect = |id, membership| connector.connect(id, membership);
    let gate = port.service.gate.clone();
    let (inquiry, directory) = match opened {
        Ok(directory) => {
            drop(inbox);
            (directory.inquiry(&config, gate), directory)
        }
        Err(stateless) => {
            Box::pin(connector.reopen(*stateless, inbox, gate)).await.map_err(open_error)?
        }
    };
    let identified = Box::pin(identify(&config, &shared, directory, inquiry, connect)).await;
    let Identified { data, inquiry, founders } = identified.map_err(open_error)?;

    let peers = connect(data.identity.member, data.state.machine.membership());
    let (core, resources) = Core::build(&config, &shared, data, peers).await?;
    let node = tasks::start(config, shared, core, port, inquiry, founders);
    Ok((node, resources))
}

fn shared_parts(hooks: Hooks) -> SharedParts {
    SharedParts {
        metrics: Arc::default(),
        pending_writes: Arc::default(),
        pending: Arc::new(PendingProposals::new(RandomSource.id())),
        removed_ids: RemovedIds::default(),
        revocations: Revocations::default(),
        hash_history: Arc::default(),
        hooks,
        regained: Mutex::default(),
    }
}

/// Opens the peer port. Nothing is served on it yet.
async fn listen(
    config: &NodeConfig,
    hooks: &Hooks,
    revocations: &Revocations,
) -> Result<PeerListener, StartError> {
    if let Some(environment) = &hooks.environment {
        return Ok(PeerListener::Environment(environment.clone()));
    }
    if let Some(transport) = config.tls.borrow().external.clone() {
        return Ok(PeerListener::External(transport));
    }
    let listener = TcpListener::bind(config.peer_listen)
        .await
        .map_err(|source| StartError::Listen { address: config.peer_listen, source })?;
    let certificate = ServerCertificate::new(config.tls.clone(), &config.name, revocations.clone());
    Ok(PeerListener::Tls(listener, certificate.map_err(StartError::Tls)?))
}

/// The peer port. It answers hello alone until its handlers are set.
struct PeerPort {
    service: PeerService,
    closing: watch::Sender<bool>,
}

impl PeerPort {
    fn serve(
        listener: PeerListener,
        config: &Arc<NodeConfig>,
        cluster: &str,
        pushes: PushPort,
    ) -> Self {
        let (closing, closed) = watch::channel(false);
        let service = PeerService {
            cluster: cluster.to_owned(),
            config: config.clone(),
            gate: Arc::default(),
            pushes,
            handlers: Arc::default(),
        };
        listener.serve(service.clone(), closed);
        Self { service, closing }
    }
}

/// Makes the connections to the peers. They carry this member's id, which the membership check may
/// change.
struct Connector<'a> {
    config: &'a Arc<NodeConfig>,
    shared: &'a SharedParts,
    cluster: String,
    timeouts: Arc<Timeouts>,
    levels: Arc<FeatureLevels>,
}

impl Connector<'_> {
    /// Regains a state, and opens the data directory with it; or else fences the directory.
    async fn reopen(
        &self,
        stateless: Stateless,
        inbox: PushInbox,
        gate: Arc<Gate>,
    ) -> Result<(Inquiry, Directory), OpenError> {
        let Self { config, shared, .. } = self;
        let peers = self.connect(stateless.identity.member, stateless.membership.clone());
        let mut check = EarlyCheck::begin(config, &stateless, &peers, gate.clone());
        let (objects, objection) = oneshot::channel();
        // `regain` is polled first: it loads the revocations.
        let regained = tokio::select! {
            biased;
            regained = regain(config, shared, stateless, &peers, inbox, objection) => regained,
            never = check.listen(&peers, objects) => never,
        };
        let inquiry = check.into_inquiry();
        peers.close();

        let directory = match regained {
            Ok(()) => Directory::open(config, shared).await?,
            Err(OpenError::Fenced(why)) => {
                Directory::Fenced(FencedDirectory::lock(config).await?, why)
            }
            Err(error) => return Err(error),
        };
        let is_repaired = matches!(directory, Directory::Opened(_));
        Ok((if is_repaired { inquiry } else { directory.inquiry(config, gate) }, directory))
    }

    fn connect(&self, id: NodeId, membership: StoredMembership) -> Arc<Peers> {
        let Self { config, shared, .. } = self;
        let headers = MessageHeaders {
            cluster: self.cluster.clone(),
            id,
            removed_ids: shared.removed_ids.clone(),
            revocations: shared.revocations.clone(),
            levels: self.levels.clone(),
            membership: Arc::new(RwLock::new(Arc::new(membership))),
            caller: None,
        };

        let founders = config.initial_members.iter().map(|member| &member.peer_address);
        let configured = founders.chain(&config.peers).chain(&config.member_list.peers).cloned();
        let addresses = AddressBook::new(&config.peer_address, configured);

        let Hooks { faults, environment, .. } = shared.hooks.clone();
        let timeouts = self.timeouts.clone();
        Arc::new(Peers::new(headers, &config.tls, timeouts, addresses, faults, environment))
    }
}

/// The Raft core, not running yet, and the handles of its log and its state.
struct Core {
    raft: Raft,
    peers: Arc<Peers>,
    identity: Identity,
    /// Whether the log had entries when it was opened.
    had_entries: bool,
    reader: Arc<StateReader>,
    applied: watch::Receiver<AppliedState>,
    backlog: ApplyBacklog,
    snapshot_receiver: SnapshotReceiver,
    /// Damage that was found on this member's disk.
    damage_reports: mpsc::UnboundedReceiver<String>,
    maintained: Maintained,
    repaired: Repaired,
}

impl Core {
    /// Replays the committed entries that the state lacks, and gives log and state to openraft.
    async fn build(
        config: &NodeConfig,
        shared: &SharedParts,
        data: OpenedData,
        peers: Arc<Peers>,
    ) -> Result<(Self, HeldResources), StartError> {
        let had_entries = data.last().entries > 0;
        let OpenedData { lock, identity, mut log, state, database, snapshot_receiver } = data;
        let OpenedState { mut machine, reader, applied, thread } = state;

        // openraft will own the log and the state machine, so other tasks take their handles now.
        let (damage, damage_reports) = damage::reports();
        log.report_damage_to(damage.clone());
        let retention = LogRetention::default();
        let files = machine.files();
        let scrubber = Scrubber {
            config: config.scrub,
            directory: config.data_dir.clone(),
            log: log.disk(),
            state: database,
            reader: reader.clone(),
            files: files.clone(),
            metrics: shared.metrics.clone(),
            damage: damage.clone(),
            exit: shared.hooks.exit.clone(),
        };
        let maintained = Maintained {
            log_size: log.size(),
            log_cache: log.cache_trimmer(),
            retention: retention.clone(),
            files: files.clone(),
            scrubber,
        };
        let repaired =
            Repaired { files: files.clone(), applier: machine.applier(), log: log.disk(), damage };
        let backlog = ApplyBacklog {
            size: log.size(),
            committed: log.disk().commits(),
            applied: applied.clone(),
        };

        let raft_config = Arc::new(config.raft().map_err(StartError::Config)?);
        replay_committed(&mut log, &mut machine)
            .await
            .map_err(|error| StartError::Raft(format!("replaying the log: {error}")))?;
        peers.headers.levels.open(applied.clone());
        let snapshots = SnapshotSender {
            peers: peers.clone(),
            retention,
            health: files.health,
            storage: files.storage,
            keyring: config.keyring.clone(),
        };
        let network = PeerNetworkFactory { peers: peers.clone(), snapshots };
        let raft = Raft::build(identity.member, raft_config, network, log, machine)
            .await
            .map_err(|error| StartError::Raft(error.to_string()))?;

        let resources =
            HeldResources { reader: reader.clone(), applier: thread, peers: peers.clone(), lock };
        let core = Self {
            raft,
            peers,
            identity,
            had_entries,
            reader,
            applied,
            backlog,
            snapshot_receiver,
            damage_reports,
            maintained,
            repaired,
        };
        Ok((core, resources))
    }
}
