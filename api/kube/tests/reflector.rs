//! The client and its reflector against masters on loopback, whose every answer the test gives.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kube::lineage::{self, KnownClusters};
use api_kube::{Change, Client, Options, Reflector};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// Only a failing test waits for so long.
const PATIENCE: Duration = Duration::from_secs(60);
const PODS: &str = "/api/v1/pods";
const FIRST_PAGE: &str = "/api/v1/pods?limit=500";

type Chunk = io::Result<Frame<Bytes>>;
type Call = (String, oneshot::Sender<Response<StreamBody<UnboundedReceiverStream<Chunk>>>>);

/// A server of HTTP/2 that hands every request to the test. Dropped, it closes its port and its
/// connections.
struct Master {
    address: String,
    cert_pem: String,
    calls: mpsc::UnboundedReceiver<Call>,
    _listener: JoinSet<Infallible>,
}

impl Master {
    async fn start() -> Self {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = own.signing_key.serialize_der().try_into().unwrap();
        let tls = tls_provider::server_builder()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(tls.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (sender, calls) = mpsc::unbounded_channel::<Call>();
        let service = service_fn(move |request: Request<Incoming>| {
            let (reply, response) = oneshot::channel();
            let _ = sender.send((request.uri().path_and_query().unwrap().to_string(), reply));
            response
        });
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await else {
                    continue;
                };
                let builder = http2::Builder::new(TokioExecutor::new());
                connections.spawn(builder.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self { address, cert_pem: own.cert.pem(), calls, _listener: task }
    }

    /// Asserts the path of the next request, and begins its answer.
    async fn answer(&mut self, expected: &str, code: u16) -> Body {
        let (path, reply) =
            tokio::time::timeout(PATIENCE, self.calls.recv()).await.expect(expected).unwrap();
        assert_eq!(path, expected);
        let (chunks, body) = mpsc::unbounded_channel();
        let response = Response::builder().status(code).body(StreamBody::new(body.into())).unwrap();
        assert!(reply.send(response).is_ok(), "the client has left");
        Body(chunks)
    }

    async fn lineage(&mut self, id: &str) {
        self.answer(lineage::PATH, 200).await.send(&json!({"id": id, "ready": true}).to_string());
    }

    async fn list(&mut self, version: &str, items: &[Value]) {
        self.page(FIRST_PAGE, version, items, "").await;
    }

    async fn page(&mut self, path: &str, version: &str, items: &[Value], token: &str) {
        let list = json!({"metadata": {"resourceVersion": version, "continue": token}, "items": items.to_vec()});
        self.answer(path, 200).await.send(&list.to_string());
    }

    async fn watch(&mut self, version: &str, code: u16) -> Body {
        self.answer(
            &format!("{PODS}?watch=true&allowWatchBookmarks=true&resourceVersion={version}"),
            code,
        )
        .await
    }
}

/// The body of an answer, which ends when it is dropped.
struct Body(mpsc::UnboundedSender<Chunk>);

impl Body {
    fn send(&self, text: &str) {
        self.0.send(Ok(Frame::data(text.to_owned().into()))).unwrap();
    }

    fn event(&self, kind: &str, object: Value) {
        self.send(&format!("{}\n", json!({"type": kind, "object": object})));
    }

    fn reset(self) {
        self.0.send(Err(io::ErrorKind::BrokenPipe.into())).unwrap();
    }
}

/// A client that begins with the first of the masters.
fn client(masters: &[&Master]) -> Client {
    let addresses = masters.iter().map(|master| master.address.clone()).collect();
    let trusted = masters.iter().map(|master| master.cert_pem.as_str()).collect();
    Client::new(Options::with_token(addresses, trusted, "token".to_owned())).unwrap()
}

fn pod(name: &str, version: &str) -> Value {
    json!({"metadata": {"name": name, "resourceVersion": version}})
}

async fn next(reflector: &mut Reflector) -> Change {
    tokio::time::timeout(PATIENCE, reflector.next()).await.expect("a change")
}

/// A reflector that has listed the pod `a` at version 5.
async fn listed(client: &Client, master: &mut Master) -> Reflector {
    let mut reflector = Reflector::new(client, PODS);
    master.list("5", &[pod("a", "3")]).await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(vec![pod("a", "3")]));
    reflector
}

#[tokio::test]
async fn events_follow_the_list_however_they_are_framed() {
    let mut master = Master::start().await;
    let mut reflector = listed(&client(&[&master]), &mut master).await;
    let watch = master.watch("5", 200).await;
    let events = [("ADDED", "6"), ("MODIFIED", "7"), ("DELETED", "8")];
    let text = events
        .map(|(kind, version)| format!("{}\n", json!({"type": kind, "object": pod("b", version)})))
        .concat();
    let (head, rest) = text.split_at(10);
    watch.send(head);
    watch.send(rest);
    for expected in [
        Change::Applied(pod("b", "6")),
        Change::Applied(pod("b", "7")),
        Change::Deleted(pod("b", "8")),
    ] {
        assert_eq!(next(&mut reflector).await, expected);
    }
}

#[tokio::test]
async fn a_watch_keeps_the_selector_of_its_list() {
    let mut master = Master::start().await;
    let path = format!("{PODS}?fieldSelector=spec.nodeName%3Dn");
    let _reflector = Reflector::new(&client(&[&master]), &path);
    master
        .answer(&format!("{path}&limit=500"), 200)
        .await
        .send(r#"{"metadata": {"resourceVersion": "5"}}"#);
    master
        .answer(&format!("{path}&watch=true&allowWatchBookmarks=true&resourceVersion=5"), 200)
        .await;
}

#[tokio::test]
async fn the_pages_of_a_list_are_one_change() {
    let mut master = Master::start().await;
    let mut reflector = Reflector::new(&client(&[&master]), PODS);
    master.page(FIRST_PAGE, "5", &[pod("a", "3")], "x&y").await;
    master.page(&format!("{FIRST_PAGE}&continue=x%26y"), "5", &[], "z").await;
    master.page(&format!("{FIRST_PAGE}&continue=z"), "5", &[pod("b", "4")], "").await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(vec![pod("a", "3"), pod("b", "4")]));
    master.watch("5", 200).await;
}

#[tokio::test]
async fn a_failed_page_discards_the_earlier_ones() {
    for (code, retry) in [(410, PODS), (429, FIRST_PAGE), (504, FIRST_PAGE)] {
        let mut master = Master::start().await;
        let mut reflector = Reflector::new(&client(&[&master]), PODS);
        master.page(FIRST_PAGE, "5", &[pod("a", "3")], "x").await;
        master.answer(&format!("{FIRST_PAGE}&continue=x"), code).await;
        master.page(retry, "9", &[pod("b", "8")], "").await;
        assert_eq!(next(&mut reflector).await, Change::Replaced(vec![pod("b", "8")]));
        master.watch("9", 200).await;
    }
}

#[tokio::test]
async fn a_bookmark_moves_the_version_and_is_no_change() {
    let mut master = Master::start().await;
    let mut reflector = listed(&client(&[&master]), &mut master).await;
    master.watch("5", 200).await.event("BOOKMARK", json!({"metadata": {"resourceVersion": "9"}}));
    master.watch("9", 200).await.event("ADDED", pod("b", "10"));
    assert_eq!(next(&mut reflector).await, Change::Applied(pod("b", "10")));
}

#[tokio::test]
async fn gone_leads_to_a_new_list_as_a_status_and_as_an_event() {
    let mut master = Master::start().await;
    let mut reflector = listed(&client(&[&master]), &mut master).await;
    let gone = json!({"kind": "Status", "metadata": {}, "code": 410, "reason": "Expired"});
    master.watch("5", 410).await.send(&gone.to_string());
    master.list("20", &[pod("b", "19")]).await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(vec![pod("b", "19")]));
    master.watch("20", 200).await.event("ERROR", gone);
    master.list("30", &[]).await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(Vec::new()));
    master.watch("30", 200).await;
}

#[tokio::test]
async fn a_busy_master_is_watched_again_and_one_that_is_behind_is_listed() {
    let mut master = Master::start().await;
    let _reflector = listed(&client(&[&master]), &mut master).await;
    master.watch("5", 429).await;
    master.watch("5", 200).await.event("ERROR", json!({"kind": "Status", "code": 503}));
    master
        .watch("5", 504)
        .await
        .send(r#"{"reason": "Timeout", "message": "Too large resource version"}"#);
    master.list("4", &[]).await;
    master.watch("4", 200).await;
}

#[tokio::test]
async fn a_cut_stream_resumes_after_the_last_whole_event() {
    let mut master = Master::start().await;
    let mut reflector = listed(&client(&[&master]), &mut master).await;
    let watch = master.watch("5", 200).await;
    watch.event("ADDED", pod("b", "6"));
    assert_eq!(next(&mut reflector).await, Change::Applied(pod("b", "6")));
    let half = r#"{"type": "ADDED", "object": {"metadata": {"resourceVersion": "7""#;
    watch.send(half);
    watch.reset();
    master.watch("6", 200).await.send(half);
    master.watch("6", 200).await.event("ADDED", pod("c", "7"));
    assert_eq!(next(&mut reflector).await, Change::Applied(pod("c", "7")));
}

#[tokio::test]
async fn a_watch_resumes_at_the_next_master_without_a_list() {
    let (mut first, mut second) = (Master::start().await, Master::start().await);
    let mut reflector = listed(&client(&[&first, &second]), &mut first).await;
    let watch = first.watch("5", 200).await;
    watch.event("ADDED", pod("b", "6"));
    assert_eq!(next(&mut reflector).await, Change::Applied(pod("b", "6")));
    drop(first);
    second.watch("6", 200).await.event("DELETED", pod("b", "7"));
    assert_eq!(next(&mut reflector).await, Change::Deleted(pod("b", "7")));
}

#[tokio::test]
async fn a_request_leaves_a_master_that_stops_but_not_one_that_refuses() {
    let (mut first, mut second) = (Master::start().await, Master::start().await);
    let client = client(&[&first, &second]);
    let masters = async {
        first.answer(PODS, 503).await;
        second.answer(PODS, 403).await.send(r#"{"reason": "Forbidden", "message": "no"}"#);
    };
    let (answer, ()) = tokio::join!(client.get(PODS), masters);
    let (reason, message) = ("Forbidden".to_owned(), "no".to_owned());
    assert_eq!(answer, Err(api_kube::Error::Refused { code: 403, reason, message }));
}

#[tokio::test]
async fn requests_and_watches_leave_an_unready_master() {
    let mut cut_off = Master::start().await;
    let mut healthy = Master::start().await;
    let client = client(&[&cut_off, &healthy]);
    let (watch, _silent) = tokio::join!(client.watch(PODS), cut_off.answer(PODS, 200));
    let masters = async {
        let _held = cut_off.calls.recv().await;
        cut_off.answer("/readyz", 500).await;
        healthy.page(PODS, "7", &[], "").await;
    };
    let (list, ()) = tokio::join!(client.get(PODS), masters);
    assert_eq!(list.unwrap()["metadata"]["resourceVersion"], "7");
    tokio::time::timeout(PATIENCE, watch.unwrap().next())
        .await
        .expect("the watch ends")
        .unwrap_err();
}

#[tokio::test]
async fn requests_that_fail_together_advance_by_one_master() {
    let mut cut_off = Master::start().await;
    let mut healthy = Master::start().await;
    let client = client(&[&cut_off, &healthy]);
    let masters = async {
        cut_off.answer(PODS, 503).await;
        cut_off.answer(PODS, 503).await;
        healthy.page(PODS, "7", &[], "").await;
        healthy.page(PODS, "7", &[], "").await;
    };
    let (first, second, ()) = tokio::join!(client.get(PODS), client.get(PODS), masters);
    assert_eq!(first.unwrap(), second.unwrap());
}

/// The client of a node of the cluster `b`, which was restored from `a`.
fn node_client(masters: &[&Master]) -> Client {
    let client = client(masters);
    let known = KnownClusters {
        own: Some("b".to_owned()),
        ancestors: vec!["a".to_owned()],
        ..Default::default()
    };
    client.follow_lineage(known, Arc::new(|_| {}));
    client
}

#[tokio::test]
async fn a_node_tells_an_ancestor_and_uses_a_kube_apiserver() {
    let mut ancestor = Master::start().await;
    let mut apiserver = Master::start().await;
    let mut reflector = Reflector::new(&node_client(&[&ancestor, &apiserver]), PODS);
    ancestor.lineage("a").await;
    ancestor.answer(lineage::PATH, 200).await;
    apiserver.answer(lineage::PATH, 403).await;
    apiserver.list("5", &[]).await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(Vec::new()));
    assert!(ancestor.calls.is_empty());
}

#[tokio::test]
async fn a_node_stays_with_its_cluster_and_reports_a_drill() {
    let mut drill = Master::start().await;
    let mut own = Master::start().await;
    let mut reflector = Reflector::new(&node_client(&[&drill, &own]), PODS);
    drill.lineage("c").await;
    own.lineage("b").await;
    own.answer(lineage::PATH, 200).await;
    own.list("5", &[]).await;
    assert_eq!(next(&mut reflector).await, Change::Replaced(Vec::new()));
}
