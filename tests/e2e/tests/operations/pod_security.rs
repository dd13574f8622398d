//! The default of Pod Security through an upgrade, a downgrade and a second upgrade.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::StatusCode;
use serde_json::{Value, json};
use tests_e2e::Client;
use tests_e2e::build::Build;
use tests_e2e::cluster::{Cluster, binary};

const NAMESPACES: &str = "/api/v1/namespaces";
/// A CronJob is due once a minute.
const TIMEOUT: Duration = Duration::from_secs(90);

fn template() -> Value {
    let container = json!({"name": "c", "image": "i", "securityContext": {"privileged": true}});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [container]}})
}

async fn add_daemon_set(client: &Client, namespace: &str) -> Result<()> {
    let spec = json!({"selector": {"matchLabels": {"app": "a"}}, "template": template()});
    let path = format!("/apis/apps/v1/namespaces/{namespace}/daemonsets");
    client.post(&path, &json!({"metadata": {"name": "d"}, "spec": spec})).await?.success().map(drop)
}

/// Waits until a namespace has an object of which `wanted` holds, and returns it.
async fn wait_for(client: &Client, path: &str, wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    let begun = Instant::now();
    loop {
        let list = client.get(&format!("{NAMESPACES}/{path}")).await?.success()?;
        if let Some(found) = list["items"].as_array().context("items")?.iter().find(|it| wanted(it))
        {
            return Ok(found.clone());
        }
        ensure!(begun.elapsed() < TIMEOUT, "{path} has only {list}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Restarts the master with the default of `trireme server`, which `trireme local` turns off. It
/// stays at the previous level, so that it can go back.
async fn replace(cluster: &Cluster, build: &Build) -> Result<Client> {
    let mut variables = Build::at_previous_level().variables;
    variables.push(("TRIREME_KUBERNETES_POD_SECURITY", "false"));
    cluster.local(&["stop", "m1"])?;
    cluster.local_by(&build.binary, &variables, &["start", "m1"])?;
    cluster.client(0).await
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<()> {
    let output = cluster.kubectl(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn privileged_workloads_outlast_an_upgrade_and_new_ones_are_refused() -> Result<()> {
    let Some(previous) = Build::previous_release() else { return Ok(()) };
    let cluster = Cluster::started_by(&previous.binary, 1, 1, &[])?;
    let client = cluster.client(0).await?;
    for name in ["agents", "nightly", "tenant"] {
        client.post(NAMESPACES, &json!({"metadata": {"name": name}})).await?.success()?;
    }
    add_daemon_set(&client, "agents").await?;
    let first = wait_for(&client, "agents/pods", |_| true).await?;
    let mut job = template();
    job["spec"]["restartPolicy"] = "Never".into();
    let spec = json!({"schedule": "* * * * *", "suspend": true, "jobTemplate": {"spec": {"template": job}}});
    let cron_job = json!({"metadata": {"name": "c"}, "spec": spec});
    client.post("/apis/batch/v1/namespaces/nightly/cronjobs", &cron_job).await?.success()?;

    let client = replace(&cluster, &Build::current()).await?;
    kubectl(&cluster, r#"-n nightly patch cronjob c -p {"spec":{"suspend":false}}"#)?;
    kubectl(&cluster, "-n agents delete pods --all --wait=false")?;
    wait_for(&client, "agents/pods", |pod| pod["metadata"]["uid"] != first["metadata"]["uid"])
        .await?;
    wait_for(&client, "nightly/pods", |_| true).await?;

    add_daemon_set(&client, "tenant").await?;
    let is_refusal =
        |event: &Value| event["message"].as_str().is_some_and(|it| it.contains("PodSecurity"));
    wait_for(&client, "tenant/events", is_refusal).await?;

    // The previous release admits every pod, but keeps the mark: the namespace gets no label.
    let client = replace(&cluster, &previous).await?;
    let admitted = wait_for(&client, "tenant/pods", |_| true).await?;
    let client = replace(&cluster, &Build::current()).await?;
    kubectl(&cluster, "-n tenant delete pods --all")?;
    let mut again = template();
    again["metadata"]["name"] = admitted["metadata"]["name"].clone();
    let reply = client.post(&format!("{NAMESPACES}/tenant/pods"), &again).await?;
    ensure!(reply.status == StatusCode::FORBIDDEN, "{}", reply.status);
    let pods = client.get(&format!("{NAMESPACES}/tenant/pods")).await?.success()?;
    ensure!(pods["items"] == json!([]), "{pods}");

    // Stock Kubernetes has no such rule, so an import from there must label namespaces again.
    let exported = Command::new(binary())
        .args(["export", "--for=kube-apiserver", "--tls-dir=m1/tls", "--kubeconfig=kubeconfig"])
        .arg("exported")
        .current_dir(cluster.dir())
        .output()?;
    ensure!(exported.status.success(), "{}", String::from_utf8_lossy(&exported.stderr));
    let bytes = std::fs::read(cluster.dir().join("exported/etcd.snapshot"))?;
    let text = String::from_utf8_lossy(&bytes);
    // In protobuf: the annotation's key, and the tag and length of its value.
    ensure!(text.contains("kube-system") && !text.contains("pod-security-enforced\x12\x04true"));
    Ok(())
}
