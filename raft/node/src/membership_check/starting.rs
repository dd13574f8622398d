//! The membership check before Raft runs: ends with a data directory that has an id, by founding,
//! joining or resuming.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_log::Identity;
use raft_membership::{Birth, Decision, Disk, Log, Loss, MemberId, MemberStage, Wait};
use raft_proto::peer as pb;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::config::NodeConfig;
use crate::membership_check::empty_directory::EmptyDirectory;
use crate::membership_check::facts;
use crate::membership_check::gate::Gate;
use crate::membership_check::inquiry::{ASK_EVERY, Inquiry};
use crate::peer::connections::Peers;
use crate::peer::convert;
use crate::peer::headers::PROTOCOL_VERSION;
use crate::raft::types::{Address, MemberAddress, StoredMembership, ballot};
use crate::repair::rebuild::{FencedDirectory, OpenError};
use crate::storage::data_directory::{self, OpenedData, SharedParts};

/// How long a start waits for its witnesses. A loss that they report by then is repaired without a
/// restart of the process.
const FIRST_REPLIES: Duration = Duration::from_millis(250);

/// How long joining may take: several reads and commits, each up to two seconds with distant
/// members and slow disks.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The longest pause between requests for an id. A clone is refused for as long as its original
/// runs, and each refusal is logged.
const JOIN_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A member that has an id.
pub(crate) struct Identified {
    pub(crate) data: OpenedData,
    pub(crate) inquiry: Inquiry,
    /// The first members, when it is to found a cluster.
    pub(crate) founders: Option<BTreeMap<u64, Address>>,
}

/// The data directory of a starting member.
pub(crate) enum Directory {
    Empty(EmptyDirectory),
    Opened(Box<OpenedData>),
    Fenced(FencedDirectory, String),
}

impl Directory {
    pub(crate) async fn open(config: &NodeConfig, shared: &SharedParts) -> Result<Self, OpenError> {
        if shared.hooks.environment.is_none()
            && let Some(directory) = EmptyDirectory::lock(config).await?
        {
            return Ok(Self::Empty(directory));
        }
        match data_directory::open(config, shared).await {
            Ok(data) => Ok(Self::Opened(Box::new(data))),
            Err(OpenError::Fenced(why)) => {
                Ok(Self::Fenced(FencedDirectory::lock(config).await?, why))
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) fn identity(&self) -> &Identity {
        match self {
            Self::Empty(empty) => &empty.identity,
            Self::Opened(data) => &data.identity,
            Self::Fenced(fenced, _) => &fenced.identity,
        }
    }

    /// Begins the membership check.
    pub(crate) fn inquiry(&self, config: &Arc<NodeConfig>, gate: Arc<Gate>) -> Inquiry {
        Inquiry::new(config.clone(), self.disk(config), gate)
    }

    fn disk(&self, config: &NodeConfig) -> Disk {
        let id = MemberId::new(self.identity().member);
        let birth = Birth::new(self.identity().birth);
        let listed = config.member_list.stored;
        match self {
            Self::Empty(_) => Disk { birth, listed, ..Disk::default() },
            Self::Opened(data) => Disk {
                id,
                birth,
                has_vote: data.log.disk().vote().is_some(),
                last: data.last(),
                listed,
                damage: None,
            },
            Self::Fenced(_, why) => {
                Disk { id, birth, damage: Some(why.clone()), ..Disk::default() }
            }
        }
    }

    /// Why a member that needs an id cannot use this directory.
    fn defect(&self) -> &str {
        match self {
            Self::Empty(_) | Self::Opened(_) => "its data directory is empty",
            Self::Fenced(_, why) => why,
        }
    }

    fn membership(&self) -> StoredMembership {
        match self {
            Self::Opened(data) => data.state.machine.membership(),
            Self::Empty(_) | Self::Fenced(..) => StoredMembership::default(),
        }
    }

    /// The log, with the membership that is applied: the latest one is known only once Raft runs.
    fn log(&self, peers: &Peers) -> Log<String> {
        let Self::Opened(data) = self else { return Log::default() };
        Log {
            vote: data.log.disk().vote().map(|vote| ballot(vote.leader_id)).unwrap_or_default(),
            last: data.last(),
            masters: facts::masters(
                self.membership().membership(),
                peers.headers.id,
                &peers.addresses,
            ),
            ..Log::default()
        }
    }
}

/// Carries out the decisions of the membership check until this member has an id. `connect` makes
/// the connections of a member id.
pub(crate) async fn identify(
    config: &Arc<NodeConfig>,
    shared: &SharedParts,
    mut directory: Directory,
    mut inquiry: Inquiry,
    connect: impl Fn(u64, StoredMembership) -> Arc<Peers>,
) -> Result<Identified, OpenError> {
    let peers = connect(inquiry.check.id().map_or(0, MemberId::get), directory.membership());
    let log = inquiry.judged(directory.log(&peers));
    let begun = Instant::now();
    let mut births = None;
    let mut has_announced = false;

    loop {
        if let Directory::Empty(empty) = &directory {
            empty.check_unchanged().await?;
        }

        let mut decision = match inquiry.check.stage() {
            MemberStage::Active => break,
            MemberStage::Checking => {
                match timeout(FIRST_REPLIES, first_replies(&mut inquiry, &peers, &log)).await {
                    Ok(Some(loss)) => Decision::Fence(loss),
                    Ok(None) | Err(_) => break,
                }
            }
            _ => match inquiry.decide(&log) {
                // The first member to answer may be cut off from its leader.
                Decision::Join(_) if !inquiry.has_tried_all(&log) => {
                    inquiry.listen(&peers, &log).await;
                    continue;
                }
                decision => decision,
            },
        };
        if matches!(decision, Decision::Wait(_) | Decision::Join(_)) {
            shared.hooks.lacks_data.send_replace(Some(directory.defect().to_owned()));
        }

        match &decision {
            Decision::Wait(wait) => {
                if let Wait::Cluster(members) = wait
                    && !std::mem::replace(&mut has_announced, true)
                {
                    tracing::info!(
                        ?members,
                        "this master has no usable data, and waits to rejoin or join the cluster"
                    );
                }
                inquiry.listen(&peers, &log).await;
            }
            Decision::Found(others) => births = Some(others.clone()),
            Decision::Fence(loss) => {
                let has_peers = !inquiry.check.questions(&log).is_empty();
                directory = fence(config, directory, loss, has_peers).await?;
            }
            Decision::Join(members) => {
                let members = members
                    .iter()
                    .map(|address| (inquiry.id_at(&log, address), address.clone()))
                    .collect();
                if let Some(id) = request_id(config, &peers, members).await? {
                    tracing::info!(
                        member = id.get(),
                        "this data directory has no usable state: joined with a new id"
                    );
                    decision = Decision::Begin(id);
                } else {
                    sleep((begun.elapsed() / 20).clamp(ASK_EVERY, JOIN_PAUSE_MAX)).await;
                }
            }
            Decision::GiveUp(loss) => {
                let advice = "there is no other member to rebuild it from. If its cluster has others, join them with an empty directory; else restore a backup into an empty directory";
                return Err(OpenError::Fenced(format!("{loss}; {advice}")));
            }
            _ => {}
        }
        inquiry.advance(&decision);
    }

    inquiry.drop_questions();
    shared.hooks.lacks_data.send_replace(None);

    let id = inquiry.check.id().expect("a member that checks or is active has an id").get();
    let mut data = match directory {
        Directory::Empty(empty) => {
            empty.check_unchanged().await?;
            drop(empty);
            data_directory::open(config, shared).await?
        }
        Directory::Opened(data) => *data,
        Directory::Fenced(fenced, why) => {
            fenced.rebuild(id, &why).await?;
            data_directory::open(config, shared).await?
        }
    };
    data.store_id(&config.data_dir, id).await?;

    let founders = births.map(|others| founders(config, &others, data.identity.birth));
    Ok(Identified { data, inquiry, founders })
}

/// Asks every peer once, and returns the loss that one of them proves.
async fn first_replies(
    inquiry: &mut Inquiry,
    peers: &Arc<Peers>,
    log: &Log<String>,
) -> Option<Loss> {
    loop {
        if let Decision::Fence(loss) = inquiry.decide(log) {
            return Some(loss);
        }
        if inquiry.has_tried_all(log) {
            return None;
        }
        inquiry.listen(peers, log).await;
    }
}

async fn fence(
    config: &NodeConfig,
    directory: Directory,
    loss: &Loss,
    has_peers: bool,
) -> io::Result<Directory> {
    let why = loss.to_string();
    tracing::error!("this member is fenced: {why}; it serves nothing until it has rejoined");
    let fenced = match directory {
        Directory::Fenced(fenced, _) => fenced,
        Directory::Empty(empty) => {
            drop(empty);
            FencedDirectory::lock(config).await?
        }
        Directory::Opened(data) => {
            data.close().await?;
            FencedDirectory::lock(config).await?
        }
    };
    // The next start detects these two losses by itself, unless the operator has restored the
    // files.
    if has_peers && !matches!(loss, Loss::LogDeleted | Loss::BehindList) {
        fenced.mark(&why).await?;
    }
    Ok(Directory::Fenced(fenced, why))
}

/// The first membership, in which each founder has the birth of its data directory.
fn founders(
    config: &NodeConfig,
    others: &[(MemberId, Birth)],
    own_birth: u64,
) -> BTreeMap<u64, Address> {
    let birth = |id: u64| {
        others
            .iter()
            .find(|(other, _)| other.get() == id)
            .map_or(own_birth, |(_, birth)| birth.get())
    };
    let members = config.initial_members.iter();
    members
        .map(|member| (member.id, Address { birth: birth(member.id), ..Address::from(member) }))
        .collect()
}

/// Asks these members in turn for an id. Fails when the cluster refuses this member's certificate.
async fn request_id(
    config: &NodeConfig,
    peers: &Peers,
    members: Vec<MemberAddress>,
) -> io::Result<Option<MemberId>> {
    for (member, address) in members {
        match enlist(config, peers, member, &address).await {
            Ok(id) => return Ok(Some(id)),
            Err(why) if why.code() == Code::PermissionDenied => {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why.message()));
            }
            Err(why) => {
                tracing::info!("{address} has not admitted this member yet: {}", why.message())
            }
        }
    }
    Ok(None)
}

/// Asks one member to add this one to the cluster.
async fn enlist(
    config: &NodeConfig,
    peers: &Peers,
    to: u64,
    address: &str,
) -> Result<MemberId, Status> {
    let mut client =
        peers.client_at(to, address).map_err(|e| Status::unavailable(e.to_string()))?;
    let request = pb::EnlistRequest {
        protocol: PROTOCOL_VERSION,
        cluster: peers.headers.cluster.clone(),
        member: Some(convert::member_to_pb(0, &Address::from(&config.this_member()))),
        timeout_ms: u32::try_from(JOIN_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
        level: raft_state::FEATURE_LEVEL,
    };

    let answer = timeout(JOIN_TIMEOUT * 2, client.enlist(request)).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner();
    match MemberId::new(answer.id) {
        Some(id) if answer.refusal.is_empty() => Ok(id),
        _ => Err(Status::unavailable(answer.refusal)),
    }
}
