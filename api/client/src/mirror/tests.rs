//! Mirrors against a scripted master, on a real connection.

use std::collections::BTreeMap;
use std::time::Duration;

use api_proto::v1::store_server::{Store, StoreServer};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status};

use super::*;
use crate::Options;

type Answer<T> = Result<Response<T>, Status>;
type KeyMirror = Mirror<Bytes, v1::Entry>;

/// A master that hands each watch to the test.
struct Master(mpsc::UnboundedSender<Stream>);

struct Stream {
    request: v1::WatchRequest,
    messages: mpsc::UnboundedSender<Result<v1::WatchResponse, Status>>,
}

#[tonic::async_trait]
impl Store for Master {
    type ListStream = BoxStream<v1::ListResponse>;
    type WatchStream = BoxStream<v1::WatchResponse>;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let (messages, sent) = mpsc::unbounded_channel();
        let _ = self.0.send(Stream { request: request.into_inner(), messages });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(sent))))
    }

    async fn get(&self, _: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        unreachable!("a mirror only watches")
    }

    async fn list(&self, _: Request<v1::ListRequest>) -> Answer<Self::ListStream> {
        unreachable!("a mirror only watches")
    }

    async fn txn(&self, _: Request<v1::TxnRequest>) -> Answer<v1::TxnResponse> {
        unreachable!("a mirror only watches")
    }

    async fn grant_lease(&self, _: Request<v1::GrantLeaseRequest>) -> Answer<v1::Lease> {
        unreachable!("a mirror only watches")
    }

    async fn renew_lease(&self, _: Request<v1::LeaseRef>) -> Answer<v1::Lease> {
        unreachable!("a mirror only watches")
    }

    async fn get_lease(&self, _: Request<v1::LeaseRef>) -> Answer<v1::Lease> {
        unreachable!("a mirror only watches")
    }

    async fn revoke_lease(&self, _: Request<v1::LeaseRef>) -> Answer<v1::RevokeLeaseResponse> {
        unreachable!("a mirror only watches")
    }
}

impl Stream {
    /// Sends events, each with its revision and key. `-KEY` is a deletion.
    fn send(&self, progress: u64, events: &[(u64, &'static str)]) {
        self.send_as(false, progress, events);
    }

    fn send_initial(&self, progress: u64, events: &[(u64, &'static str)]) {
        assert_eq!((self.request.initial, self.request.after), (true, None));
        self.send_as(true, progress, events);
    }

    fn send_as(&self, initial: bool, progress: u64, events: &[(u64, &'static str)]) {
        let event = |&(mod_revision, key): &(u64, &'static str)| {
            let kind =
                if key.starts_with('-') { v1::event::Kind::Delete } else { v1::event::Kind::Put };
            let key = key.trim_start_matches('-').into();
            let entry = v1::Entry { key, mod_revision, ..Default::default() };
            v1::Event { kind: kind.into(), entry: Some(entry), previous: None }
        };
        let events = events.iter().map(event).collect();
        self.messages
            .send(Ok(v1::WatchResponse { events, progress, initial, lineage: 1 }))
            .unwrap();
    }

    fn fail(self, code: Code) {
        self.messages.send(Err(Status::new(code, "as scripted"))).unwrap();
    }
}

async fn scripted_client() -> (Client, mpsc::UnboundedReceiver<Stream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let masters = vec![listener.local_addr().unwrap().to_string()];
    let (sender, streams) = mpsc::unbounded_channel();
    let server = tonic::transport::Server::builder();
    let store = StoreServer::new(Master(sender));
    tokio::spawn(server.serve_with_incoming(store, TcpListenerStream::new(listener)));
    let options = Options { masters, tls: None, deadline: Duration::from_secs(60) };
    (Client::new(&options).unwrap(), streams)
}

/// A mirror of `a@2 b@3` at revision 5, its stream, and the later streams.
async fn started() -> (KeyMirror, Stream, mpsc::UnboundedReceiver<Stream>) {
    let (client, mut streams) = scripted_client().await;
    let (mirror, stream) = tokio::join!(client.mirror(""), async {
        let stream = streams.recv().await.unwrap();
        stream.send_initial(0, &[(2, "a")]);
        stream.send_initial(5, &[(3, "b")]);
        stream
    });
    (mirror.unwrap(), stream, streams)
}

/// The revision, and each change as `KEY:OLD>NEW` with the revisions of the entries.
async fn next(changes: &mut Changes<Bytes, v1::Entry>) -> String {
    let update = changes.next().await.unwrap();
    let mut text = update.view.revision().to_string();
    for Change { key, old, new } in update.changes {
        let [old, new] = [old, new].map(|entry| entry.map_or(0, |entry| entry.mod_revision));
        text += &format!(" {}:{old}>{new}", key.escape_ascii());
    }
    text
}

#[tokio::test]
async fn a_transaction_that_breaks_off_is_applied_whole_later() {
    let (mirror, stream, mut streams) = started().await;
    let mut changes = mirror.changes();
    assert_eq!(next(&mut changes).await, "5 a:0>2 b:0>3");

    stream.send(6, &[(6, "c"), (7, "-a")]);
    assert_eq!(next(&mut changes).await, "6 c:0>6");
    stream.fail(Code::Unavailable);
    let stream = streams.recv().await.unwrap();
    assert_eq!((stream.request.after, stream.request.initial), (Some(6), false));
    stream.send(6, &[(7, "-a")]);
    stream.send(8, &[(8, "b")]);
    assert_eq!(next(&mut changes).await, "8 a:2>0 b:3>8");
}

#[tokio::test]
async fn after_a_compaction_it_reports_the_difference_to_a_newer_state() {
    let (mirror, stream, mut streams) = started().await;
    let mut changes = mirror.changes();
    next(&mut changes).await;
    stream.fail(Code::OutOfRange);

    let broken = streams.recv().await.unwrap();
    broken.send_initial(0, &[(9, "half")]);
    broken.fail(Code::Unavailable);
    let stale = streams.recv().await.unwrap();
    stale.send_initial(4, &[(1, "stale")]);
    let current = streams.recv().await.unwrap();
    let view = mirror.view().unwrap();
    assert_eq!((view.revision(), view.len()), (5, 2));

    current.send_initial(20, &[(3, "b"), (12, "c")]);
    assert_eq!(next(&mut changes).await, "20 a:2>0 c:0>12");
}

#[tokio::test]
async fn a_quiet_stream_is_asked_for_each_awaited_revision() {
    let (mirror, _quiet, mut streams) = started().await;
    let master = async {
        let mut open = Vec::new();
        for (after, report_at) in [(5, 7), (7, 9)] {
            let stream = streams.recv().await.unwrap();
            assert_eq!((stream.request.after, stream.request.report_at), (Some(after), report_at));
            stream.send(report_at, &[]);
            open.push(stream);
        }
        open
    };
    let (later, earlier, _open) = tokio::join!(mirror.wait_for(9), mirror.wait_for(7), master);
    assert_eq!([earlier, later].map(|view| view.unwrap().revision()), [7, 9]);
}

#[tokio::test]
async fn a_master_that_ignores_initial_gives_no_empty_mirror() {
    for (old_masters, expected) in [(2, Ok(1)), (3, Err(Some(Code::Unimplemented)))] {
        let (client, mut streams) = scripted_client().await;
        tokio::spawn(async move {
            for _ in 0..old_masters {
                streams.recv().await.unwrap().send(5, &[]);
            }
            if let Some(stream) = streams.recv().await {
                stream.send_initial(5, &[(2, "a")]);
            }
        });
        let mirror = client.mirror("").await.map_err(|error| error.code());
        assert_eq!(mirror.map(|mirror| mirror.view().unwrap().len()), expected);
    }
}

#[tokio::test]
async fn a_refusal_ends_the_mirror_for_all_readers() {
    let (mirror, stream, _streams) = started().await;
    stream.fail(Code::PermissionDenied);
    let errors = [mirror.wait_for(6).await.err(), mirror.view().err()];
    for error in errors.into_iter().chain([mirror.changes().next().await.err()]) {
        assert_eq!(error.unwrap().code(), Some(Code::PermissionDenied));
    }
}

#[tokio::test]
async fn the_stream_closes_with_the_last_reader() {
    let (mirror, stream, _streams) = started().await;
    let mut changes = mirror.changes();
    drop(mirror);
    next(&mut changes).await;
    stream.send(6, &[(6, "-b")]);
    assert_eq!(next(&mut changes).await, "6 b:3>0");
    drop(changes);
    tokio::time::timeout(Duration::from_secs(60), stream.messages.closed()).await.unwrap();
}

#[test]
fn the_changes_between_large_views_lead_from_one_to_the_other() {
    let mut random = StdRng::seed_from_u64(1);
    let mut content = Content::<u32, u8>::new();
    let mut model = BTreeMap::new();
    for revision in 1..2000 {
        let older = content.view.clone();
        let count = random.random_range(0..20);
        let event = |_| (random.random_range(0..5000), random.random::<u8>().checked_sub(64));
        content.apply((0..count).map(event), revision);

        for Change { key, old, new } in content.view.changes_since(&older) {
            assert_ne!(old, new);
            assert_eq!(model.remove(&key), old);
            model.extend(new.map(|new| (key, new)));
        }
        assert!(model.iter().eq(content.view.iter()), "at revision {revision}");
    }
}
