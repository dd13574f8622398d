//! Both ends of a connection, over a pipe in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, SinkExt, StreamExt};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::FramedWrite;
use tonic::body::Body;
use tonic::{Code, Status};

use super::client::{Caller, KeepAlive};
use super::frame::{self, FrameCodec};
use super::{WINDOW_BYTES, server};
use crate::environment::{PeerHandler, PeerRequest, PeerResponse};

const KEEP_ALIVE: KeepAlive = KeepAlive { interval: Duration::from_secs(4), timeout: Duration::from_secs(1) };
/// The clock is paused, so this passes only when nothing else can happen.
const IDLE: Duration = Duration::from_secs(60);

type Writer = mpsc::Sender<Result<Bytes, Status>>;

fn body() -> (Writer, Body) {
    let (writer, parts) = mpsc::channel(1);
    (writer, Body::new(StreamBody::new(ReceiverStream::new(parts).map(|part: Result<_, _>| part.map(Frame::data)))))
}

async fn read(body: &mut Body) -> Result<Bytes, Code> {
    body.frame().await.unwrap().map(|frame| frame.into_data().unwrap()).map_err(|status| status.code())
}

struct Ends {
    caller: Caller,
    calls: mpsc::UnboundedReceiver<(PeerRequest, Writer)>,
    shutdown: oneshot::Sender<()>,
    server: JoinHandle<()>,
}

/// The body that one side reads, and the writer of the other one.
struct Side(Body, Writer);

impl Ends {
    fn new() -> Self {
        let ((near, far), (called, calls)) = (tokio::io::duplex(1000), mpsc::unbounded_channel());
        let handler: PeerHandler = Arc::new(move |request| {
            let (writer, body) = body();
            called.send((request, writer)).unwrap();
            async { PeerResponse::new(body) }.boxed()
        });
        let (shutdown, is_shut_down) = oneshot::channel();
        let server = tokio::spawn(server::serve(far, handler, is_shut_down.map(drop)));
        Self { caller: Caller::start(near, KEEP_ALIVE), calls, shutdown, server }
    }

    /// The client's side of a new call, and the server's.
    async fn call(&mut self) -> (Side, Side) {
        let (writer, body) = body();
        let response = self.caller.clone().call(http::Request::post("/a/B").body(body).unwrap()).await.unwrap();
        let (request, answers) = self.calls.recv().await.unwrap();
        assert_eq!(request.uri(), "/a/B");
        (Side(response.into_body(), writer), Side(request.into_body(), answers))
    }
}

#[tokio::test(start_paused = true)]
async fn calls_keep_their_own_messages_and_status() {
    let mut ends = Ends::new();
    let ((mut first, mut first_served), (mut second, mut second_served)) = (ends.call().await, ends.call().await);
    second.1.send(Ok("2".into())).await.unwrap();
    first.1.send(Ok("1".into())).await.unwrap();
    assert_eq!((read(&mut first_served.0).await, read(&mut second_served.0).await), (Ok("1".into()), Ok("2".into())));
    first_served.1.send(Err(Status::data_loss("a\nb: c"))).await.unwrap();
    let trailers = first.0.frame().await.unwrap().unwrap().into_trailers().unwrap();
    let status = Status::from_header_map(&trailers).unwrap();
    assert_eq!((status.code(), status.message()), (Code::DataLoss, "a\nb: c"));
    timeout(IDLE, first.1.closed()).await.expect("the end of the response drops the request");
    drop(second.1);
    assert!(second_served.0.frame().await.is_none());
    second_served.1.send(Ok("late".into())).await.unwrap();
    assert_eq!(read(&mut second.0).await, Ok("late".into()), "the response outlives the request");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_response_cancels_its_call() {
    let mut ends = Ends::new();
    let (client, mut served) = ends.call().await;
    drop(client.0);
    assert_eq!(read(&mut served.0).await, Err(Code::Cancelled));
    timeout(IDLE, served.1.closed().then(|()| client.1.closed())).await.expect("both bodies are dropped");
    drop(ends.caller);
    timeout(IDLE, ends.server).await.expect("nobody needs the connection").unwrap();
}

#[tokio::test(start_paused = true)]
async fn unread_messages_stop_the_sender_until_read_or_dropped() {
    const MESSAGE_BYTES: usize = 1 << 20;
    let mut ends = Ends::new();
    let (client, mut served) = ends.call().await;
    let fill = async |writer: &Writer| {
        let mut sent = 0;
        while timeout(IDLE, writer.send(Ok(vec![7; MESSAGE_BYTES].into()))).await.is_ok() {
            sent += MESSAGE_BYTES;
            assert!(sent <= WINDOW_BYTES as usize + MESSAGE_BYTES, "more than the window and the writer's queue");
        }
        sent
    };
    assert!(fill(&client.1).await >= WINDOW_BYTES as usize);
    let mut bytes = 0;
    while bytes < 4 * MESSAGE_BYTES {
        bytes += read(&mut served.0).await.unwrap().len();
    }
    assert_eq!(fill(&client.1).await, bytes);
    drop((client, served));
    let (client, _served) = ends.call().await;
    assert!(fill(&client.1).await >= WINDOW_BYTES as usize / 8 * 7);
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_fails_its_calls() {
    let mut ends = Ends::new();
    let (mut client, mut served) = ends.call().await;
    ends.server.abort();
    assert_eq!(
        (read(&mut client.0).await, read(&mut served.0).await),
        (Err(Code::Unavailable), Err(Code::Unavailable))
    );
    assert!(ends.caller.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_ping_finds_a_server_that_has_stopped() {
    let (near, mut far) = tokio::io::duplex(1000);
    let call = tokio::spawn(Caller::start(near, KEEP_ALIVE).call(PeerRequest::new(Body::empty())));
    tokio::time::advance(KEEP_ALIVE.interval / 4).await;
    FramedWrite::new(&mut far, FrameCodec).send((0, frame::Frame::WindowUpdate(0))).await.unwrap();
    let last_frame = Instant::now();
    assert_eq!(call.await.unwrap().unwrap_err().message(), "no answer to a ping");
    assert_eq!(last_frame.elapsed(), KEEP_ALIVE.interval + KEEP_ALIVE.timeout);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_finishes_its_calls_and_takes_no_more() {
    let mut ends = Ends::new();
    let (mut client, served) = ends.call().await;
    ends.shutdown.send(()).unwrap();
    let refused = ends.caller.clone().call(PeerRequest::new(Body::empty())).await.unwrap();
    assert_eq!(Status::from_header_map(refused.headers()).unwrap().code(), Code::Unavailable);
    served.1.send(Ok("last".into())).await.unwrap();
    drop(served);
    timeout(IDLE, ends.server).await.expect("no call is open").unwrap();
    assert_eq!(read(&mut client.0).await, Ok("last".into()));
    assert!(client.0.frame().await.is_none());
}
