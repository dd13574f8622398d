//! A stock kube-apiserver on Trireme's store and on an export, the import of a stock cluster, and
//! etcd's own performance check.

mod import;

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests_e2e::kube_apiserver::KubeApiserver;
use tests_e2e::ports::Ports;
use tests_e2e::process::Process;
use tests_e2e::{Client, Cluster, etcd};

/// It only ends a test that hangs.
const TIMEOUT: Duration = Duration::from_secs(120);

fn run(command: &mut Command) {
    let output = command.output().expect("a program");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn config_map(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"n": "1"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_works_through_a_failover_of_its_store() {
    let Some(binary) = etcd::required("kube-apiserver") else { return };
    let store = Cluster::store(3, "http").expect("a store");
    let server = KubeApiserver::start(&binary, &[0, 1, 2].map(|index| store.etcd(index)), &[])
        .await
        .unwrap();
    let client = server.client().await.unwrap();
    let maps = "/api/v1/namespaces/default/configmaps";
    let begun = Instant::now();
    while !client.get("/api/v1/namespaces/default").await.unwrap().status.is_success() {
        assert!(begun.elapsed() < TIMEOUT, "the default namespace never came");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let list = client.get(maps).await.unwrap().success().unwrap();
    let from = list["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
    let mut events =
        client.watch(&format!("{maps}?watch=true&resourceVersion={from}")).await.unwrap();
    for name in ["a", "b", "c"] {
        client.post(maps, &config_map(name)).await.unwrap().success().unwrap();
    }
    client
        .merge(&format!("{maps}/a"), &json!({"data": {"n": "2"}}))
        .await
        .unwrap()
        .success()
        .unwrap();
    // After the leader is killed, the server uses another member, and nothing is lost.
    let leader = store.leader().await.unwrap();
    store.kill(&format!("m{}", leader + 1)).unwrap();
    let begun = Instant::now();
    while !client
        .post(maps, &config_map("after"))
        .await
        .is_ok_and(|reply| reply.status.is_success() || reply.status == 409)
    {
        assert!(begun.elapsed() < TIMEOUT, "no write after the leader was killed");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Paged, so that a later page reads the revision of the first.
    let page = client.get(&format!("{maps}?limit=2")).await.unwrap().success().unwrap();
    client.post(maps, &config_map("late")).await.unwrap().success().unwrap();
    let rest = page["metadata"]["continue"].as_str().expect("there is more");
    let rest =
        client.get(&format!("{maps}?limit=50&continue={rest}")).await.unwrap().success().unwrap();
    let names = |list: &Value| -> Vec<String> {
        list["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|i| i["metadata"]["name"].as_str().unwrap().to_owned())
            .collect()
    };
    let mut all = names(&page);
    all.extend(names(&rest));
    assert_eq!(all, ["a", "after", "b", "c"]);
    let mut seen = Vec::new();
    while !seen.contains(&"ADDED late".to_owned()) {
        let event = tokio::time::timeout(TIMEOUT, events.next())
            .await
            .expect("events go on")
            .unwrap()
            .expect("an event");
        seen.push(format!(
            "{} {}",
            event["type"].as_str().unwrap(),
            event["object"]["metadata"]["name"].as_str().unwrap()
        ));
    }
    assert_eq!(seen, ["ADDED a", "ADDED b", "ADDED c", "MODIFIED a", "ADDED after", "ADDED late"]);
}

/// A collection and an object for each form of kube-apiserver's keys and values.
fn exported_objects() -> Vec<(String, Value)> {
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "image:1"}]}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({"metadata": {"name": "widgets.example.test"}, "spec": {
        "group": "example.test", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    }});
    let backend = json!({"service": {"name": "a", "port": {"number": 80}}});
    let objects = [
        ("api/v1/nodes", json!({"status": {"capacity": {"cpu": "1500m"}}})),
        ("api/v1/*/serviceaccounts", json!({})),
        ("api/v1/*/secrets", json!({"stringData": {"password": "in-plain-text"}})),
        (
            "api/v1/*/services",
            json!({"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}}),
        ),
        (
            "api/v1/*/endpoints",
            json!({"subsets": [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}]}),
        ),
        ("api/v1/*/replicationcontrollers", json!({"spec": {"template": template}})),
        (
            "api/v1/*/events",
            json!({"involvedObject": {"kind": "Pod", "namespace": "default"}, "reason": "Seen"}),
        ),
        (
            "apis/apps/v1/*/deployments",
            json!({"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}),
        ),
        ("apis/networking.k8s.io/v1/*/ingresses", json!({"spec": {"defaultBackend": backend}})),
        ("apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition),
        (
            "apis/example.test/v1/*/widgets",
            json!({"apiVersion": "example.test/v1", "kind": "Widget", "size": 1.5}),
        ),
    ];
    let named = |(path, mut object): (&str, Value)| {
        if object["metadata"].is_null() {
            object["metadata"] = json!({"name": "a"});
        }
        (format!("/{}", path.replace('*', "namespaces/default")), object)
    };
    objects.map(named).into()
}

/// Repeats an attempt until it has a result.
async fn eventually<T>(what: &str, attempt: impl AsyncFn() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        assert!(begun.elapsed() < TIMEOUT, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// An object without its revision, and that revision.
async fn read(client: &Client, collection: &str, object: &Value) -> (Value, u64) {
    let path = format!("{collection}/{}", object["metadata"]["name"].as_str().unwrap());
    let mut found =
        eventually(&path, async || client.get(&path).await.unwrap().success().ok()).await;
    let revision = found["metadata"]["resourceVersion"].take().as_str().unwrap().parse().unwrap();
    if found["kind"] == "CustomResourceDefinition" {
        // kube-apiserver's controllers write them as soon as it starts.
        (found["status"], found["metadata"]["managedFields"]) = (Value::Null, Value::Null);
    }
    (found, revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_apiserver_goes_on_from_an_export() {
    let [Some(binary), Some(etcd_binary), Some(etcdctl)] =
        ["kube-apiserver", "etcd", "etcdctl"].map(etcd::required)
    else {
        return;
    };
    let variables = [("TRIREME_CONTROLLERS", ""), ("TRIREME_KUBERNETES_KEY_IDS", "true")];
    let cluster = Cluster::with_variables(1, 0, &variables).expect("a cluster");
    let (own, dir, objects) =
        (cluster.client(0).await.unwrap(), tempfile::tempdir().unwrap(), exported_objects());
    let at = |name: &str| dir.path().join(name).display().to_string();
    let mut before = Vec::new();
    for (collection, object) in &objects {
        // A definition takes a moment until it is served.
        eventually(collection, async || own.post(collection, object).await.unwrap().success().ok())
            .await;
        before.push(read(&own, collection, object).await);
    }
    // "eyJhbGciOiJFUzI1NiI" is `{"alg":"ES256"`.
    let token = eventually("a token", async || {
        let issued = own
            .post("/api/v1/namespaces/default/serviceaccounts/a/token", &json!({"spec": {}}))
            .await;
        let token = issued.unwrap().success().unwrap()["status"]["token"].as_str()?.to_owned();
        token.starts_with("eyJhbGciOiJFUzI1NiI").then_some(token)
    });
    let token = token.await;

    let providers =
        json!([{"aesgcm": {"keys": [{"name": "own", "secret": format!("{}=", "A".repeat(43))}]}}]);
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                        "resources": [{"resources": ["*.*"], "providers": providers}]});
    std::fs::write(at("encryption"), config.to_string()).unwrap();
    let trireme = || Command::new(tests_e2e::cluster::binary());
    run(trireme().args(["snapshot", "save", &at("backup"), "--dir"]).arg(cluster.dir()));
    let flags =
        ["--backup", &at("backup"), "--encryption-provider-config", &at("encryption"), "--tls-dir"];
    run(trireme()
        .args(["export", "--for=kube-apiserver", &at("out")])
        .args(flags)
        .arg(cluster.dir().join("m1/tls")));
    drop(cluster);
    let snapshot = std::fs::read(at("out/etcd.snapshot")).unwrap();
    assert!(!snapshot.windows(13).any(|part| part == b"in-plain-text"));

    let ports = Ports::claim();
    let [clients, peers] =
        [1, 2].map(|offset| format!("http://127.0.0.1:{}", ports.base() + offset));
    let member = [
        format!("--data-dir={}", at("etcd")),
        format!("--initial-cluster=default={peers}"),
        format!("--initial-advertise-peer-urls={peers}"),
    ];
    // Before 3.5, etcdctl has etcdutl's commands.
    let etcdutl = etcd::binaries("etcdutl").next().unwrap_or(etcdctl);
    run(Command::new(etcdutl)
        .args(["snapshot", "restore", &at("out/etcd.snapshot")])
        .args(&member));
    let urls = [
        "--listen-peer-urls",
        &peers,
        "--listen-client-urls",
        &clients,
        "--advertise-client-urls",
        &clients,
    ];
    let _etcd =
        Process::start(Command::new(etcd_binary).args(&member).args(urls), &dir.path().join("log"))
            .unwrap();
    let store = SocketAddr::from(([127, 0, 0, 1], ports.base() + 1));
    let flags = [
        format!("--service-account-key-file={}", at("out/pki/sa.pub")),
        format!("--service-account-signing-key-file={}", at("out/pki/sa.key")),
        format!("--encryption-provider-config={}", at("out/encryption.yaml")),
    ];
    let server = KubeApiserver::start(&binary, &[store], &flags.each_ref().map(String::as_str))
        .await
        .unwrap();
    let stock = server.client().await.unwrap();
    for ((collection, object), (expected, earlier)) in objects.iter().zip(before) {
        let (found, revision) = read(&stock, collection, object).await;
        assert_eq!(found, expected, "{collection}");
        assert!(revision > earlier, "{collection}");
    }
    let review = stock
        .post("/apis/authentication.k8s.io/v1/tokenreviews", &json!({"spec": {"token": token}}))
        .await;
    let review = review.unwrap().success().unwrap();
    assert_eq!(review["status"]["user"]["username"], "system:serviceaccount:default:a", "{review}");
    let (services, mut second) = objects[3].clone();
    second["metadata"]["name"] = "b".into();
    assert_eq!(stock.post(&services, &second).await.unwrap().status, 422, "the node port is taken");
}

#[test]
fn etcdctl_check_perf_passes() {
    let Some(etcdctl) = etcd::required("etcdctl") else { return };
    if std::env::var_os("TRIREME_CHECK_PERF").is_none() {
        tests_skip::skip(
            "etcdctl check perf takes a minute of a quiet machine (TRIREME_CHECK_PERF=1)",
        );
        return;
    }
    let store = Cluster::store(3, "http").expect("a store");
    let urls: Vec<String> = (0..3).map(|index| format!("http://{}", store.etcd(index))).collect();
    let output = Command::new(etcdctl)
        .arg(format!("--endpoints={}", urls.join(",")))
        .args(["check", "perf"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("PASS: Throughput"), "{text}");
}
