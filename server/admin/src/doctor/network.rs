//! Checks of the pod network, from this node: DNS, and the path to the pods of other nodes with small and full packets.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use api_json::Value;
use api_kinds::networking::cidr::{Family, IpNet, nth};
use api_types::View;
use api_types::core::{Node, Service};
use futures::future::join_all;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use tokio::io::Interest;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::findings::Findings;

/// For an answer within a cluster. It is also the time in which a kernel sends one ICMP error to a peer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// A probe may be lost, or meet the limit on ICMP errors.
const ATTEMPTS: usize = 3;
/// The first port of traceroute, on which nothing listens.
const CLOSED_PORT: u16 = 33434;
/// A fault of this node shows with any other; that of another node when the command runs there.
const NODES_MAX: usize = 32;

pub async fn is_open(address: &str) -> bool {
    matches!(timeout(ANSWER_LIMIT * ATTEMPTS as u32, TcpStream::connect(address)).await, Ok(Ok(_)))
}

pub async fn check(own: &str, nodes: &[Value], dns: &Value, findings: &mut Findings) {
    if let Ok(server) = Service::of(dns).spec().cluster_ip().parse() {
        match resolve(server).await {
            Ok(()) => findings.otherwise("DNS", format!("{server} answers")),
            Err(error) => {
                findings.problem("DNS", format!("{server}: {error:#}"), "`journalctl -u trireme-node` says why")
            }
        }
    }
    let others = nodes
        .iter()
        .map(Node::of)
        .filter(|it| it.metadata().name() != own && it.status().conditions().is_true("Ready"));
    let subnets = others.filter_map(|it| Some((it.metadata().name(), it.spec().pod_cidr().parse::<IpNet>().ok()?)));
    let probes = join_all(subnets.take(NODES_MAX).map(async |(name, subnet)| {
        let gateway = nth(subnet.trunc(), 1);
        (name, probe(gateway, false).await, probe(gateway, true).await)
    }));
    let probes = probes.await;
    for (name, small, full) in &probes {
        if let Err(error) = small {
            let advice = "open UDP 8472 between the nodes, and let them send ICMP to each other";
            findings.problem("pod network", format!("the pods of {name} are out of reach: {error}"), advice);
        } else if full.is_err() {
            let advice = "give all machines' links the same MTU, or set a lower pod-mtu on all nodes";
            findings.problem(
                "pod network",
                format!("small packets reach the pods of {name}, and full ones do not"),
                advice,
            );
        }
    }
    findings.otherwise("pod network", format!("full packets reach other nodes: {}", probes.len()));
}

async fn socket_to(peer: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((Family::of(peer.ip()).unspecified(), 0)).await?;
    socket.connect(peer).await?;
    Ok(socket)
}

/// Sends a datagram to a closed port of a node's address in its pods' subnet. The refusal shows that it has arrived.
async fn probe(address: IpAddr, is_full: bool) -> io::Result<()> {
    let socket = socket_to((address, CLOSED_PORT).into()).await?;
    // Less the headers of IP and UDP.
    let payload_bytes = match address {
        _ if !is_full => 1,
        IpAddr::V4(_) => rustix::net::sockopt::ip_mtu(&socket)? - 28,
        IpAddr::V6(_) => rustix::net::sockopt::ipv6_mtu(&socket)? - 48,
    };
    for _ in 0..ATTEMPTS {
        socket.send(&vec![0; payload_bytes as usize]).await?;
        if timeout(ANSWER_LIMIT, socket.ready(Interest::ERROR)).await.is_ok() {
            return socket.take_error()?.filter(|it| it.kind() != ErrorKind::ConnectionRefused).map_or(Ok(()), Err);
        }
    }
    Err(ErrorKind::TimedOut.into())
}

/// Asks for the name of the server's own address, which needs no knowledge of the cluster's domain.
async fn resolve(server: IpAddr) -> Result<()> {
    let (socket, mut question, mut answer) = (socket_to((server, 53).into()).await?, Message::query(), [0; 512]);
    question.add_query(Query::query(Name::from(server), RecordType::PTR));
    for _ in 0..ATTEMPTS {
        socket.send(&question.to_vec()?).await?;
        if let Ok(length) = timeout(ANSWER_LIMIT, socket.recv(&mut answer)).await {
            ensure!(
                !Message::from_vec(&answer[..length?])?.answers.is_empty(),
                "it does not know the cluster's Services"
            );
            return Ok(());
        }
    }
    Err(io::Error::from(ErrorKind::TimedOut).into())
}
