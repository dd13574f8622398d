//! Joining a cluster: settles this member's id before Raft starts, and saves it in the data folder.
//!
//! A voter that has lost its data has forgotten its votes, and must not vote again under its old id. So an id belongs
//! to a *data folder*: each folder gets a random number when it is first used, its birth, and the membership of a new
//! cluster has the births of its first members. A member with an empty folder says hello to the others:
//! - all first members are there with empty folders: they form a new cluster, with these births;
//! - a cluster exists, and its membership has this birth: this is that first member, which starts a little late;
//! - a cluster exists without this birth: the folder was emptied since, or is new. The member asks for a new id, and
//!   starts as a learner. Its certificate proves that it may, unless the member was removed.
//!
//! A first member that knows of an existing cluster is configured with the id 0, and so never forms another.
//! Nor does one that a member of an existing cluster has called.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api_proto::peer as pb;
use futures::future::join_all;
use parking_lot::Mutex;
use raft_log::Identity;
use raft_state::store::Member;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::config::NodeConfig;
use crate::election::quorum_loss::Reminder;
use crate::environment::simulation::{RandomSource, run_blocking};
use crate::peer::connections::Peers;
use crate::peer::convert;
use crate::peer::headers::PROTOCOL_VERSION;
use crate::peer::hello::hello;
use crate::types::Address;

/// Interval between rounds of hellos.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// How long joining may take: several reads and commits, each up to two seconds with distant members and slow disks.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// A living cluster adds a member within seconds. After this long the others are no majority, and people have to act.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// The ids and peer addresses of those that said hello before this member began.
pub(crate) type Callers = Mutex<BTreeMap<u64, String>>;

/// The identity of this member, once it is settled.
pub(crate) struct JoinOutcome {
    pub(crate) identity: Identity,
    /// The first members, when they are to form a new cluster.
    pub(crate) first_members: Option<BTreeMap<u64, Address>>,
}

/// The identity in a data folder. At the first use it is made, with a new birth. Blocks.
pub(crate) fn load_identity(folder: &Path, config: &NodeConfig, log_is_empty: bool) -> io::Result<Identity> {
    let as_first_member = config.initial_members.iter().find(|member| member.name == config.name);
    let id = if config.id == 0 { as_first_member.map_or(0, |member| member.id) } else { config.id };
    if let Some(mut known) = Identity::read(folder)? {
        // A folder made by a restore gets its cluster and its member at its first start.
        let before = known.clone();
        if known.cluster.is_empty() {
            known.cluster.clone_from(&config.cluster_id);
        }
        if known.member == 0 && !log_is_empty {
            known.member = id;
        }
        if known != before {
            known.write(folder)?;
        }
        return Ok(known);
    }
    let member = if log_is_empty && !config.has_joined() { 0 } else { id };
    let identity = Identity { cluster: config.cluster_id.clone(), member, birth: RandomSource.id() };
    identity.write(folder)?;
    Ok(identity)
}

/// Whether the identity in a folder counts without asking the other members.
pub(crate) fn is_settled(identity: &Identity, config: &NodeConfig, log_is_empty: bool) -> bool {
    identity.member != 0 && (!log_is_empty || !config.is_first_member(identity.member))
}

/// Says hello to the others until this member has joined a cluster, or may form one.
async fn join_or_form(
    config: &NodeConfig,
    known: Identity,
    peers: &Peers,
    callers: &Callers,
) -> io::Result<JoinOutcome> {
    let (mut reminder, begun) = (Reminder::new(), Instant::now());
    loop {
        // Only an existing cluster can have given out any other id.
        let mut joined = callers.lock().clone();
        joined.retain(|id, _| *id != 0 && !config.is_first_member(*id));
        let may_form = joined.is_empty() && begun.elapsed() >= config.timing.founding_delay;
        let round = HelloRound::send(config, &known, peers, joined.into_values().collect()).await;
        if let Some(identity) = round.join(config, &known, peers).await? {
            return Ok(JoinOutcome { identity, first_members: None });
        }
        if may_form && let Some(outcome) = round.form(config, &known) {
            return Ok(outcome);
        }
        if reminder.is_due() {
            round.log_errors();
        }
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
}

/// Says hello to the others until this member has joined under a new id. It has data that it cannot use, and so it
/// never forms a cluster.
pub(crate) async fn rejoin(config: &NodeConfig, known: &Identity, peers: &Peers) -> io::Result<Identity> {
    let begun = Instant::now();
    let mut reminder = Reminder::new();
    loop {
        let round = HelloRound::send(config, known, peers, Vec::new()).await;
        if let Some(identity) = round.join(config, known, peers).await? {
            return Ok(identity);
        }
        if reminder.is_due() {
            round.log_errors();
            if begun.elapsed() >= STUCK_AFTER {
                tracing::error!(
                    "no majority of masters admits this member, so its data is left unchanged: start the others; if most of them have lost their data or went back in time too, `trireme cluster recover` makes a new cluster of the one that has most"
                );
            }
        }
        // A clone is refused for as long as its original runs, and each refusal is logged.
        tokio::time::sleep(if begun.elapsed() < STUCK_AFTER { ROUND_INTERVAL } else { ROUND_INTERVAL * 20 }).await;
    }
}

/// The answers to one round of hellos.
struct HelloRound {
    /// With the address, and the id if it is known.
    answers: Vec<(String, Option<u64>, Result<pb::HelloResponse, Status>)>,
}

impl HelloRound {
    async fn send(config: &NodeConfig, known: &Identity, peers: &Peers, callers: Vec<String>) -> Self {
        let first = config.initial_members.iter().filter(|m| m.name != config.name);
        let mut others: Vec<(String, Option<u64>)> = first.map(|m| (m.peer_address.clone(), Some(m.id))).collect();
        others.extend(config.peers.iter().chain(&callers).map(|address| (address.clone(), None)));
        let hellos = others.into_iter().map(|(address, id)| async move {
            let answer = hello(peers, &known.cluster, config.id, 0, id.unwrap_or(0), &address).await;
            (address, id, answer)
        });
        Self { answers: join_all(hellos).await }
    }

    /// The members of an existing cluster: address, and id if it is known.
    fn in_cluster(&self) -> impl Iterator<Item = (&String, Option<u64>)> {
        let members = self.answers.iter().filter(|(.., answer)| answer.as_ref().is_ok_and(|answer| answer.formed));
        members.map(|(address, id, _)| (address, *id))
    }

    /// Joins an existing cluster, if there is one. Fails when the cluster refuses this member's certificate.
    async fn join(&self, config: &NodeConfig, known: &Identity, peers: &Peers) -> io::Result<Option<Identity>> {
        // A membership counts here that is not committed yet: its commit may wait for this very member.
        let has_our_birth =
            |answer: &Result<pb::HelloResponse, _>| answer.as_ref().is_ok_and(|a| a.yours == known.birth);
        if config.is_first_member(config.id) && self.answers.iter().any(|(.., answer)| has_our_birth(answer)) {
            return Ok(Some(Identity { member: config.id, ..known.clone() }));
        }
        for (address, id) in self.in_cluster() {
            match request_id(config, known, peers, id.unwrap_or(0), address).await {
                Ok(member) => {
                    tracing::info!(member, "this data directory has no usable state: joined with a new id");
                    return Ok(Some(Identity { member, ..known.clone() }));
                }
                Err(why) if why.code() == Code::PermissionDenied => {
                    return Err(io::Error::new(io::ErrorKind::PermissionDenied, why.message()));
                }
                Err(why) => tracing::info!("{address} has not admitted this member yet: {}", why.message()),
            }
        }
        Ok(None)
    }

    /// Forms a new cluster when every first member is there with an empty folder.
    fn form(&self, config: &NodeConfig, known: &Identity) -> Option<JoinOutcome> {
        if !config.is_first_member(config.id) || self.in_cluster().next().is_some() {
            return None;
        }
        let mut births = BTreeMap::from([(config.id, known.birth)]);
        for (_, id, answer) in &self.answers {
            if let (Some(id), Ok(answer)) = (id, answer)
                && !answer.begun
            {
                births.insert(*id, answer.birth);
            }
        }
        let address = |m: &Member| Some((m.id, Address { birth: *births.get(&m.id)?, ..Address::from(m) }));
        let members = config.initial_members.iter().map(address).collect::<Option<BTreeMap<_, _>>>()?;
        Some(JoinOutcome { identity: Identity { member: config.id, ..known.clone() }, first_members: Some(members) })
    }

    /// Logs why members did not answer.
    fn log_errors(&self) {
        for (address, _, answer) in &self.answers {
            match answer {
                Err(status) if status.code() == Code::FailedPrecondition => {
                    tracing::error!("{address} refuses this member: {}", status.message());
                }
                Err(status) => tracing::warn!("waiting for the member at {address}: {}", status.message()),
                Ok(_) => {}
            }
        }
    }
}

/// Asks a member for an id.
async fn request_id(
    config: &NodeConfig,
    known: &Identity,
    peers: &Peers,
    to: u64,
    address: &str,
) -> Result<u64, Status> {
    let mut client = peers.client_at(to, address).map_err(|e| Status::unavailable(e.to_string()))?;
    let request = pb::EnlistRequest {
        protocol: PROTOCOL_VERSION,
        cluster: known.cluster.clone(),
        member: Some(convert::member_to_pb(0, &Address::from(&config.this_member()))),
        timeout_ms: u32::try_from(JOIN_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
    };
    let answer = tokio::time::timeout(JOIN_TIMEOUT * 2, client.enlist(request)).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner();
    if answer.refusal.is_empty() && answer.id != 0 { Ok(answer.id) } else { Err(Status::unavailable(answer.refusal)) }
}

/// Settles this member's identity, with the help of the others when the data folder does not have it.
pub(crate) async fn settle(
    config: &Arc<NodeConfig>,
    known: Identity,
    log_is_empty: bool,
    peers: &Peers,
    callers: &Callers,
) -> io::Result<JoinOutcome> {
    if is_settled(&known, config, log_is_empty) {
        return Ok(JoinOutcome { identity: known, first_members: None });
    }
    let outcome = join_or_form(config, known, peers, callers).await?;
    // Saved before the first vote.
    let (folder, identity) = (config.data_dir.clone(), outcome.identity.clone());
    run_blocking(move || Ok(identity.write(&folder)?)).await?;
    Ok(outcome)
}
