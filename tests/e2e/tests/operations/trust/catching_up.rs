//! The first requests to a master that has lost its data directory, and replays the log from its
//! beginning.

use std::fs;

use anyhow::Result;
use api_proto::etcd::etcdserverpb as pb;
use api_proto::etcd::etcdserverpb::auth_client::AuthClient;
use api_proto::etcd::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use tests_e2e::Cluster;
use tonic::Code;

use super::{LIMIT, administrator, channel, connect, trireme};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// Log entries before the one that matters.
const WRITES: usize = 300;

/// Starts m3 with an empty directory while the requests are made.
async fn while_m3_starts<T>(cluster: &Cluster, requests: impl Future<Output = T>) -> Result<T> {
    cluster.kill("m3")?;
    fs::remove_dir_all(cluster.dir().join("m3/data"))?;
    let mut start = tokio::process::Command::new(tests_e2e::cluster::binary());
    let start = start.args(["local", "--dir"]).arg(cluster.dir()).args(["start", "m3"]).output();
    let (started, answers) = tokio::join!(start, tokio::time::timeout(LIMIT, requests));
    assert!(started?.status.success());
    Ok(answers?)
}

/// The result of the first attempt that gets through.
async fn first<T, E>(attempt: impl AsyncFn() -> Result<T, E>) -> T {
    loop {
        if let Ok(result) = attempt().await {
            return result;
        }
    }
}

fn range() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_list_is_short_and_no_revoked_certificate_counts() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let (client, revoked) = (cluster.client(0).await?, administrator(&cluster, "eve", "e")?);
    for _ in 0..WRITES {
        client
            .post(
                CONFIG_MAPS,
                &json!({"metadata": {"generateName": "kept-", "labels": {"kept": ""}}}),
            )
            .await?
            .ok()?;
    }
    trireme(&cluster, "certs revoke --yes --user=eve")?;
    let as_informer = format!("{CONFIG_MAPS}?resourceVersion=0&labelSelector=kept");
    let list = async { first(async || cluster.client(2).await).await.get(&as_informer).await };
    let api =
        async { first(async || connect(&cluster, 2, &revoked).await).await.get(CONFIG_MAPS).await };
    let etcd = async {
        KvClient::new(
            first(async || channel(&cluster, cluster.etcd(2), Some(&revoked)).await).await,
        )
        .range(range())
        .await
    };
    let (list, api, etcd) =
        while_m3_starts(&cluster, Box::pin(async { tokio::join!(list, api, etcd) })).await?;
    // The revocation may also close a connection.
    let served = (api.is_ok_and(|reply| reply.status != 401), etcd.is_ok());
    assert_eq!(
        (list?.success()?["items"].as_array().map(Vec::len), served),
        (Some(WRITES), (false, false))
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn etcds_authentication_is_not_taken_for_off() -> Result<()> {
    let cluster = Cluster::store(3, "http")?;
    let url = |master| format!("http://{}", cluster.etcd(master));
    let (mut keys, mut auth) =
        (KvClient::connect(url(0)).await?, AuthClient::connect(url(0)).await?);
    for _ in 0..WRITES {
        keys.put(pb::PutRequest { key: "k".into(), ..Default::default() }).await?;
    }
    auth.user_add(pb::AuthUserAddRequest {
        name: "root".into(),
        password: "secret".into(),
        ..Default::default()
    })
    .await?;
    auth.user_grant_role(pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() })
        .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;
    // Without TLS, a connection may be to the socket by which `trireme local` sees that the port is
    // free.
    let read = first(async || match KvClient::connect(url(2)).await?.range(range()).await {
        Err(broken) if broken.code() == Code::Unknown => Err(anyhow::Error::from(broken)),
        answer => Ok(answer),
    });
    let refusal = while_m3_starts(&cluster, read).await?.expect_err("no token");
    assert_eq!(
        (refusal.code(), refusal.message()),
        (Code::InvalidArgument, "etcdserver: user name is empty")
    );
    Ok(())
}
