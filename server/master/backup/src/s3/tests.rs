//! Tests of the bucket against a store that fails.

use rand::RngCore;

use super::mock::{Call, Fault, Mock};
use super::*;

/// Of a small part; three and a bit make an object of several.
const PART: usize = 64 << 10;

fn bucket(mock: &Mock, part_bytes: usize) -> Bucket {
    let endpoint: Url = format!("http://{}", mock.address).parse().unwrap();
    let bucket =
        rusty_s3::Bucket::new(endpoint, UrlStyle::Path, "b".to_owned(), "r".to_owned()).unwrap();
    let policy = RetryPolicy {
        pause: Duration::from_millis(5),
        pause_max: Duration::from_millis(20),
        limit: Duration::from_secs(20),
    };
    // Longer than a busy machine keeps a thread waiting, which would count as one more request.
    let limit = Duration::from_secs(3);
    let settings = Settings {
        part_bytes,
        limits: StallLimits { piece: limit, answer: limit },
        complete_limit: limit,
        transfer: policy,
        listing: policy,
        quick: policy,
    };
    let credentials = CredentialSource::Fixed(Credentials::new("key", "secret"));
    Bucket {
        bucket,
        prefix: "at/".to_owned(),
        credentials,
        web: HttpClient::new(None).unwrap(),
        settings,
        has_answered: Arc::default(),
    }
}

/// So many bytes, on their way in chunks.
fn chunks(length: usize) -> (Bytes, UploadChunks) {
    let mut bytes = vec![0; length];
    rand::rng().fill_bytes(&mut bytes);
    let bytes = Bytes::from(bytes);
    let (send, receive) = mpsc::channel(CHUNKS_AHEAD);
    let whole = bytes.clone();
    tokio::spawn(async move {
        // No part ends where a chunk does.
        for chunk in whole.chunks(PART / 4 + 1) {
            if send.send(Bytes::copy_from_slice(chunk)).await.is_err() {
                return;
            }
        }
    });
    (bytes, receive)
}

async fn read(bucket: &Bucket, name: &str) -> Result<Bytes> {
    let mut pieces = bucket.get(name).await?;
    let mut read = BytesMut::new();
    while let Some(piece) = pieces.recv().await {
        read.extend_from_slice(&piece?);
    }
    Ok(read.freeze())
}

#[tokio::test]
async fn a_backup_outlives_every_fault_that_passes() {
    let mock = Mock::start().await;
    let bucket = bucket(&mock, PART);
    let (small, large) = (PART / 2, 3 * PART + 100);
    // The fault, the size of what is written, and how often the store is asked for what fails.
    let check = async |call: Call, fault: Fault, length: usize, asked: usize| {
        mock.reset_counts();
        mock.fail(call, fault);
        let (written, chunks) = chunks(length);
        bucket
            .put("x", chunks)
            .await
            .unwrap_or_else(|error| panic!("{call:?}, {fault:?}: {error:#}"));
        let read = read(&bucket, "x")
            .await
            .unwrap_or_else(|error| panic!("{call:?}, {fault:?}: {error:#}"));
        assert!(read == written, "{call:?}, {fault:?}: {} bytes of {length} differ", read.len());
        assert_eq!(
            (mock.request_count(call), mock.open_uploads()),
            (asked, 0),
            "{call:?}, {fault:?}"
        );
    };
    for fault in [Fault::Busy, Fault::Broken, Fault::AnswerLost, Fault::Silent] {
        check(Call::Put, fault, small, 2).await;
        check(Call::Part, fault, large, 5).await;
        check(Call::Complete, fault, large, 2).await;
        check(Call::Get, fault, small, 2).await;
    }
    check(Call::Create, Fault::Busy, large, 2).await;
    check(Call::Complete, Fault::FailsLate, large, 2).await;
    check(Call::Complete, Fault::Late(2 * bucket.settings.complete_limit), large, 1).await;
    check(Call::Get, Fault::CutOff, large, 2).await;
    mock.fail(Call::List, Fault::Busy);
    let found = bucket.list("", "").await.unwrap();
    assert_eq!(
        found.iter().map(|found| (found.name.as_str(), found.bytes)).collect::<Vec<_>>(),
        [("x", large as u64)]
    );
    mock.fail(Call::Delete, Fault::Busy);
    mock.fail(Call::Delete, Fault::AnswerLost);
    bucket.remove("x").await.unwrap();
    assert!(read(&bucket, "x").await.unwrap_err().to_string().contains("NoSuchKey"));
}

#[tokio::test]
async fn all_parts_but_the_last_have_one_length() {
    let mut parts = Parts { chunks: chunks(2 * PART + 7).1, rest: Bytes::new(), length: PART };
    for expected in [PART, PART, 7, 0] {
        assert_eq!(parts.next().await.unwrap().bytes.len(), expected);
    }
}

#[tokio::test]
async fn a_slow_link_takes_its_time() {
    let mock = Mock::start().await;
    // More than the system takes in at once, and far longer than anything may stand still.
    let mut bucket = bucket(&mock, 16 << 20);
    // What the system has taken in still crawls when the last piece has left.
    bucket.settings.limits.answer = Duration::from_secs(20);
    mock.fail(Call::Put, Fault::Crawls(Duration::from_millis(200)));
    let (written, chunks) = chunks(15 << 20);
    let begun = std::time::Instant::now();
    bucket.put("slow", chunks).await.unwrap();
    assert!(begun.elapsed() > 2 * bucket.settings.limits.piece, "{:?}", begun.elapsed());
    assert!(read(&bucket, "slow").await.unwrap() == written);
    assert_eq!(mock.request_count(Call::Put), 1);
}

#[tokio::test]
async fn an_upload_that_is_given_up_leaves_nothing_behind() {
    let mock = Mock::start().await;
    let mut bucket = bucket(&mock, PART);
    bucket.settings.transfer.limit = Duration::from_millis(30);
    for _ in 0..20 {
        mock.fail(Call::Part, Fault::Busy);
    }
    let refused = bucket.put("x", chunks(2 * PART).1).await.unwrap_err();
    assert!(format!("{refused:#}").contains("SlowDown"), "{refused:#}");
    assert_eq!(mock.open_uploads(), 0);
    assert!(bucket.list("", "").await.unwrap().is_empty());
}

#[tokio::test]
async fn reads_outlast_an_outage_and_errors_have_a_kind() {
    let mock = Mock::start().await;
    let mut bucket = bucket(&mock, PART);
    bucket.settings.quick.limit = Duration::ZERO;
    bucket.settings.limits = StallLimits::default();
    let kind = async |fault: Fault| {
        mock.fail(Call::Get, fault);
        TargetErrorKind::of(&read(&bucket, "x").await.unwrap_err())
    };
    assert_eq!(kind(Fault::Broken).await, TargetErrorKind::Unavailable, "the address may be wrong");
    assert_eq!(kind(Fault::Busy).await, TargetErrorKind::Missing);
    assert_eq!(kind(Fault::Broken).await, TargetErrorKind::Missing);
    assert_eq!(kind(Fault::Refuses(403, "InvalidObjectState")).await, TargetErrorKind::Refused);
    assert_eq!(kind(Fault::Refuses(404, "NoSuchBucket")).await, TargetErrorKind::Refused);
    mock.fail(Call::List, Fault::Busy);
    assert!(bucket.list("", "").await.unwrap().is_empty());
}
