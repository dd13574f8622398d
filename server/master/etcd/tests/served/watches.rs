//! Tests of watches.

use std::time::{Duration, Instant};

use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;
use raft_state::ClusterSetting;
use raft_state::store::Store;
use tests_solo::Solo;

use crate::client::{Stream, TestServer};

fn key(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

async fn put(server: &TestServer, name: &str, value: &str) {
    let request = pb::PutRequest { key: key(name), value: key(value), ..Default::default() };
    let _: pb::PutResponse = server.call("/etcdserverpb.KV/Put", request).await.unwrap();
}

async fn delete(server: &TestServer, name: &str) {
    let request = pb::DeleteRangeRequest { key: key(name), ..Default::default() };
    let _: pb::DeleteRangeResponse =
        server.call("/etcdserverpb.KV/DeleteRange", request).await.unwrap();
}

async fn open(server: &TestServer) -> Stream {
    server.stream("/etcdserverpb.Watch/Watch").await
}

fn create(stream: &Stream, request: pb::WatchCreateRequest) {
    stream.send(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) });
}

fn of(name: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key(name), range_end: key(end), ..Default::default() }
}

fn from(start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { start_revision, ..of("\0", "\0") }
}

/// A response in a line.
fn line(response: &pb::WatchResponse) -> String {
    let mut line = format!("#{}", response.watch_id);
    for (is, word) in
        [(response.created, "created"), (response.canceled, "canceled"), (response.fragment, "…")]
    {
        if is {
            line += &format!(" {word}");
        }
    }
    if response.compact_revision != 0 {
        line += &format!(" compacted:{}", response.compact_revision);
    }
    line += &response.cancel_reason;
    for event in &response.events {
        let kv = event.kv.as_ref().unwrap();
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        line += match event.r#type {
            0 => format!(" {}={}@{}", text(&kv.key), text(&kv.value), kv.mod_revision),
            _ => format!(" -{}@{}", text(&kv.key), kv.mod_revision),
        }
        .as_str();
        if let Some(previous) = &event.prev_kv {
            line += &format!("({})", text(&previous.value));
        }
    }
    line
}

async fn next(stream: &mut Stream) -> String {
    line(&stream.next().await.expect("a response"))
}

/// Takes responses until so many events of a watch have come.
async fn events(stream: &mut Stream, count: usize) -> String {
    let mut all = Vec::new();
    while all.len() < count {
        let response: pb::WatchResponse = stream.next().await.expect("a response");
        for event in response.events {
            all.push(
                line(&pb::WatchResponse { events: vec![event], ..Default::default() })[3..]
                    .to_owned(),
            );
        }
    }
    all.join(" ")
}

#[tokio::test]
async fn watch_reports_later_events() {
    let server = TestServer::new();
    put(&server, "a", "0").await;
    let mut stream = open(&server).await;
    create(&stream, of("a", ""));
    assert_eq!(next(&mut stream).await, "#0 created");
    put(&server, "b", "1").await;
    put(&server, "a", "1").await;
    delete(&server, "a").await;
    assert_eq!(events(&mut stream, 2).await, "a=1@4 -a@5");
}

#[tokio::test]
async fn large_revision_comes_whole_or_cancels_the_watch() {
    // With their values the events of all keys take 11 MB or 50 MB, and this master allows 32 MiB.
    for (value_bytes, prev_kv, fits) in
        [(1000, true, true), (5000, true, false), (5000, false, true)]
    {
        let store = Solo::new();
        let deadline = Instant::now() + Duration::from_secs(600);
        store
            .propose(vec![ClusterSetting::VoterMemory.command(256 << 20)], deadline)
            .await
            .unwrap();
        let server = TestServer::over(store, None);
        for number in 0..4500 {
            put(&server, &format!("k{number:04}"), &"v".repeat(value_bytes)).await;
        }
        let ranges =
            [("k", "l", 4500), ("k0000", "", 1), ("k4499", "", 1), ("k1900", "k2100", 200)];
        let watch = async |start_revision| {
            let mut streams = Vec::new();
            for (first, end, count) in ranges {
                let mut stream = open(&server).await;
                create(
                    &stream,
                    pb::WatchCreateRequest { start_revision, prev_kv, ..of(first, end) },
                );
                assert_eq!(next(&mut stream).await, "#0 created");
                streams.push((stream, first, count));
            }
            streams
        };
        let synced = watch(0).await;
        let request =
            pb::DeleteRangeRequest { key: key("k"), range_end: key("l"), ..Default::default() };
        let _: pb::DeleteRangeResponse =
            server.call("/etcdserverpb.KV/DeleteRange", request).await.unwrap();

        for (mut stream, first, count) in synced.into_iter().chain(watch(4502).await) {
            let response: pb::WatchResponse = stream.next().await.expect("a response");
            if fits || first != "k" {
                assert_eq!(response.events.len(), count, "{first} {value_bytes}");
            } else {
                assert_eq!(line(&response), "#0 canceled compacted:4503");
            }
        }
    }
}

#[tokio::test]
async fn watch_from_the_past_reports_history_then_events() {
    let server = TestServer::new();
    for value in ["1", "2", "3"] {
        put(&server, "a", value).await;
    }
    let mut stream = open(&server).await;
    create(&stream, pb::WatchCreateRequest { prev_kv: true, ..from(3) });
    assert_eq!(next(&mut stream).await, "#0 created");
    assert_eq!(events(&mut stream, 2).await, "a=2@3(1) a=3@4(2)");
    put(&server, "b", "4").await;
    delete(&server, "a").await;
    assert_eq!(events(&mut stream, 2).await, "b=4@5 -a@6(3)");
}

#[tokio::test]
async fn resuming_watches_read_the_history_once() {
    const CHANGES: usize = 2000;
    const WATCHES: usize = 20;
    let store = Solo::new();
    let server = TestServer::over(store.clone(), None);
    for number in 0..CHANGES {
        put(&server, &format!("k{}", number % (CHANGES / 2)), "v").await;
    }
    // The second call drops the events that the first has seen.
    store.drop_old();
    store.drop_old();

    // Each of these keys is also a prefix of others.
    let mut stream = open(&server).await;
    for number in 0..WATCHES {
        let watch = of(&format!("k{number}"), "");
        create(&stream, pb::WatchCreateRequest { start_revision: 2, ..watch });
    }
    let found = events(&mut stream, 2 * WATCHES).await;

    assert!(found.contains("k7=v@9") && found.contains("k7=v@1009"), "{found}");
    assert_eq!(store.versions_read(), CHANGES + 2 * WATCHES);
}

#[tokio::test]
async fn watch_from_the_first_revision_of_an_empty_store_waits() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(&stream, from(1));
    assert_eq!(next(&mut stream).await, "#0 created");
    // Is answered once the watch has caught up.
    stream.send(pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(Default::default())),
    });
    assert_eq!(next(&mut stream).await, "#-1");
    put(&server, "a", "1").await;
    assert_eq!(next(&mut stream).await, "#0 a=1@2");
}

#[tokio::test]
async fn watches_of_a_stream_have_their_own_filters() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(
        &stream,
        pb::WatchCreateRequest { filters: vec![FilterType::Noput.into()], ..of("a", "b") },
    );
    create(
        &stream,
        pb::WatchCreateRequest {
            filters: vec![FilterType::Nodelete.into()],
            watch_id: 5,
            ..of("a", "c")
        },
    );
    create(&stream, of("a", "\0"));
    create(&stream, pb::WatchCreateRequest { watch_id: 5, ..of("a", "") });
    create(&stream, of("b", "a"));
    create(&stream, from(-1));
    assert_eq!(next(&mut stream).await, "#0 created");
    assert_eq!(next(&mut stream).await, "#5 created");
    assert_eq!(next(&mut stream).await, "#1 created");
    assert_eq!(
        next(&mut stream).await,
        "#-1 created canceledmvcc: duplicate watch ID provided on the WatchStream"
    );
    assert_eq!(next(&mut stream).await, "#-1 created canceledmvcc: watcher range is empty");
    assert_eq!(
        next(&mut stream).await,
        "#-1 created canceledetcdserver: mvcc: required revision has been compacted"
    );
    put(&server, "ab", "1").await;
    delete(&server, "ab").await;
    put(&server, "x", "1").await;
    let mut seen = Vec::new();
    while seen.len() < 5 {
        let response: pb::WatchResponse = stream.next().await.unwrap();
        for event in &response.events {
            let one = pb::WatchResponse { events: vec![event.clone()], ..response.clone() };
            seen.push(line(&one));
        }
    }
    seen.sort();
    assert_eq!(seen, ["#0 -ab@3", "#1 -ab@3", "#1 ab=1@2", "#1 x=1@4", "#5 ab=1@2"]);
}

#[tokio::test]
async fn canceled_watch_reports_nothing() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(&stream, from(0));
    assert_eq!(next(&mut stream).await, "#0 created");
    let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 0 });
    stream.send(pb::WatchRequest { request_union: Some(cancel) });
    assert_eq!(next(&mut stream).await, "#0 canceled");
    put(&server, "a", "1").await;
    create(&stream, of("a", ""));
    assert_eq!(next(&mut stream).await, "#1 created");
    put(&server, "a", "2").await;
    assert_eq!(next(&mut stream).await, "#1 a=2@3");
}

#[tokio::test]
async fn watch_of_compacted_history_returns_the_first_revision() {
    let server = TestServer::new();
    for value in ["1", "2", "3"] {
        put(&server, "a", value).await;
    }
    let request = pb::CompactionRequest { revision: 3, physical: false };
    let _: pb::CompactionResponse = server.call("/etcdserverpb.KV/Compact", request).await.unwrap();
    let mut stream = open(&server).await;
    create(&stream, from(2));
    assert_eq!(next(&mut stream).await, "#0 created");
    assert_eq!(next(&mut stream).await, "#0 canceled compacted:3");
    // Clients continue at the revision in the response.
    create(&stream, from(3));
    assert_eq!(next(&mut stream).await, "#1 created");
    assert_eq!(events(&mut stream, 2).await, "a=2@3 a=3@4");
    create(&stream, from(4));
    assert_eq!(next(&mut stream).await, "#2 created");
    assert_eq!(next(&mut stream).await, "#2 a=3@4");
}

#[tokio::test]
async fn progress_follows_the_events_that_it_covers() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(&stream, of("a", ""));
    create(&stream, of("b", ""));
    for _ in 0..50 {
        put(&server, "a", "x").await;
    }
    stream.send(pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
    });
    let mut highest = 0;
    loop {
        let response: pb::WatchResponse = stream.next().await.unwrap();
        let revision = response.header.unwrap().revision;
        if response.watch_id == -1 {
            assert!(revision >= highest, "progress {revision} after events of {highest}");
            break;
        }
        highest = response
            .events
            .iter()
            .map(|event| event.kv.as_ref().unwrap().mod_revision)
            .max()
            .unwrap_or(highest);
    }
}

#[tokio::test]
async fn first_watch_after_idle_misses_nothing() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    for round in 0..3 {
        for value in ["1", "2", "3"] {
            put(&server, "a", value).await;
        }
        let revision = 1 + (round + 1) * 3 + round;
        let (_, metrics) = server.page("/metrics").await;
        assert!(metrics.contains("trireme_etcd_watch_lag_revisions 0\n"), "{metrics}");
        let question = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        stream.send(pb::WatchRequest { request_union: Some(question) });
        let progress: pb::WatchResponse = stream.next().await.unwrap();
        assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, revision));
        // One watch of the past, one of what comes.
        create(&stream, from(revision - 1));
        let id = round * 2;
        assert_eq!(next(&mut stream).await, format!("#{id} created"));
        assert_eq!(events(&mut stream, 2).await, format!("a=2@{} a=3@{revision}", revision - 1));
        create(&stream, of("b", ""));
        assert_eq!(next(&mut stream).await, format!("#{} created", id + 1));
        put(&server, "b", "4").await;
        assert_eq!(events(&mut stream, 2).await, format!("b=4@{0} b=4@{0}", revision + 1));
        for watch_id in [id, id + 1] {
            let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id });
            stream.send(pb::WatchRequest { request_union: Some(cancel) });
            assert_eq!(next(&mut stream).await, format!("#{watch_id} canceled"));
        }
    }
}

#[tokio::test]
async fn large_responses_are_fragmented_on_request() {
    let server = TestServer::new();
    let large = "x".repeat(1_000_000);
    for name in ["a", "b", "c"] {
        put(&server, name, &large).await;
    }
    let mut stream = open(&server).await;
    create(&stream, pb::WatchCreateRequest { fragment: true, ..from(2) });
    assert_eq!(next(&mut stream).await, "#0 created");
    let mut fragments = Vec::new();
    let mut keys = 0;
    while keys < 3 {
        let response: pb::WatchResponse = stream.next().await.unwrap();
        keys += response.events.len();
        fragments.push(response.fragment);
    }
    assert_eq!(fragments, [true, false]);
}

#[tokio::test]
async fn slow_reader_misses_nothing_and_delays_nobody() {
    let server = TestServer::new();
    let (mut slow, mut quick) = (open(&server).await, open(&server).await);
    create(&slow, from(0));
    create(&quick, from(0));
    assert_eq!(next(&mut slow).await, "#0 created");
    assert_eq!(next(&mut quick).await, "#0 created");
    // Far more than may wait in one stream.
    let large = "x".repeat(100_000);
    for _ in 0..100 {
        put(&server, "a", &large).await;
        let response: pb::WatchResponse = quick.next().await.unwrap();
        assert_eq!(response.events.len(), 1);
    }
    let (_, metrics) = server.page("/metrics").await;
    let lag =
        metrics.lines().find_map(|line| line.strip_prefix("trireme_etcd_watch_lag_revisions "));
    assert!(lag.is_some_and(|lag| lag.parse::<u64>().unwrap() > 0), "{metrics}");
    let mut revisions = Vec::new();
    while revisions.len() < 100 {
        let response: pb::WatchResponse = slow.next().await.unwrap();
        revisions
            .extend(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
    }
    assert_eq!(revisions, (2..102).collect::<Vec<i64>>());
    put(&server, "b", "last").await;
    assert_eq!(events(&mut slow, 1).await, "b=last@102");
}

#[tokio::test]
async fn streams_end_when_the_api_stops() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(&stream, from(0));
    assert_eq!(next(&mut stream).await, "#0 created");
    server.api.stop();
    let end = stream.next::<pb::WatchResponse>().await.unwrap_err().unwrap_err();
    assert_eq!((end.code, end.message.as_str()), (14, "etcdserver: server stopped"));
}

#[tokio::test]
async fn large_revisions_do_not_share_a_message() {
    let server = TestServer::new();
    for _ in 2..8 {
        put(&server, "big", &"x".repeat(1 << 20)).await;
    }
    let mut stream = open(&server).await;
    create(&stream, pb::WatchCreateRequest { prev_kv: true, ..from(2) });
    assert!(stream.next::<pb::WatchResponse>().await.unwrap().created);
    for revision in 2..8 {
        let response: pb::WatchResponse = stream.next().await.unwrap();
        assert_eq!((response.events.len(), response.header.unwrap().revision), (1, revision));
    }
}

#[tokio::test]
async fn progress_is_never_below_the_start() {
    let server = TestServer::new();
    let mut stream = open(&server).await;
    create(&stream, pb::WatchCreateRequest { start_revision: 4, ..of("quiet", "") });
    stream.send(pb::WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
    });
    assert!(stream.next::<pb::WatchResponse>().await.unwrap().created);
    for _ in 2..=4 {
        put(&server, "other", "").await;
    }
    assert_eq!(stream.next::<pb::WatchResponse>().await.unwrap().header.unwrap().revision, 4);
}
