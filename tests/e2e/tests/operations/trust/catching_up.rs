//! The first requests to a master that has lost its data directory, and replays the log from its
//! beginning.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb as pb;
use api_proto::etcd::etcdserverpb::auth_client::AuthClient;
use api_proto::etcd::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use tests_e2e::Cluster;
use tonic::Code;

use super::{LIMIT, administrator, channel, connect, eventually, trireme};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// Log entries before the one that matters.
const WRITES: usize = 300;
/// The refusal of a call that was held until its deadline.
const STILL_CATCHING_UP: &str = "etcdserver: request timed out";

/// Starts m3 with an empty directory while the requests are made. They can reach only the new
/// process: not the killed one, and not the sockets by which `trireme local` sees that the ports
/// are free, which it closes before it writes the pid file.
async fn while_m3_starts<T>(cluster: &Cluster, requests: impl Future<Output = T>) -> Result<T> {
    cluster.kill("m3")?;
    // This waits until the kernel has closed the process's files, and removes its pid file.
    cluster.local(&["stop", "m3"])?;
    fs::remove_dir_all(cluster.dir().join("m3/data"))?;

    let mut start = tokio::process::Command::new(tests_e2e::cluster::binary());
    let start = start.args(["local", "--dir"]).arg(cluster.dir()).args(["start", "m3"]).output();
    let answers = async {
        eventually("m3 has a process", async || Ok(cluster.pid("m3").is_ok())).await?;
        tokio::time::timeout(LIMIT, requests).await.context("m3 gives no answer")
    };
    let (started, answers) = tokio::join!(start, answers);
    let started = started?;
    assert!(started.status.success(), "{}", String::from_utf8_lossy(&started.stderr));
    answers
}

/// The result of the first attempt that gets through. A master that is slow to join or to catch up
/// tells its clients to try again, which is no answer yet.
async fn first<T>(attempt: impl AsyncFn() -> Result<T>) -> T {
    let mut tick = tokio::time::interval(Duration::from_millis(5));
    loop {
        tick.tick().await;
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
    let list = first(async || {
        let reply = cluster.client(2).await?.get(&as_informer).await?;
        ensure!(reply.status != 503);
        Ok(reply)
    });
    let api = first(async || {
        let reply = connect(&cluster, 2, &revoked).await?.get(CONFIG_MAPS).await;
        ensure!(!reply.as_ref().is_ok_and(|reply| reply.status == 503));
        Ok(reply)
    });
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
        (list.success()?["items"].as_array().map(Vec::len), served),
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
    let read = first(async || {
        let answer = KvClient::connect(url(2)).await?.range(range()).await;
        ensure!(!answer.as_ref().is_err_and(|status| status.message() == STILL_CATCHING_UP));
        Ok(answer)
    });
    let refusal = while_m3_starts(&cluster, read).await?.expect_err("no token");
    assert_eq!(
        (refusal.code(), refusal.message()),
        (Code::InvalidArgument, "etcdserver: user name is empty")
    );
    Ok(())
}
