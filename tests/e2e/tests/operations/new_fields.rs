//! The fields and defaults of the newest Kubernetes, through an upgrade from the previous release
//! and back: every master stores them, and no workload rolls out.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tests_e2e::build::{Build, PREVIOUS_LEVEL};
use tests_e2e::cluster::Cluster;

/// Controllers act within a second; this is for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const PODS: &str = "/api/v1/namespaces/default/pods";
const APPS: &str = "/apis/apps/v1/namespaces/default";
const APPLY: &str = "application/apply-patch+yaml";
/// One pod of each workload in [`workloads`], on one node.
const PODS_OF_WORKLOADS: usize = 5;

async fn wait_for(
    cluster: &Cluster,
    path: &str,
    condition: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let begun = Instant::now();
    loop {
        match cluster.client(0).await?.get(path).await?.success() {
            Ok(found) if condition(&found) => return Ok(found),
            other => ensure!(begun.elapsed() < TIMEOUT, "{path}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn wait_for_level(cluster: &Cluster, condition: impl Fn(u64) -> bool) -> Result<()> {
    let begun = Instant::now();
    for master in 0..cluster.masters() {
        while !cluster.standing(master).await?["clusterLevel"].as_u64().is_some_and(&condition) {
            ensure!(begun.elapsed() < TIMEOUT, "master {master} keeps its level");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

fn restart(cluster: &Cluster, name: &str, build: &Build) -> Result<()> {
    cluster.local(&["stop", name])?;
    cluster.local_by(&build.binary, &build.variables, &["start", name]).map(drop)
}

/// A pod's spec with a probe, which gets a new default.
fn probed() -> Value {
    let probe = json!({"httpGet": {"port": 80}});
    json!({"containers": [{"name": "web", "image": "nginx:1", "readinessProbe": probe}]})
}

/// The paths and manifests of one workload of each kind.
fn workloads(prefix: &str) -> Vec<(String, Value)> {
    let mut workloads = Vec::new();
    for kind in ["Deployment", "StatefulSet", "DaemonSet", "Job", "Pod"] {
        let name = format!("{prefix}-{}", kind.to_lowercase());
        let labels = json!({"app": name});
        let mut template = json!({"metadata": {"labels": labels}, "spec": probed()});
        let (version, collection, spec) = match kind {
            "Pod" => ("v1", PODS.to_owned(), probed()),
            "Job" => {
                template["spec"]["restartPolicy"] = "Never".into();
                let jobs = "/apis/batch/v1/namespaces/default/jobs";
                ("batch/v1", jobs.to_owned(), json!({"template": template}))
            }
            _ => {
                let spec = json!({"selector": {"matchLabels": labels}, "template": template});
                ("apps/v1", format!("{APPS}/{}s", kind.to_lowercase()), spec)
            }
        };
        let manifest =
            json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
        workloads.push((format!("{collection}/{name}"), manifest));
    }
    workloads
}

async fn apply(cluster: &Cluster, workloads: &[(String, Value)]) -> Result<()> {
    let client = cluster.client(0).await?;
    for (path, manifest) in workloads {
        let path = format!("{path}?fieldManager=test");
        let applied = client.send(Method::PATCH, &path, APPLY, manifest.to_string()).await?;
        applied.success().context(path)?;
    }
    Ok(())
}

/// The pods, by UID and generation, and the revisions of all templates.
async fn identities(cluster: &Cluster, pods: usize) -> Result<BTreeSet<String>> {
    let is_settled = |list: &Value| {
        let items = list["items"].as_array().map_or(&[][..], Vec::as_slice);
        items.len() == pods && items.iter().all(|pod| pod["status"]["phase"] != "Pending")
    };
    let mut lists = vec![wait_for(cluster, PODS, is_settled).await?];
    for plural in ["replicasets", "controllerrevisions"] {
        lists.push(wait_for(cluster, &format!("{APPS}/{plural}"), |_| true).await?);
    }

    let mut identities = BTreeSet::new();
    for item in lists.iter().filter_map(|list| list["items"].as_array()).flatten() {
        let metadata = &item["metadata"];
        // A ReplicaSet's generation follows its Deployment's `minReadySeconds`.
        let is_pod = item["spec"]["containers"].is_array();
        let generation = if is_pod { &metadata["generation"] } else { &Value::Null };
        identities.insert(format!("{} {} {generation}", metadata["name"], metadata["uid"]));
    }
    Ok(identities)
}

/// Applies, labels and replaces each workload and pod, which must change no pod's spec.
async fn check_no_rollout(
    cluster: &Cluster,
    workloads: &[(String, Value)],
    round: &str,
) -> Result<()> {
    let before = identities(cluster, workloads.len()).await?;
    apply(cluster, workloads).await?;

    let client = cluster.client(0).await?;
    let label = json!({"metadata": {"labels": {"round": round}}});
    let pods = client.get(PODS).await?.success()?;
    let names = pods["items"].as_array().into_iter().flatten();
    let pods = names.map(|pod| format!("{PODS}/{}", pod["metadata"]["name"].as_str().unwrap()));
    for path in workloads.iter().map(|(path, _)| path.clone()).chain(pods) {
        let mut labelled = client.merge(&path, &label).await?.success().context(path.clone())?;
        labelled["metadata"]["resourceVersion"].take();
        let put = client.send(Method::PUT, &path, "application/json", labelled.to_string()).await?;
        put.success().context(path)?;
    }

    // A controller that has seen this change has also seen the ones before it.
    let delay = json!({"spec": {"minReadySeconds": round.len()}});
    for (path, _) in workloads.iter().filter(|(path, _)| path.starts_with(APPS)) {
        let changed = client.merge(path, &delay).await?.success()?;
        let generation = &changed["metadata"]["generation"];
        wait_for(cluster, path, |found| found["status"]["observedGeneration"] == *generation)
            .await?;
    }
    let after = identities(cluster, workloads.len()).await?;
    ensure!(before == after, "{round}: {:?}", Vec::from_iter(before.symmetric_difference(&after)));
    Ok(())
}

fn pod_with_mode() -> Value {
    let mut spec = probed();
    spec["volumes"] = json!([{"name": "scratch", "emptyDir": {"mode": 0o700}}]);
    json!({"metadata": {"name": "with-mode"}, "spec": spec})
}

/// Whether a master stores the new field, the new default and the new value.
async fn accepts_new(cluster: &Cluster, master: usize) -> Result<[bool; 3]> {
    let client = cluster.client(master).await?;
    let pod = client.post(&format!("{PODS}?dryRun=All"), &pod_with_mode()).await?.success()?;
    let (_, mut set) = workloads("dry").swap_remove(1);
    set["spec"]["updateStrategy"] = json!({"type": "Recreate"});
    let set = client.post(&format!("{APPS}/statefulsets?dryRun=All"), &set).await?;
    Ok([
        pod["spec"]["volumes"][0]["emptyDir"]["mode"] == 0o700,
        pod["spec"]["containers"][0]["readinessProbe"]["httpGet"]["protocol"] == "HTTP1",
        set.status == StatusCode::CREATED,
    ])
}

/// The node of the previous release runs a pod with a field that it knows.
async fn check_previous_node_is_used(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(0).await?;
    let path = format!("{PODS}/with-mode");
    client.post(PODS, &pod_with_mode()).await?.success()?;
    wait_for(cluster, &path, |pod| pod["status"]["phase"] == "Running").await?;
    client.delete(&format!("{path}?gracePeriodSeconds=0")).await?.ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_and_downgrade_keep_fields_and_start_no_rollout() -> Result<()> {
    let Some(previous) = Build::previous_release() else { return Ok(()) };
    let current = Build::current();
    let cluster = Cluster::started_by(&previous.binary, 3, 1, &[])?;
    let mut all = workloads("old");
    apply(&cluster, &all).await?;
    let of_previous_release = identities(&cluster, PODS_OF_WORKLOADS).await?;

    for (master, name) in ["m1", "m2"].into_iter().enumerate() {
        restart(&cluster, name, &current)?;
        ensure!(accepts_new(&cluster, master).await? == [true; 3], "{name} drops what m3 knows");
    }
    check_no_rollout(&cluster, &all, "mixed").await?;

    restart(&cluster, "m3", &current)?;
    wait_for_level(&cluster, |level| level > PREVIOUS_LEVEL).await?;
    check_previous_node_is_used(&cluster).await?;
    restart(&cluster, "nodes", &current)?;
    all.extend(workloads("new"));
    apply(&cluster, &all).await?;
    check_no_rollout(&cluster, &all, "upgraded").await?;
    let of_both_releases = identities(&cluster, all.len()).await?;

    restart(&cluster, "m3", &Build::at_previous_level())?;
    wait_for_level(&cluster, |level| level == PREVIOUS_LEVEL).await?;
    check_no_rollout(&cluster, &all, "lowered").await?;
    for name in ["m1", "m2", "m3", "nodes"] {
        restart(&cluster, name, &previous)?;
    }
    check_no_rollout(&cluster, &all, "downgraded").await?;

    let at_end = identities(&cluster, all.len()).await?;
    ensure!(at_end == of_both_releases && at_end.is_superset(&of_previous_release), "{at_end:?}");
    Ok(())
}
