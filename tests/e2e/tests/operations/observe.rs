//! Observability: metrics, dashboard and alerts, and `/trireme/cluster` at any member.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests_e2e::client::Credentials;
use tests_e2e::{Client, Cluster};

fn observability() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/observability")
}

async fn text(client: &Client, path: &str) -> String {
    let reply = client.get(path).await.expect("an answer");
    assert!(
        reply.status.is_success(),
        "{path}: {} {}",
        reply.status,
        String::from_utf8_lossy(&reply.body)
    );
    String::from_utf8_lossy(&reply.body).into_owned()
}

/// Names of the metrics in a `/metrics` page, histograms with their suffixes.
fn metric_names(text: &str) -> BTreeSet<String> {
    let mut families = BTreeSet::new();
    for family in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(
            families.insert(family),
            "Prometheus' parser refuses a page that has {family} twice"
        );
    }
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split(['{', ' ']).next()).map(str::to_owned).collect()
}

/// Metrics of Trireme's in a PromQL expression.
fn metrics_in(expression: &str) -> impl Iterator<Item = &str> {
    let words = expression.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let ours = ["trireme_", "apiserver_", "workqueue_", "scheduler_", "process_"];
    words.filter(move |word| ours.iter().any(|prefix| word.starts_with(prefix)))
}

fn expressions() -> Vec<String> {
    let alerts = std::fs::read_to_string(observability().join("alerts.yaml")).expect("the rules");
    let mut all: Vec<String> = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "))
        .map(str::to_owned)
        .collect();
    let dashboard =
        std::fs::read_to_string(observability().join("dashboard.json")).expect("the dashboard");
    let dashboard: Value = serde_json::from_str(&dashboard).expect("JSON");
    for panel in dashboard["panels"].as_array().expect("panels") {
        for target in panel["targets"].as_array().into_iter().flatten() {
            all.push(target["expr"].as_str().expect("an expression").to_owned());
        }
    }
    all
}

/// Prometheus' parser in Go must take the whole page. The exit code 3 is advice about names, of a
/// page that was parsed.
fn check_with_promtool(page: &str) {
    if tests_skip::lacks(&["promtool"]) {
        return;
    }
    let mut command = Command::new("promtool");
    let mut running = command
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool");
    // promtool stops to read at an error, which its output tells.
    drop(running.stdin.take().expect("a pipe").write_all(page.as_bytes()));
    let output = running.wait_with_output().expect("promtool ends");
    assert!(
        matches!(output.status.code(), Some(0 | 3)),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_and_alerts_use_existing_metrics() {
    let cluster = Cluster::up(3, 2).expect("a cluster");
    // Some metrics appear with the first event: a write, a read, a watch, a scheduled pod.
    let leader = cluster.leader().await.expect("a leader");
    let client = cluster.client(leader).await.expect("a connection");
    let pod = serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "default"},
        "spec": {"containers": [{"name": "c", "image": "nginx"}]}});
    client
        .post("/api/v1/namespaces/default/pods", &pod)
        .await
        .expect("an answer")
        .success()
        .expect("a pod");
    let watch = "/api/v1/pods?watch=true";
    let open =
        client.open(http::Method::GET, watch, "", bytes::Bytes::new()).await.expect("a watch");
    let begun = Instant::now();
    while client
        .get("/api/v1/namespaces/default/pods/p")
        .await
        .expect("an answer")
        .json()
        .expect("a pod")["spec"]["nodeName"]
        .is_null()
    {
        assert!(begun.elapsed() < Duration::from_secs(20), "the pod is not scheduled");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut names = BTreeSet::new();
    for master in 0..3 {
        let page = text(&cluster.client(master).await.expect("a connection"), "/metrics").await;
        check_with_promtool(&page);
        names.extend(metric_names(&page));
    }
    for port in [1, 2] {
        let mut address = cluster.front();
        address.set_port(address.port() + port);
        let client = Client::connect(address, cluster.credentials()).await.expect("a connection");
        names.extend(metric_names(&text(&client, "/metrics").await));
    }
    drop(open);
    for expression in expressions() {
        for name in metrics_in(&expression) {
            assert!(names.contains(name), "{expression}: nothing serves {name}");
        }
    }
    for stage in ["propose", "append", "fsync", "commit", "apply"] {
        assert!(names.contains(&format!("trireme_raft_{stage}_seconds_bucket")), "{stage}");
    }
}

#[test]
fn every_alert_has_a_test_and_a_runbook() {
    let read = |name: &str| std::fs::read_to_string(observability().join(name)).expect("the rules");
    let (rules, tries) = (read("alerts.yaml"), read("alerts.test.yaml"));
    let advice = std::fs::read_to_string(observability().join("../../docs/operate/alerts.md"))
        .expect("the page");
    let alerts: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 20, "the alerts are found: {alerts:?}");
    for alert in alerts {
        let page = format!("runbook: docs/operate/alerts.md#{}\n", alert.to_lowercase());
        assert!(
            rules.contains(&page) && advice.contains(&format!("\n### {alert}\n")),
            "{alert}: what is to be done?"
        );
        // promtool compares annotations too, so a tested alert names its runbook.
        let goes_off = format!("runbook: 'docs/operate/alerts.md#{}'", alert.to_lowercase());
        assert!(tries.contains(&goes_off), "{alert} never goes off in alerts.test.yaml");
    }
}

#[test]
fn promtool_accepts_and_tests_the_rules() {
    let run =
        |args: &[&str]| Command::new("promtool").args(args).current_dir(observability()).output();
    if tests_skip::lacks(&["promtool"]) {
        return;
    }
    // The files of a cluster need not be there.
    for args in [
        &["check", "rules", "alerts.yaml"][..],
        &["test", "rules", "alerts.test.yaml"],
        &["check", "config", "--syntax-only", "prometheus.yaml"],
    ] {
        let output = run(args).expect("promtool");
        let said = [output.stdout, output.stderr]
            .map(|part| String::from_utf8_lossy(&part).into_owned())
            .concat();
        assert!(output.status.success(), "{args:?}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_reports_the_whole_cluster_through_a_failover() {
    let cluster = Cluster::up(3, 0).expect("a cluster");
    let see = async |master: usize| -> Value {
        let client = cluster.client(master).await.expect("a connection");
        client
            .get("/trireme/cluster?historyAfterMs=0")
            .await
            .expect("an answer")
            .success()
            .expect("the cluster")
    };
    for master in 0..3 {
        let seen = see(master).await;
        let members = seen["members"].as_array().expect("members");
        assert_eq!(members.len(), 3, "{seen}");
        for member in members {
            assert_eq!(member["report"]["name"], member["name"], "{member}");
            assert!(
                member["report"]["process"]["residentBytes"].as_u64() > Some(1 << 20),
                "{member}"
            );
            assert!(
                !member["report"]["certificates"].as_array().expect("certificates").is_empty(),
                "{member}"
            );
        }
        assert_eq!(
            members.iter().filter(|member| member["report"]["leads"] == true).count(),
            1,
            "{seen}"
        );
    }
    let dead = cluster.leader().await.expect("a leader");
    cluster.kill(&format!("m{}", dead + 1)).expect("killed");
    let survivor = (dead + 1) % 3;
    let begun = Instant::now();
    loop {
        let seen = see(survivor).await;
        let members = seen["members"].as_array().expect("members");
        let leads = members.iter().filter(|member| member["report"]["leads"] == true).count();
        let periods = seen["periods"].as_array().expect("periods");
        let has_failover = periods.last().is_some_and(|last| last["leader"] != dead + 1);
        if members[dead]["report"].is_null() && leads == 1 && has_failover {
            assert!(members[dead]["error"].is_string(), "{seen}");
            assert!(periods.len() >= 2, "the failover is in the history: {periods:?}");
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "{seen}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_status_need_an_authorized_identity() {
    let cluster = Cluster::up(1, 1).expect("a cluster");
    let anonymous = Client::connect(cluster.api(0), &Credentials::insecure()).await.expect("TLS");
    for path in ["/metrics", "/trireme/cluster", "/trireme/history", "/ui/"] {
        assert_eq!(anonymous.get(path).await.expect("an answer").status.as_u16(), 401, "{path}");
    }
    let at = |name: &str| cluster.dir().join(name);
    let node =
        Credentials::read(&at("ca.crt"), &at("nodes/tls/node-1.crt"), &at("nodes/tls/node-1.key"))
            .expect("certificates");
    let node = Client::connect(cluster.api(0), &node).await.expect("TLS");
    for path in ["/metrics", "/trireme/cluster"] {
        assert_eq!(node.get(path).await.expect("an answer").status.as_u16(), 403, "{path}");
    }
    let admin = cluster.client(0).await.expect("a connection");
    assert!(text(&admin, "/ui/").await.contains("<title>Trireme</title>"));
}
