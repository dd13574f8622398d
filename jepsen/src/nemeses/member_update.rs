//! A change of a member that no follower can store, followed by the leader's death.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use api_proto::etcd::etcdserverpb::{Member, MemberListRequest, MemberUpdateRequest};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use super::disks::disk_of;
use super::nemesis::{Fault, Layer, Nemesis, Requirement};
use crate::cluster::{self, SERVING_LIMIT};
use crate::common::faults::Impact;
use crate::round::{Round, etcd};

pub static NEMESIS: Nemesis = Nemesis {
    name: "member-update",
    text: "the followers' disks have used up their reserve, the leader's peer address is updated, and the leader is killed",
    layer: Layer::Process,
    requires: Requirement::Disk,
    lasts_ms: (100, 1000),
    draw: |_, _| Box::<MemberUpdate>::default(),
};

/// By then an idle master has noticed its full disk.
const NOTICED_AFTER: Duration = Duration::from_millis(2500);
/// Long enough for the leader's first attempt to time out, and for the order to be repeated.
const UPDATE_LIMIT: Duration = Duration::from_secs(8);
/// The pause between attempts to list the members, or to restore the address.
const RETRY_AFTER: Duration = Duration::from_millis(200);

#[derive(Default)]
struct MemberUpdate {
    leader: usize,
    /// The leader's member as it was, once an update was sent.
    original: Option<Member>,
}

impl MemberUpdate {
    /// Sends the update, and returns the new URL if it was acknowledged.
    async fn update(&mut self, round: &Round) -> Option<String> {
        let member = self.original.insert(listed(round, self.leader, self.leader).await.ok()?);
        let SocketAddr::V4(peer) = round.cluster.site().peer(self.leader) else { return None };
        // Another spelling of the same socket.
        let url = format!("https://[{}]:{}", peer.ip().to_ipv6_mapped(), peer.port());
        set_urls(round, self.leader, member.id, vec![url.clone()]).await.ok().map(|()| url)
    }

    async fn check_survival(&self, round: &Round, url: String) -> Result<()> {
        let follower = (self.leader + 1) % round.cluster.masters();
        // A cluster that does not answer is a finding of other checks.
        let Some(member) = retry(round, || listed(round, follower, self.leader)).await else {
            return Ok(());
        };
        ensure!(member.peer_ur_ls == [url.clone()], "{url} was acknowledged: {member:?}");
        Ok(())
    }
}

impl Fault for MemberUpdate {
    fn prepare<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Impact> {
        async {
            self.leader = round.cluster.leader(SERVING_LIMIT).await.unwrap_or_default();
            let text = format!("update of {}, and its death", cluster::name(self.leader));
            Impact { text, slows: true, ..Impact::default() }
        }
        .boxed()
    }

    fn begin<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async {
            let leader = self.leader;
            let set_full = |is_full: bool| -> Result<()> {
                for index in (0..round.cluster.masters()).filter(|index| *index != leader) {
                    disk_of(round, index)?.set_nearly_full(is_full);
                }
                Ok(())
            };
            set_full(true)?;
            round.pause(NOTICED_AFTER).await;
            let acknowledged = self.update(round).await;
            round.cluster.kill(leader)?;
            set_full(false)?;

            if let Some(url) = acknowledged {
                let survives = self.check_survival(round, url);
                round.expect_of("members", "an acknowledged change survives", survives).await;
            }
            Ok(())
        }
        .boxed()
    }

    fn end<'a>(&'a mut self, round: &'a Round) -> BoxFuture<'a, Result<()>> {
        async { round.cluster.launch(self.leader) }.boxed()
    }

    fn recovered<'a>(&'a self, round: &'a Round, _: Duration) -> BoxFuture<'a, bool> {
        async move {
            let Some(member) = &self.original else { return true };
            let restore = || set_urls(round, self.leader, member.id, member.peer_ur_ls.clone());
            retry(round, restore).await.is_some()
        }
        .boxed()
    }
}

/// The member of the master `of`, as the master `at` lists it after a quorum has confirmed its list.
async fn listed(round: &Round, at: usize, of: usize) -> Result<Member> {
    let mut client = ClusterClient::new(etcd::connect(&round.cluster, at).await?);
    let request = MemberListRequest { linearizable: true };
    let list = timeout(etcd::REQUEST_LIMIT, client.member_list(request)).await??.into_inner();
    let namesakes = list.members.into_iter().filter(|member| member.name == cluster::name(of));
    namesakes.max_by_key(|member| member.id).context("it is no member")
}

async fn set_urls(round: &Round, at: usize, id: u64, urls: Vec<String>) -> Result<()> {
    let mut client = ClusterClient::new(etcd::connect(&round.cluster, at).await?);
    let mut request = tonic::Request::new(MemberUpdateRequest { id, peer_ur_ls: urls });
    request.set_timeout(UPDATE_LIMIT);
    timeout(UPDATE_LIMIT, client.member_update(request)).await??;
    Ok(())
}

/// Repeats a request until it succeeds; `None` when a cluster would have served by then.
async fn retry<T, F: Future<Output = Result<T>>>(round: &Round, send: impl Fn() -> F) -> Option<T> {
    let succeeds = async {
        loop {
            match send().await {
                Ok(answer) => return answer,
                Err(_) => sleep(RETRY_AFTER).await,
            }
        }
    };
    timeout(round.limit(SERVING_LIMIT), succeeds).await.ok()
}
