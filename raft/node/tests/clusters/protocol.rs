//! The peer port refuses wrong headers and certificates, and leaves out answers that nobody needs.

use futures::TryStreamExt;
use raft_node::{
    FEATURE_LEVEL, MASTERS_GROUP, NodeConfig, OLDEST_LEVEL, PEER_NAME, PROTOCOL_VERSION,
};
use raft_proto::peer::append_response::Result as Answer;
use raft_proto::peer::peer_client::PeerClient;
use raft_proto::peer::{AppendRequest, AppendResponse, Ballot, EnlistRequest, Header, VoteRequest};
use tonic::Code;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};

use crate::cluster::{Cluster, wait_for};

async fn client(cluster: &Cluster, organization: &str) -> PeerClient<Channel> {
    let tls = cluster.authority.issue(organization);
    let config = ClientTlsConfig::new()
        .domain_name(PEER_NAME)
        .ca_certificate(Certificate::from_pem(&tls.ca_pem))
        .identity(Identity::from_pem(&tls.cert_pem, &tls.key_pem));
    let address = cluster.config(1).peer_listen;
    let channel = Channel::from_shared(format!("https://{address}"))
        .map(|endpoint| endpoint.tls_config(config).expect("a configuration"))
        .expect("an address");
    PeerClient::new(channel.connect().await.expect("a connection"))
}

fn ask(header: Option<Header>) -> VoteRequest {
    VoteRequest {
        header,
        vote: Some(Ballot { term: 1, candidate: 2, granted_by_quorum: false }),
        last: None,
        leadership_transfer: false,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_with_a_wrong_header_are_refused() {
    let cluster = Cluster::start(1).await;
    let mut client = client(&cluster, MASTERS_GROUP).await;
    let good = Header {
        protocol: PROTOCOL_VERSION,
        cluster: "test".to_owned(),
        from: 2,
        to: 1,
        founder_birth: 0,
        level: FEATURE_LEVEL,
    };
    for (header, reason) in [
        (
            Header { protocol: 99, ..good.clone() },
            "peer protocol version 99 is not supported, only 1",
        ),
        (
            Header { cluster: "x".to_owned(), ..good.clone() },
            "this member belongs to cluster test, not to x",
        ),
        (Header { to: 5, ..good.clone() }, "this is member 1, not 5"),
    ] {
        let refused = client.pre_vote(ask(Some(header))).await.expect_err(reason);
        assert_eq!((refused.code(), refused.message()), (Code::FailedPrecondition, reason));
    }
    assert_eq!(
        client.pre_vote(ask(None)).await.expect_err("no header").code(),
        Code::FailedPrecondition
    );
    let answer = client.pre_vote(ask(Some(good))).await.expect("an answer").into_inner();
    assert!(!answer.granted, "its log is longer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_release_before_is_refused_until_the_level_is_lowered() {
    let mut cluster = Cluster::start(1).await;
    cluster.settle().await;
    // A member acts on a level a moment after its snapshots show it.
    let is_raised = || cluster.running().all(|node| node.levels().cluster() == FEATURE_LEVEL);
    wait_for("the highest level", || is_raised().then_some(())).await;
    let without_level = Header {
        protocol: PROTOCOL_VERSION,
        cluster: "test".to_owned(),
        from: 2,
        to: 1,
        ..Header::default()
    };
    let mut peer = client(&cluster, MASTERS_GROUP).await;
    let refused = peer.pre_vote(ask(Some(without_level.clone()))).await.expect_err("level 13");
    assert!(refused.message().contains("`level` set to 12"), "{refused}");
    let joiner = EnlistRequest {
        protocol: PROTOCOL_VERSION,
        cluster: "test".to_owned(),
        ..EnlistRequest::default()
    };
    let refused = peer.enlist(joiner).await.expect_err("level 13");
    assert!(refused.message().contains("`level` set to 12"), "{refused}");
    drop(peer);

    cluster.stop(1).await;
    let lowered = cluster.try_start(NodeConfig { level: OLDEST_LEVEL, ..cluster.config(1) }).await;
    let lowered = lowered.expect("a start");
    wait_for("a lower level", || (lowered.levels().cluster() == OLDEST_LEVEL).then_some(())).await;
    cluster.nodes[0] = Some(lowered);
    let mut peer = client(&cluster, MASTERS_GROUP).await;
    peer.pre_vote(ask(Some(without_level))).await.expect("an answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_certificates_of_members_are_accepted() {
    let cluster = Cluster::start(1).await;
    let mut client = client(&cluster, "system:nodes").await;
    let refused = client.pre_vote(ask(None)).await.expect_err("no master");
    assert_eq!(refused.code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_needs_no_answer_gets_one_only_when_refused() {
    let mut cluster = Cluster::start(3).await;
    cluster.settle().await;
    cluster.kill(2).await;
    cluster.kill(3).await;
    let append = |term, needs_no_answer| AppendRequest {
        header: Some(Header {
            protocol: PROTOCOL_VERSION,
            cluster: "test".to_owned(),
            from: 2,
            to: 1,
            founder_birth: 0,
            level: FEATURE_LEVEL,
        }),
        leader: Some(Ballot { term, candidate: 2, granted_by_quorum: true }),
        needs_no_answer,
        ..AppendRequest::default()
    };
    // Each term is above any that the member has reached by an election of its own; but for the
    // last one.
    let requests = [(100, true), (200, true), (300, false), (400, false), (500, true), (1, true)];
    let requests = futures::stream::iter(
        requests.map(|(term, needs_no_answer)| append(term, needs_no_answer)),
    );
    let answers =
        client(&cluster, MASTERS_GROUP).await.append(requests).await.unwrap().into_inner();
    let summary =
        |answer: AppendResponse| (matches!(answer.result, Some(Answer::Stored(_))), answer.skipped);
    assert_eq!(
        answers.map_ok(summary).try_collect::<Vec<_>>().await.unwrap(),
        [(true, 2), (true, 0), (false, 1)]
    );
}
