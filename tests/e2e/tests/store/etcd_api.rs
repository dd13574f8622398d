//! etcd's API on real masters, with no program of etcd's.

use std::time::Duration;

use anyhow::{Context, Result};
use api_proto::etcd::etcdserverpb::kv_client::KvClient;
use api_proto::etcd::etcdserverpb::watch_client::WatchClient;
use api_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use api_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use futures::{StreamExt, stream};
use tests_e2e::Cluster;
use tokio::time::timeout;
use tonic::transport::Endpoint;

const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_watches_see_the_puts_around_a_leaders_death() -> Result<()> {
    let store = Cluster::store(3, "http")?;
    let leader = store.leader().await?;
    let connect = async |offset: usize| {
        Endpoint::from_shared(format!("http://{}", store.etcd((leader + offset) % 3)))?
            .connect()
            .await
    };
    let mut writer = KvClient::new(connect(1).await?);
    let reader = connect(2).await?;
    let create = WatchCreateRequest { key: "k".into(), ..Default::default() };
    let requests =
        stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }]);
    let mut watch = WatchClient::new(reader.clone())
        .watch(requests.chain(stream::pending()))
        .await?
        .into_inner();
    let mut next =
        async || timeout(TIMEOUT, watch.message()).await??.context("the watch has ended");
    assert!(next().await?.created);

    let mut check = async |value: &'static str, version: i64| {
        writer
            .put(PutRequest { key: "k".into(), value: value.into(), ..Default::default() })
            .await?;
        let range = RangeRequest { key: "k".into(), ..Default::default() };
        let read = KvClient::new(reader.clone()).range(range).await?.into_inner().kvs;
        assert_eq!((&read[0].value[..], read[0].version), (value.as_bytes(), version));
        assert_eq!(
            next().await?.events.into_iter().filter_map(|event| event.kv).collect::<Vec<_>>(),
            read
        );
        anyhow::Ok(())
    };
    check("before", 1).await?;
    store.kill(&format!("m{}", leader + 1))?;
    store.leader().await?;
    check("after", 2).await
}
