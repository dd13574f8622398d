//! Member ids belong to certificates, and a removed or replaced master stays out until it gets a
//! token.

use std::fs;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use api_client::v1;
use api_client::v1::cluster_client::ClusterClient;
use raft_proto::peer::peer_client::PeerClient;
use raft_proto::peer::{self, Header};
use serde_json::{Value, json};
use tests_e2e::Cluster;
use tests_e2e::build::Build;
use tests_e2e::cluster::binary;
use tonic::Code;

use super::{
    all_vote, channel, code, connect, eventually, members, refused, revocations, token, trireme,
};

/// This build's `raft_state::FEATURE_LEVEL`. Masters refuse a peer that names no level.
const LEVEL: u32 = 13;

/// A master that was started by hand. It is killed when this is dropped.
struct Joiner(Child);

impl Joiner {
    /// Starts a master with an empty data directory and the certificates that it has, through m2.
    fn start(cluster: &Cluster, index: usize, peer: SocketAddr, token: &str) -> Result<Self> {
        let (name, api, through) = (format!("m{}", index + 1), cluster.api(index), cluster.api(1));
        let line = format!(
            "server --name={name} --data-dir={name}/anew --tls-dir={name}/tls --api-listen={api} --peer-listen={peer} \
             --join={through} --token={token}"
        );
        let log = fs::File::create(cluster.dir().join(name).join("log"))?;
        let mut command = Command::new(binary());
        Ok(Self(
            command
                .args(line.split(' '))
                .current_dir(cluster.dir())
                .stdout(Stdio::null())
                .stderr(log)
                .spawn()?,
        ))
    }
}

impl Drop for Joiner {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The peer port of a first master.
struct PeerPort {
    address: SocketAddr,
    id: u64,
    cluster: String,
}

impl PeerPort {
    async fn of(cluster: &Cluster, index: usize) -> Result<Self> {
        let mut client =
            ClusterClient::new(channel(cluster, cluster.front(), Some("admin")).await?);
        let status = client.status(v1::ClusterStatusRequest {}).await?.into_inner();
        let member = status
            .members
            .iter()
            .find(|m| m.name == format!("m{}", index + 1))
            .context("a member")?;
        Ok(Self {
            address: member.peer_address.parse()?,
            id: member.id,
            cluster: status.cluster_id,
        })
    }

    /// Asks for the cluster's status as member `from`; `Ok` when it is served.
    async fn ask(&self, cluster: &Cluster, stem: &str, from: u64) -> Result<Code> {
        let mut client = PeerClient::new(channel(cluster, self.address, Some(stem)).await?);
        let header = Some(Header {
            protocol: 1,
            cluster: self.cluster.clone(),
            from,
            to: self.id,
            founder_birth: 0,
            level: LEVEL,
        });
        let order = Some(peer::administer_request::Order::Status(true));
        let answer =
            client.administer(peer::AdministerRequest { header, timeout_ms: 5000, order }).await;
        Ok(answer.map_or_else(|status| status.code(), |_| Code::Ok))
    }

    /// Asks for a new id under a name.
    async fn enlist(&self, cluster: &Cluster, stem: &str, name: &str) -> Result<Code> {
        let mut client = PeerClient::new(channel(cluster, self.address, Some(stem)).await?);
        let member = Some(peer::Member {
            name: name.to_owned(),
            peer_address: "127.0.0.1:0".to_owned(),
            ..Default::default()
        });
        let request = peer::EnlistRequest {
            protocol: 1,
            cluster: self.cluster.clone(),
            member,
            timeout_ms: 20_000,
            level: LEVEL,
        };
        Ok(client.enlist(request).await.map_or_else(|status| status.code(), |_| Code::Ok))
    }
}

/// Removes a master, and waits until it has ended.
async fn remove(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.ctl(&["remove", name, "--yes"])?;
    eventually("it is no member", async || Ok(members(cluster)?.iter().all(|m| m["name"] != name)))
        .await?;
    cluster.local(&["stop", name]).map(drop)
}

/// Whether a stock kubelet is told to let a master run commands.
async fn may_use_kubelets(cluster: &Cluster, name: &str) -> Result<Value> {
    let asked =
        json!({"verb": "create", "resource": "nodes", "subresource": "proxy", "name": "n1"});
    let review =
        json!({"spec": {"user": name, "groups": ["trireme:masters"], "resourceAttributes": asked}});
    let answer = cluster
        .client(0)
        .await?
        .post("/apis/authorization.k8s.io/v1/subjectaccessreviews", &review)
        .await?;
    Ok(answer.success()?["status"]["allowed"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_master_stays_out_until_it_gets_a_token() -> Result<()> {
    const M3: &str = "m3/tls/peer";
    let cluster = Cluster::up(3, 0)?;
    let (m1, m3) = (PeerPort::of(&cluster, 0).await?, PeerPort::of(&cluster, 2).await?);
    assert_eq!(m1.ask(&cluster, M3, 3).await?, Code::Ok);
    assert_eq!(m1.ask(&cluster, M3, 2).await?, Code::PermissionDenied, "another member's id");
    eventually("a made-up id", async || {
        Ok(m1.ask(&cluster, M3, 99).await? == Code::PermissionDenied)
    })
    .await?;
    assert_eq!(m1.enlist(&cluster, M3, "m9").await?, Code::PermissionDenied, "another name");
    let open = connect(&cluster, 0, M3).await?;
    open.get("/metrics").await?.ok()?;

    remove(&cluster, "m3").await?;
    eventually("its connection ends", async || Ok(open.is_closed())).await?;
    assert_eq!(revocations(&cluster)?, ["removed-member m3"]);
    // A renewal does not let it back in.
    trireme(&cluster, "certs issue --authority=pki --admin=unused --master=m3=m3/tls --renew")?;
    for master in 0..2 {
        refused(&cluster, master, M3).await?;
    }
    for from in [2, 99] {
        assert_eq!(m1.ask(&cluster, M3, from).await?, Code::PermissionDenied, "as {from}");
    }
    assert_eq!(m1.enlist(&cluster, M3, "m3").await?, Code::PermissionDenied);
    let address = m3.address.to_string();
    let request = v1::JoinRequest {
        name: "m3".to_owned(),
        peer_address: address.clone(),
        api_address: address,
        ..Default::default()
    };
    let answer =
        ClusterClient::new(channel(&cluster, cluster.api(1), Some(M3)).await?).join(request).await;
    assert_eq!(answer.err().map(|status| status.code()), Some(Code::PermissionDenied));
    assert_eq!(
        [may_use_kubelets(&cluster, "m2").await?, may_use_kubelets(&cluster, "m3").await?],
        [true, false]
    );
    fs::remove_dir_all(cluster.dir().join("m3/data"))?;
    assert!(cluster.start("m3").is_err());
    assert!(
        fs::read_to_string(cluster.dir().join("m3/log"))?
            .contains("m3 was removed from the cluster")
    );
    assert_eq!(members(&cluster)?.len(), 2);

    let _m3 = Joiner::start(&cluster, 2, m3.address, &token(&cluster, &["--name=m3"])?)?;
    all_vote(&cluster, 3).await?;
    assert_eq!(code(&cluster, 0, M3, "/metrics").await?, 200);
    assert_eq!(revocations(&cluster)?, ["replaced-member m3"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_a_replaced_master_is_revoked() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    cluster.kill("m2")?;
    fs::rename(cluster.dir().join("m2/tls"), cluster.dir().join("old"))?;
    cluster.local(&["replace", "m2"])?;
    all_vote(&cluster, 3).await?;
    refused(&cluster, 0, "old/peer").await?;
    let m1 = PeerPort::of(&cluster, 0).await?;
    assert_eq!(m1.ask(&cluster, "old/peer", 4).await?, Code::PermissionDenied);
    assert_eq!(m1.enlist(&cluster, "old/peer", "m2").await?, Code::PermissionDenied);
    // The new machine rejoins by itself, with a renewed certificate too.
    cluster.local(&["renew"])?;
    cluster.local(&["stop", "m2"])?;
    fs::remove_dir_all(cluster.dir().join("m2/data"))?;
    cluster.start("m2")?;
    all_vote(&cluster, 3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_was_away_follows_one_that_came_back() -> Result<()> {
    let cluster = Cluster::up(5, 0)?;
    cluster.ctl(&["transfer", "m2"])?;
    let m5 = PeerPort::of(&cluster, 4).await?;
    remove(&cluster, "m5").await?;
    refused(&cluster, 0, "m5/tls/peer").await?;
    cluster.local(&["stop", "m1"])?;
    fs::remove_dir_all(cluster.dir().join("m5/tls"))?;
    let _m5 = Joiner::start(&cluster, 4, m5.address, &token(&cluster, &[])?)?;
    eventually("m5 leads", async || cluster.ctl(&["transfer", "m5"]).map(|_| true)).await?;
    cluster.start("m1")?;
    assert_eq!(code(&cluster, 0, "m5/tls/peer", "/metrics").await?, 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_was_away_elects_one_that_came_back() -> Result<()> {
    let cluster = Cluster::up(5, 0)?;
    cluster.ctl(&["transfer", "m2"])?;
    let m5 = PeerPort::of(&cluster, 4).await?;
    remove(&cluster, "m5").await?;
    remove(&cluster, "m4").await?;
    all_vote(&cluster, 3).await?;
    refused(&cluster, 0, "m5/tls/peer").await?;
    cluster.local(&["stop", "m1"])?;

    // m5 returns with its old certificate, and takes the place of m3.
    let _m5 = Joiner::start(&cluster, 4, m5.address, &token(&cluster, &[])?)?;
    eventually("m5 serves", async || Ok(cluster.standing(4).await?["ready"] == true)).await?;
    remove(&cluster, "m3").await?;
    all_vote(&cluster, 3).await?;
    assert_eq!(code(&cluster, 4, "admin", "/api/v1/namespaces").await?, 200);

    cluster.kill("m2")?;
    cluster.start("m1")?;
    assert_eq!(code(&cluster, 0, "admin", "/api/v1/namespaces").await?, 200);
    Ok(())
}

/// Every certificate here is one that the previous release has issued.
#[tokio::test(flavor = "multi_thread")]
async fn revocations_and_certificates_outlast_a_rolling_upgrade() -> Result<()> {
    let Some(previous) = &Build::previous_release() else { return Ok(()) };
    let cluster = Cluster::started_by(&previous.binary, 3, 0, &[])?;
    let issue =
        "certs client --authority=pki --user=jane --group=system:masters --out=jane".split(' ');
    assert!(
        Command::new(&previous.binary)
            .args(issue)
            .current_dir(cluster.dir())
            .output()?
            .status
            .success()
    );
    let restart = |name: &str, build: &Build| {
        cluster.local(&["stop", name])?;
        cluster.local_by(&build.binary, &build.variables, &["start", name])
    };
    restart("m1", &Build::current())?;
    assert_eq!(code(&cluster, 0, "jane/jane", "/api").await?, 200);
    trireme(&cluster, &format!("certs revoke --yes --user=jane --server={}", cluster.api(0)))?;
    for master in 0..3 {
        refused(&cluster, master, "jane/jane").await?;
    }
    // The previous release loads a state with this build's revocation, and keeps it.
    for (name, build) in [("m2", previous), ("m2", &Build::current()), ("m3", &Build::current())] {
        restart(name, build)?;
    }
    cluster.local(&["stop", "m2"])?;
    fs::remove_dir_all(cluster.dir().join("m2/data"))?;
    cluster.local_by(&binary(), &[], &["start", "m2"])?;
    all_vote(&cluster, 3).await?;
    for master in 0..3 {
        refused(&cluster, master, "jane/jane").await?;
    }
    // Only the emptied master has a new id: none was rebuilt because its state differed.
    assert_eq!(members(&cluster)?.iter().map(|m| m["id"].clone()).collect::<Vec<_>>(), [1, 3, 4]);
    remove(&cluster, "m3").await?;
    refused(&cluster, 0, "m3/tls/peer").await
}
