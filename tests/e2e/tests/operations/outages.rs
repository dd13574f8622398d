//! Masters that start without their data: what the commands say, and where the nodes go.

use std::fs;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};
use tests_e2e::cluster::{Cluster, binary};

use crate::backups::wait_for_answer;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/node-1";

/// The output of a command that must fail.
fn failure(cluster: &Cluster, master: usize, command: &[&str]) -> Result<String> {
    let access = [
        format!("--kubeconfig={}/kubeconfig", cluster.dir().display()),
        format!("--server={}", cluster.api(master)),
    ];
    let output = Command::new(binary()).args(command).args(access).output()?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_every_master_names_the_only_copy() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    for name in ["m2", "m3"] {
        cluster.kill(name)?;
        fs::remove_dir_all(cluster.dir().join(name).join("data"))?;
    }
    wait_for_answer(&cluster, 0, "/trireme/standing", |report| report["ready"] == false).await?;
    let said = failure(&cluster, 0, &["doctor"])?;
    assert!(said.contains("start or reconnect m2, m3"), "{said}");

    // These commands wait until their masters serve.
    let _starts = ["m2", "m3"].map(|name| {
        let mut start = tokio::process::Command::new(binary());
        start
            .args(["local", "--dir"])
            .arg(cluster.dir())
            .args(["start", name])
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    });
    let are_empty =
        |report: &Value| [1, 2].iter().all(|index| report["members"][index]["lacksData"] == true);
    wait_for_answer(&cluster, 0, "/trireme/cluster", are_empty).await?;
    for master in [0, 1] {
        let status: Value = serde_json::from_str(&failure(
            &cluster,
            master,
            &["cluster", "status", "-o", "json"],
        )?)?;
        let states = [0, 1, 2].map(|index| &status["members"][index]["state"]);
        assert_eq!(
            json!([states, status["latest"]]),
            json!([["running", "no-data", "no-data"], "m1"])
        );
        let said = failure(&cluster, master, &["doctor"])?;
        assert!(
            said.contains("m2 runs, but its data directory is empty")
                && said.contains("recover` on m1"),
            "{said}"
        );
        assert!(!said.contains("cluster remove"), "{said}");
    }
    for (path, expected) in [("/livez", 200), ("/readyz", 503), ("/api/v1/pods", 503)] {
        assert_eq!(cluster.client(1).await?.get(path).await?.status, expected, "{path}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_uninstalled_master_starts_empty_and_nodes_return() -> Result<()> {
    let cluster = Cluster::up(1, 1)?;
    let at = |name: &str| cluster.dir().join("m1").join(name);
    let real = wait_for_answer(&cluster, 0, LEASE, |_| true).await?;
    cluster.local(&["stop", "m1"])?;
    fs::rename(at("data"), at("disk"))?;

    fs::write(at("installation.json"), "{}")?;
    assert!(cluster.start("m1").is_err());
    assert!(fs::read_to_string(at("log"))?.contains("mount the disk"));
    fs::remove_file(at("installation.json"))?;

    cluster.start("m1")?;
    let node = wait_for_answer(&cluster, 0, "/api/v1/nodes/node-1", |_| true).await?;
    let is_owned =
        |lease: &Value| lease["metadata"]["ownerReferences"][0]["uid"] == node["metadata"]["uid"];
    let empty = wait_for_answer(&cluster, 0, LEASE, is_owned).await?;
    assert_ne!(empty["metadata"]["uid"], real["metadata"]["uid"]);

    cluster.local(&["stop", "m1"])?;
    fs::remove_dir_all(at("data"))?;
    fs::rename(at("disk"), at("data"))?;
    cluster.start("m1")?;
    let is_renewed =
        |lease: &Value| lease["spec"]["renewTime"].as_str() > empty["spec"]["renewTime"].as_str();
    assert_eq!(
        wait_for_answer(&cluster, 0, LEASE, is_renewed).await?["metadata"]["uid"],
        real["metadata"]["uid"]
    );
    Ok(())
}
