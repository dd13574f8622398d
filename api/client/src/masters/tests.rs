//! Calls against scripted masters, on real connections.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Response;
use tonic::codegen::BoxStream;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::*;
use crate::channel::Delivery;

/// Longer than any test.
const ENDLESS: Duration = Duration::from_secs(600);

/// A master that gives signs of life, or is silent.
struct Master(Arc<AtomicBool>);

impl Master {
    /// Tiny messages, each in a frame of its own. The master is silent after the last one.
    fn burst(&self, count: usize) -> BoxStream<HealthCheckResponse> {
        let is_silent = self.0.clone();
        Box::pin(tokio_stream::iter(1..=count).then(move |number| {
            is_silent.store(number == count, Ordering::Relaxed);
            async {
                tokio::task::yield_now().await;
                Ok(HealthCheckResponse { status: 1 })
            }
        }))
    }

    /// Returns its address, and whether it is silent.
    async fn start() -> (String, Arc<AtomicBool>) {
        let is_silent = Arc::new(AtomicBool::new(false));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let health = HealthServer::new(Self(is_silent.clone()));
        let server = tonic::transport::Server::builder();
        tokio::spawn(server.serve_with_incoming(health, TcpListenerStream::new(listener)));
        (address, is_silent)
    }
}

#[tonic::async_trait]
impl Health for Master {
    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn check(
        &self,
        _: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        Err(Status::unimplemented("this master has the sign of life"))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        if let Ok(count) = request.get_ref().service.parse() {
            return Ok(Response::new(self.burst(count)));
        }
        let is_silent = self.0.load(Ordering::Relaxed);
        let sign = (!is_silent).then_some(Ok(HealthCheckResponse { status: 1 }));
        Ok(Response::new(Box::pin(tokio_stream::iter(sign).chain(tokio_stream::pending()))))
    }
}

fn client_of(masters: &[String], deadline: Duration) -> Client {
    Client::new(&Options { masters: masters.to_vec(), tls: None, deadline }).unwrap()
}

fn unreachable_client(deadline: Duration) -> Client {
    client_of(&["127.0.0.1:1".to_owned()], deadline)
}

/// A client of two masters, of which the one in use is silent.
async fn client_at_a_silent_master() -> Client {
    let (addresses, switches): (Vec<_>, Vec<_>) =
        [Master::start().await, Master::start().await].into_iter().unzip();
    let client = client_of(&addresses, ENDLESS);
    switches[client.masters.failover.current().number].store(true, Ordering::Relaxed);
    client
}

/// An attempt that was sent, and waits for the test's answer.
struct Sent {
    id: Option<AsciiMetadataValue>,
    is_marked: bool,
    answer: oneshot::Sender<Result<Response<()>, Status>>,
}

impl Sent {
    fn succeed(self) {
        self.answer.send(Ok(Response::new(()))).unwrap();
    }

    fn fail(self, status: Status) {
        self.answer.send(Err(status)).unwrap();
    }
}

/// Makes a call whose attempts `script` answers.
async fn scripted(
    client: &Client,
    retry: RetryPolicy,
    script: impl AsyncFnOnce(&mut mpsc::UnboundedReceiver<Sent>),
) -> Result<(), Error> {
    let (sender, mut attempts) = mpsc::unbounded_channel();
    let send = |_, request: Request<()>| {
        assert!(request.extensions().get::<Delivery>().unwrap().begin());
        let (answer, answered) = oneshot::channel();
        let id = request.metadata().get("idempotency-key").cloned();
        let is_marked = request.metadata().contains_key("trireme-repetition");
        assert!(sender.send(Sent { id, is_marked, answer }).is_ok());
        async { answered.await.unwrap() }
    };
    let both = async { tokio::join!(client.masters.call(retry, (), send), script(&mut attempts)) };
    tokio::time::timeout(Duration::from_secs(60), both).await.expect("the call ends").0
}

fn refusal(code: Code, reason: Option<&'static str>) -> Status {
    let mut status = Status::new(code, "");
    status.metadata_mut().insert("trireme-applied", AsciiMetadataValue::from_static("no"));
    if let Some(reason) = reason {
        status.metadata_mut().insert("trireme-reason", AsciiMetadataValue::from_static(reason));
    }
    status
}

/// How tonic reports a connection that h2 has closed.
fn broken(code: Code) -> Status {
    let mut status = Status::new(code, "h2 protocol error");
    status.set_source(Arc::new(std::io::Error::other("too_many_data_frames")));
    status
}

#[tokio::test]
async fn a_repetition_has_the_same_id_and_the_winner_is_kept() {
    for is_first_faster in [false, true] {
        let client = client_at_a_silent_master().await;
        let silent = client.masters.failover.current();
        let outcome = scripted(&client, RetryPolicy::ObjectWrite, async |attempts| {
            let first = attempts.recv().await.unwrap();
            let second = attempts.recv().await.unwrap();
            assert!(first.id.is_some() && first.id == second.id);
            assert_eq!([first.is_marked, second.is_marked], [false, true]);
            let (winner, mut loser) =
                if is_first_faster { (first, second) } else { (second, first) };
            winner.succeed();
            loser.answer.closed().await;
        });
        outcome.await.unwrap();
        assert_eq!(client.masters.failover.is_current(&silent), is_first_faster);
    }
}

#[tokio::test]
async fn only_a_recorded_refusal_of_a_repetition_wins() {
    for (code, wins) in [
        (Code::AlreadyExists, true),
        (Code::PermissionDenied, false),
        (Code::ResourceExhausted, false),
        (Code::Unimplemented, false),
    ] {
        let client = client_at_a_silent_master().await;
        let outcome = scripted(&client, RetryPolicy::WithId, async |attempts| {
            let first = attempts.recv().await.unwrap();
            attempts.recv().await.unwrap().fail(refusal(code, None));
            // The call sees the refusal first.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            let _ = first.answer.send(Ok(Response::new(())));
        });
        assert_eq!(outcome.await.err().and_then(|error| error.code()), wins.then_some(code));
    }
}

#[tokio::test]
async fn a_call_with_other_effects_is_not_repeated() {
    let client = client_at_a_silent_master().await;
    let mut moves = client.masters.failover.moves();
    let outcome = scripted(&client, RetryPolicy::IfNotApplied, async |attempts| {
        let first = attempts.recv().await.unwrap();
        moves.changed().await.unwrap();
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        assert!(attempts.is_empty());
        first.succeed();
    });
    outcome.await.unwrap();
}

#[tokio::test]
async fn a_stream_ends_when_its_silent_master_is_left() {
    let client = client_at_a_silent_master().await;
    let failover = &client.masters.failover;
    let silent = failover.current();
    let message = std::future::pending::<Result<Infallible, Status>>();
    let ended = tokio::time::timeout(ENDLESS, failover.unless_silent(&silent, message)).await;
    assert!(crate::error::is_transient(&ended.unwrap().unwrap_err()));
    assert!(!failover.is_current(&silent));
}

#[tokio::test]
async fn a_burst_of_unread_messages_closes_no_connection() {
    const COUNT: usize = 30_000;
    let (address, has_sent_all) = Master::start().await;
    let channel = client_of(&[address], ENDLESS).masters.failover.current().channel();
    let request = HealthCheckRequest { service: COUNT.to_string() };
    let mut messages = HealthClient::new(channel).watch(request).await.unwrap().into_inner();
    let begun = Instant::now();
    while !has_sent_all.load(Ordering::Relaxed) {
        assert!(begun.elapsed() < Duration::from_secs(120), "the connection was closed");
        tokio::task::yield_now().await;
    }
    for _ in 0..COUNT {
        messages.message().await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn failures_are_retried_with_one_id_or_reported() {
    use RetryPolicy::{IfNotApplied, Read, WithId};
    let open = |code| Status::new(code, "");
    let full = || refusal(Code::ResourceExhausted, None);
    for (retry, failures, expected) in [
        (WithId, vec![open(Code::Unavailable), open(Code::DeadlineExceeded)], "ok"),
        (WithId, vec![open(Code::Unimplemented)], "refused"),
        (WithId, vec![open(Code::Unavailable), open(Code::Unimplemented)], "unknown"),
        (WithId, vec![open(Code::Unavailable), open(Code::FailedPrecondition)], "unknown"),
        (WithId, vec![full()], "refused"),
        (WithId, vec![open(Code::Unavailable), full()], "unknown"),
        (WithId, vec![refusal(Code::ResourceExhausted, Some("TooManyRequests"))], "ok"),
        (WithId, vec![broken(Code::ResourceExhausted), broken(Code::PermissionDenied)], "ok"),
        (WithId, vec![open(Code::Internal)], "unknown"),
        (IfNotApplied, vec![refusal(Code::Unavailable, None)], "ok"),
        (IfNotApplied, vec![open(Code::Unavailable)], "unknown"),
        (IfNotApplied, vec![open(Code::DeadlineExceeded)], "unknown"),
        (IfNotApplied, vec![open(Code::Unknown)], "unknown"),
        (IfNotApplied, vec![broken(Code::ResourceExhausted)], "unknown"),
        (IfNotApplied, vec![open(Code::FailedPrecondition)], "refused"),
        (Read, vec![open(Code::Unavailable), broken(Code::ResourceExhausted)], "ok"),
        (Read, vec![open(Code::DeadlineExceeded)], "refused"),
    ] {
        let client = unreachable_client(ENDLESS);
        let outcome = scripted(&client, retry, async |attempts| {
            let mut ids = Vec::new();
            let success = (expected == "ok").then(|| Ok(Response::new(())));
            for answer in failures.iter().cloned().map(Err).chain(success) {
                let attempt = attempts.recv().await.unwrap();
                ids.push(attempt.id);
                attempt.answer.send(answer).unwrap();
            }
            assert!(ids.iter().all(|id| *id == ids[0] && id.is_some() == (retry == WithId)));
        });
        let found = match outcome.await {
            Ok(()) => "ok",
            Err(Error::Refused(_)) => "refused",
            Err(Error::OutcomeUnknown(_)) => "unknown",
            Err(other) => panic!("{other}"),
        };
        assert_eq!(found, expected, "{retry:?} {failures:?}");
    }
}

#[tokio::test]
async fn the_program_learns_that_it_has_no_master() {
    let client = unreachable_client(ENDLESS);
    assert!(client.has_master());
    tokio::time::timeout(ENDLESS, client.wait_for_outage()).await.unwrap();
    assert!(!client.has_master());
}

#[test]
fn every_master_has_its_turn_before_anybody_waits() {
    let mut backoff = Backoff::new(3);
    let waits: Vec<bool> = (0..9).map(|_| backoff.next() > Duration::ZERO).collect();
    assert_eq!(waits, [false, false, true, false, false, true, false, false, true]);
    let mut backoff = Backoff::new(1);
    assert!((0..50).all(|_| backoff.next() <= PAUSE_MAX));
}

#[tokio::test]
async fn a_setup_that_makes_no_sense_is_refused_at_once() {
    let options = |masters: &[&str]| Options {
        masters: masters.iter().map(|m| (*m).to_owned()).collect(),
        tls: None,
        deadline: Duration::from_secs(1),
    };
    assert!(matches!(Client::new(&options(&[])), Err(Error::Setup(_))));
    assert!(matches!(Client::new(&options(&["not an address"])), Err(Error::Setup(_))));
    assert!(Client::new(&options(&["127.0.0.1:1"])).is_ok());
}

#[tokio::test]
async fn short_calls_together_leave_a_silent_master() {
    let client = client_at_a_silent_master().await.with_timeout(Duration::from_millis(10));
    let silent = client.masters.failover.current();
    let unanswered = |_, _| std::future::pending::<Result<Response<()>, Status>>();
    let leave = async {
        while client.masters.failover.is_current(&silent) {
            client.masters.call(RetryPolicy::Read, (), unanswered).await.unwrap_err();
        }
    };
    tokio::time::timeout(Duration::from_secs(60), leave).await.unwrap();
}

#[tokio::test]
async fn a_write_without_a_connection_was_never_sent() {
    // A proxy that accepts the connection, and never opens the tunnel.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let options =
        Options { masters: vec![address.clone()], tls: None, deadline: Duration::from_millis(50) };
    let client = Config { proxy_url: Some(format!("http://{address}")), ..options.into() }
        .connect()
        .unwrap();
    assert!(matches!(client.put("a", "").await, Err(Error::Unreachable(_))));
    assert!(matches!(
        client.with_timeout(Duration::ZERO).put("a", "").await,
        Err(Error::TimedOut(_))
    ));
    assert!(matches!(
        client.with_request_id("mine").unwrap().put("a", "").await,
        Err(Error::OutcomeUnknown(_))
    ));
    assert!(matches!(client.with_request_id("é"), Err(Error::Setup(_))));
}

#[tokio::test]
async fn only_the_callers_own_timeout_is_timed_out() {
    let deadline = Duration::from_millis(10);
    let client = unreachable_client(deadline);
    let unanswered = |_, request: Request<()>| {
        assert!(request.extensions().get::<Delivery>().unwrap().begin());
        std::future::pending::<Result<Response<()>, Status>>()
    };
    let read = async |client: &Client| client.masters.call(RetryPolicy::Read, (), unanswered).await;
    assert!(matches!(read(&client).await, Err(Error::Unreachable(_))));
    assert!(matches!(read(&client.with_timeout(deadline)).await, Err(Error::TimedOut(_))));

    let endless = client.with_timeout(Duration::MAX);
    let answered = |_, _| async { Ok(Response::new(())) };
    endless.masters.call(RetryPolicy::Renewal, (), answered).await.unwrap();
}

#[tokio::test]
async fn a_master_that_failed_is_left_once_unless_it_throttles() {
    let failover = unreachable_client(ENDLESS).masters.failover.clone();
    let failed = failover.current();
    failover.fail_over(&failed, &refusal(Code::ResourceExhausted, Some("TooManyRequests")));
    assert!(failover.is_current(&failed));
    failover.fail_over(&failed, &Status::unavailable(""));
    failover.fail_over(&failed, &Status::unavailable(""));
    assert_eq!(failover.current().number, failed.number + 1);
}
