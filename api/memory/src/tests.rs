//! The pool's promises: a bound, fairness, progress, and no leak.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{FutureExt, poll, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::time::{sleep, timeout};

use crate::{Account, BodyError, Connection, Delivery, NoRoom, Pool, Reservation, Stage};

const MIB: usize = 1 << 20;

/// Its lanes have as many MiB as percents.
fn pool() -> Arc<Pool> {
    let pool = Arc::<Pool>::default();
    pool.resize(100 * MIB, false);
    pool
}

fn fill(account: &Account, stage: Stage) -> Vec<Reservation> {
    std::iter::from_fn(|| account.try_reserve(stage, MIB)).collect()
}

fn body(chunks: usize) -> impl http_body::Body<Data = Bytes, Error = Infallible> + Unpin + Send {
    let chunk = Bytes::from(vec![0; MIB]);
    StreamBody::new(stream::iter((0..chunks).map(move |_| Ok(Frame::data(chunk.clone())))))
}

#[test]
fn a_tenant_leaves_room_for_others_and_for_small_requests() {
    let pool = pool();
    let accounts = [pool.account(), pool.account(), pool.account(), pool.account(), pool.account()];
    let held = accounts.each_ref().map(|account| fill(account, Stage::Response));
    assert_eq!(held.each_ref().map(Vec::len), [15, 3, 1, 1, 0]);
    assert!(accounts.iter().all(|account| account.try_reserve(Stage::Response, 1000).is_some()));
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_room_and_then_is_refused() {
    let account = pool().account();
    let mut held = fill(&account, Stage::Work);
    let reserve = || account.reserve(Stage::Work, MIB, Instant::now() + Duration::from_secs(600));
    assert_eq!(reserve().await.err(), Some(NoRoom::Busy));

    let mut waiting = pin!(reserve());
    assert!(poll!(&mut waiting).is_pending());
    held.pop();
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn a_busy_tenant_does_not_starve_a_large_request() {
    let pool = pool();
    let (busy, other) = (pool.account(), pool.account());
    let mut held = fill(&busy, Stage::Work);
    let mut large = pin!(other.wait_for(Stage::Work, 12 * MIB));
    while poll!(&mut large).is_pending() {
        assert!(busy.wait_for(Stage::Work, MIB).now_or_never().is_none());
        held.pop();
    }
    assert_eq!(held.len(), 13);
}

#[tokio::test]
async fn a_body_without_room_is_discarded_to_its_end() {
    let account = pool().account();
    let held = fill(&account, Stage::Body);
    assert_eq!(held.len(), 75, "bodies use the idle stages");
    let mut sent = body(3);
    let refused = account.empty(Stage::Body).read_body(&mut sent, 3 * MIB).await;
    assert_eq!(refused, Err(BodyError::NoRoom(NoRoom::Busy)));
    assert!(sent.frame().await.is_none());

    drop(held);
    let larger_than_its_lane = account.empty(Stage::Body).read_body(body(60), 60 * MIB).await;
    assert_eq!(larger_than_its_lane.map(|read| read.len()), Ok(60 * MIB));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_is_disconnected_only_when_others_wait() {
    let account = pool().account();
    let open = || {
        let connection = Connection::default();
        let mut delivery = Delivery::paced(body(100), account.empty(Stage::Work));
        delivery.set_connection(&connection);
        (delivery, connection)
    };
    let (mut stalled, stalled_connection) = open();
    let (mut slow, slow_connection) = open();
    let _unread = stalled.frame().await;
    tokio::spawn(async move {
        while let Some(_piece) = slow.frame().await {
            sleep(Duration::from_secs(9)).await;
        }
    });
    assert!(timeout(Duration::from_secs(100), stalled_connection.stalled()).await.is_err());

    let _held = fill(&account, Stage::Work);
    assert!(timeout(Duration::from_secs(100), account.wait_for(Stage::Work, MIB)).await.is_err());
    assert!(stalled_connection.stalled().now_or_never().is_some());
    assert!(slow_connection.stalled().now_or_never().is_none());

    while account.pool().disconnect_slowest() {}
    assert!(slow_connection.stalled().now_or_never().is_some());
}

#[test]
fn an_oversized_reservation_blocks_only_other_oversized_ones() {
    let pool = pool();
    let _held = pool.account().try_reserve(Stage::Work, 90 * MIB).unwrap();
    assert!(pool.account().try_reserve(Stage::Work, 12 * MIB).is_some());
    assert!(pool.account().try_reserve(Stage::Work, 13 * MIB).is_none());
}

#[tokio::test]
async fn an_event_does_not_wait_behind_lists() {
    let account = pool().account();
    let (events, mut queue) = tokio::sync::mpsc::unbounded_channel::<Result<_, Infallible>>();
    let body = StreamBody::new(stream::poll_fn(move |context| queue.poll_recv(context)));
    let mut watch = Delivery::paced(body, account.empty(Stage::Work));
    assert!(watch.frame().now_or_never().is_none());

    let _lists = fill(&account, Stage::Response);
    for _ in 0..100 {
        events.send(Ok(Frame::data(Bytes::from(vec![0; 1000])))).unwrap();
        assert!(watch.frame().now_or_never().is_some());
    }
}

#[test]
fn nested_operations_are_counted() {
    let with_two_within = [0x12, 6, 0x22, 4, 0x0a, 0, 0x1a, 0];
    assert_eq!(crate::count_operations(&with_two_within.repeat(5)), 15);
    assert_eq!(crate::count_operations(&[0x12, 0, 0x12, 9]), 1);
}

/// Requests of all sizes pass all stages, and some are cancelled on their way.
#[tokio::test(start_paused = true)]
async fn random_requests_all_end_within_the_capacity() {
    for seed in 1..=10_u64 {
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let pool = pool();
        let mut requests = tokio::task::JoinSet::new();
        for _ in 0..200 {
            let account = pool.account_of(&below(5).to_string(), 8 * MIB);
            let [selection, work] = [(); 2].map(|()| (10 * MIB) >> below(12));
            let chunks = below(4);
            let pause = Duration::from_millis(below(20) as u64);
            let is_cancelled = below(4) == 0;
            let limit = Duration::from_millis(if is_cancelled { below(500) as u64 } else { 3_600_000 });
            let request = async move {
                let _selection = account.wait_for(Stage::Selection, selection).await;
                let mut response = Delivery::paced(body(chunks), account.wait_for(Stage::Work, work).await);
                let mut received = 0;
                while let Some(Ok(piece)) = response.frame().await {
                    assert!(account.pool().lanes.iter().all(|lane| lane.used() <= lane.capacity()), "seed {seed}");
                    sleep(pause).await;
                    received += piece.into_data().unwrap().len();
                }
                assert_eq!(received, chunks * MIB);
            };
            requests
                .spawn(async move { assert!(timeout(limit, request).await.is_ok() || is_cancelled, "seed {seed}") });
        }
        requests.join_all().await;
        assert_eq!(pool.used_bytes(), 0, "seed {seed}");
    }
}
