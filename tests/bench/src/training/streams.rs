//! Loads that live on streams: watches and renewals.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use pb::watch_request::RequestUnion;
use prost::Message;
use tokio::task::JoinSet;

use crate::store::client::framed;
use crate::store::measured_store::{MeasuredStore, Members};

/// As from a hundred nodes.
const STREAMS: usize = 100;
/// Watches on each stream.
const WATCHES: usize = 10;
/// Leases on each stream.
const LEASES: usize = 20;

/// Events for 1,000 watches of one key, from a writer that never waits for them.
pub(super) async fn watches(store: &MeasuredStore, length: Duration) -> Result<()> {
    let key = Bytes::from_static(b"bench/watched");
    let create = pb::WatchCreateRequest { key: key.clone(), ..Default::default() };
    let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut readers = JoinSet::<Result<()>>::new();
    for connection in store.connect(Members::All, STREAMS).await? {
        let (requests, mut answers) =
            connection.stream("/etcdserverpb.Watch/Watch", vec![framed(&create); WATCHES]).await?;
        for _ in 0..WATCHES {
            answers.next().await?;
        }
        readers.spawn(async move {
            let _requests = requests;
            loop {
                answers.next().await?;
            }
        });
    }

    let writer = store.connect(Members::Leader, 1).await?.remove(0);
    let put = framed(&pb::PutRequest { key, value: vec![0; 256].into(), ..Default::default() });
    let end = Instant::now() + length;
    while Instant::now() < end {
        writer.raw("/etcdserverpb.KV/Put", put.clone()).await?;
    }
    // A reader ends only with an error.
    readers.try_join_next().transpose()?.unwrap_or(Ok(()))
}

/// Renewals of 2,000 leases: every stream sends one for each of its leases, and again when all are
/// answered.
pub(super) async fn renewals(store: &MeasuredStore, length: Duration) -> Result<()> {
    let mut granted = Vec::new();
    for connection in store.connect(Members::All, STREAMS).await? {
        let mut ids = Vec::new();
        for _ in 0..LEASES {
            let request = pb::LeaseGrantRequest { ttl: 600, id: 0 };
            let lease: pb::LeaseGrantResponse =
                connection.call("/etcdserverpb.Lease/LeaseGrant", &request).await?;
            ids.push(lease.id);
        }
        granted.push((connection, ids));
    }

    let end = Instant::now() + length;
    let mut streams = JoinSet::new();
    for (connection, ids) in granted {
        streams.spawn(async move {
            let all: Vec<Bytes> =
                ids.iter().map(|&id| framed(&pb::LeaseKeepAliveRequest { id })).collect();
            let all = Bytes::from(all.concat());
            let (requests, mut answers) =
                connection.stream("/etcdserverpb.Lease/LeaseKeepAlive", vec![all.clone()]).await?;
            loop {
                for _ in 0..LEASES {
                    let answer = pb::LeaseKeepAliveResponse::decode(answers.next().await?)?;
                    ensure!(answer.ttl > 0, "a lease is gone");
                }
                if Instant::now() >= end {
                    break;
                }
                requests.send(all.clone()).ok().context("the stream has ended")?;
            }
            for id in ids {
                let request = framed(&pb::LeaseRevokeRequest { id });
                connection.raw("/etcdserverpb.Lease/LeaseRevoke", request).await?;
            }
            Ok(())
        });
    }
    streams.join_all().await.into_iter().collect()
}
