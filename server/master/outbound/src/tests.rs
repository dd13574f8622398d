//! The dialer against servers at the other end of an in-memory tunnel: no socket is opened.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api_http::Stream;
use api_rest::Identity;
use api_rest::outbound::{ClientCertificate, DialError, Dialer, Peer, Tls, Trust};
use axum::body::Body;
use http::{Request, Response, header};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use raft_state::store::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use trireme_pki::credentials::MasterIdentity;
use trireme_pki::keyring::Keyring;
use trireme_pki::{CertificateAuthority, CertifiedKey, Subject, tls};

use crate::dialer::resolve;
use crate::front_proxy::FrontProxy;
use crate::tunnel::Tunnel;
use crate::{AgentTunnels, NetworkDialer};

/// Answers with the client's name and the number of the connection, and echoes after an upgrade.
struct Server {
    acceptor: TlsAcceptor,
    connections: AtomicUsize,
}

impl Tunnel for Server {
    fn open(
        &self,
        _: &str,
        _: &str,
        _: u16,
    ) -> BoxFuture<'static, io::Result<Option<Box<dyn Stream>>>> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (accepting, number) =
            (self.acceptor.accept(far), self.connections.fetch_add(1, Ordering::Relaxed));
        tokio::spawn(async move {
            let stream = accepting.await.ok()?;
            let (user, _) = stream
                .get_ref()
                .1
                .peer_certificates()
                .and_then(|chain| tls::subject(&chain[0]))
                .unwrap_or_default();
            let service = service_fn(move |request| answer(request, format!("{user}#{number}")));
            http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades()
                .await
                .ok()
        });
        Box::pin(async { Ok(Some(Box::new(near) as Box<dyn Stream>)) })
    }
}

async fn answer(request: Request<Incoming>, text: String) -> Result<Response<Body>, Infallible> {
    if !request.headers().contains_key(header::UPGRADE) {
        return Ok(Response::new(text.into()));
    }
    tokio::spawn(echo(request));
    Ok(Response::builder().status(101).header(header::UPGRADE, "echo").body(Body::empty()).unwrap())
}

async fn echo(request: Request<Incoming>) -> io::Result<u64> {
    let (mut reader, mut writer) =
        tokio::io::split(TokioIo::new(hyper::upgrade::on(request).await.unwrap()));
    tokio::io::copy(&mut reader, &mut writer).await
}

fn dialer_to(authority: &CertificateAuthority, serving: &CertifiedKey) -> NetworkDialer {
    let keyring = Keyring::generate().unwrap();
    // As another master would derive it.
    let clients = FrontProxy::derive(&keyring).unwrap().ca_pem + &authority.cert_pem;
    let server = Server {
        acceptor: tls::api_server(&clients, serving).unwrap().into(),
        connections: AtomicUsize::new(0),
    };
    let identity = MasterIdentity {
        ca_pem: authority.cert_pem.clone(),
        pair: authority.issue(&Subject::master("m1")).unwrap(),
    };
    let dialer = NetworkDialer::new(identity, &keyring, None, Arc::new(server)).unwrap();
    assert!(clients.starts_with(dialer.front_proxy_ca().unwrap()));
    dialer
}

fn peer(name: &str, trust: Trust, certificate: ClientCertificate) -> Peer {
    let tls = Some(Tls { server_name: name.to_owned(), trust, certificate });
    Peer {
        host: "127.0.0.1".to_owned(),
        port: 0,
        node: Some("n1".to_owned()),
        is_claimed: true,
        tls,
        proxy: None,
    }
}

async fn get(dialer: &NetworkDialer, peer: Peer) -> Result<String, DialError> {
    let body = dialer.send(peer, Request::new(Body::empty())).await?.into_body();
    Ok(String::from_utf8_lossy(&axum::body::to_bytes(body, 100).await.unwrap()).into_owned())
}

#[tokio::test]
async fn servers_are_verified_and_see_the_chosen_certificate() {
    let authority = CertificateAuthority::generate().unwrap();
    let serving = authority.issue(&Subject::metrics("hook")).unwrap();
    let dialer = dialer_to(&authority, &serving);
    let bundle = |pem: &str| Trust::Bundle(pem.to_owned().into());
    let stranger = CertificateAuthority::generate().unwrap();
    for (name, trust, certificate, expected) in [
        ("hook", Trust::Cluster, ClientCertificate::None, "#0"),
        (
            "hook",
            bundle(&authority.cert_pem),
            ClientCertificate::FrontProxy,
            "front-proxy-client#1",
        ),
        ("other", Trust::Unverified, ClientCertificate::KubeletClient, "m1#2"),
        ("hook", bundle(&serving.cert_pem), ClientCertificate::None, "#3"),
        // The first connection was kept.
        ("hook", Trust::Cluster, ClientCertificate::None, "#0"),
        (
            "other",
            bundle(&serving.cert_pem),
            ClientCertificate::None,
            "tls: invalid peer certificate",
        ),
        (
            "hook",
            bundle(&stranger.cert_pem),
            ClientCertificate::None,
            "tls: invalid peer certificate",
        ),
        ("hook", bundle("no PEM"), ClientCertificate::None, "unable to load root certificates"),
    ] {
        let found = get(&dialer, peer(name, trust, certificate))
            .await
            .unwrap_or_else(|error| error.to_string());
        assert!(found.starts_with(expected), "{found}, not {expected}");
    }
}

#[tokio::test]
async fn a_master_is_not_dialled_as_a_kubelet() {
    let authority = CertificateAuthority::generate().unwrap();
    for subject in [Subject::master("m2"), Subject::api_server(&[])] {
        let dialer = dialer_to(&authority, &authority.issue(&subject).unwrap());
        let error = get(&dialer, peer("n1", Trust::Unverified, ClientCertificate::KubeletClient))
            .await
            .unwrap_err();
        assert!(error.to_string().ends_with("not a kubelet"), "{error}");
    }
}

#[tokio::test]
async fn a_claimed_address_leads_to_nothing_local() {
    let is_dialled = async |host: &str, is_claimed| {
        let found = resolve(&Peer {
            host: host.to_owned(),
            port: 1,
            node: None,
            is_claimed,
            tls: None,
            proxy: None,
        })
        .await;
        found
            .inspect_err(|error| {
                assert_eq!(error.kind(), io::ErrorKind::PermissionDenied, "{host}")
            })
            .is_ok()
    };
    let loopback =
        ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "localhost", "127.1", "2130706433"];
    let others = [
        "169.254.1.1",
        "::ffff:a9fe:101",
        "fe80::1",
        "0.0.0.0",
        "0",
        "::",
        "224.0.0.1",
        "255.255.255.255",
    ];
    for host in loopback.into_iter().chain(others) {
        assert_eq!(
            (is_dialled(host, true).await, is_dialled(host, false).await),
            (false, true),
            "{host}"
        );
    }
    for host in ["192.0.2.1", "10.0.0.1", "2001:db8::1", "::ffff:192.0.2.1"] {
        assert!(is_dialled(host, true).await, "{host}");
    }
}

#[tokio::test]
async fn an_upgrade_joins_the_client_with_the_server() {
    let authority = CertificateAuthority::generate().unwrap();
    let dialer = dialer_to(&authority, &authority.issue(&Subject::metrics("hook")).unwrap());
    let proxy = service_fn(move |request: Request<Incoming>| {
        dialer.send(peer("hook", Trust::Cluster, ClientCertificate::None), request.map(Body::new))
    });
    let (mut client, master) = tokio::io::duplex(1 << 16);
    tokio::spawn(
        http1::Builder::new().serve_connection(TokioIo::new(master), proxy).with_upgrades(),
    );
    client
        .write_all(b"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nping")
        .await
        .unwrap();
    let mut read = Vec::new();
    while !read.ends_with(b"\r\n\r\nping") {
        read.push(client.read_u8().await.unwrap());
    }
    assert!(read.starts_with(b"HTTP/1.1 101"));
}

/// Asks for a tunnel as a user in `system:nodes`.
async fn ask_for_tunnel(tunnels: &AgentTunnels, user: &str) -> Response<Incoming> {
    let router = tunnels
        .clone()
        .router()
        .layer(axum::Extension(Identity::new(user, vec!["system:nodes".to_owned()])));
    let (agent, master) = tokio::io::duplex(1 << 16);
    tokio::spawn(
        http1::Builder::new()
            .serve_connection(TokioIo::new(master), TowerToHyperService::new(router))
            .with_upgrades(),
    );
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(agent)).await.unwrap();
    tokio::spawn(connection.with_upgrades());
    let request = Request::get("/trireme/tunnel").header(header::UPGRADE, "trireme-tunnel");
    sender.send_request(request.body(Body::empty()).unwrap()).await.unwrap()
}

#[tokio::test]
async fn a_tunnel_leads_to_the_node_that_opened_it() {
    let status = tokio::sync::watch::Sender::new(raft_state::store::StoreStatus {
        ready: true,
        ..Default::default()
    });
    let (tunnels, _) = AgentTunnels::new(status.subscribe());
    assert_eq!(ask_for_tunnel(&tunnels, "ann").await.status(), 403);
    let connection =
        hyper::upgrade::on(ask_for_tunnel(&tunnels, "system:node:n1").await).await.unwrap();
    let agent = service_fn(|request: Request<Incoming>| async {
        if request.uri() != "192.0.2.5:80" {
            return Response::builder().status(502).body(Body::from("connection refused"));
        }
        tokio::spawn(echo(request));
        Ok(Response::new(Body::empty()))
    });
    tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(connection, agent));
    let mut stream = tunnels.open("n1", "192.0.2.5", 80).await.unwrap().unwrap();
    stream.write_u8(7).await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), 7);
    assert_eq!(
        tunnels.open("n1", "192.0.2.5", 81).await.err().unwrap().to_string(),
        "connection refused"
    );
    assert!(tunnels.open("n2", "192.0.2.5", 80).await.unwrap().is_none());
    status.send_modify(|status| status.ready = false);
    stream.read_u8().await.expect_err("the tunnel ends with the quorum");
}
