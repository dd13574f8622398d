//! The names `etcd` and `kube-apiserver`, started as controller-runtime's envtest starts them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tests_e2e::client::Credentials;
use tests_e2e::ports::Ports;
use tests_e2e::{Client, etcd};

use super::{ok, trireme};

/// Far more than anything here takes, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

/// A process that is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Process {
    fn stop(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).expect("a signal");
        assert!(self.0.wait().expect("it ends").success());
    }
}

/// What envtest prepares: assets, certificates, ports, and a running etcd.
struct Host {
    _etcd: Process,
    directory: tempfile::TempDir,
    ports: Ports,
}

async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

impl Host {
    async fn new() -> Self {
        let (directory, ports) = (tempfile::tempdir().expect("a directory"), Ports::claim());
        let at = |name: &str| directory.path().join(name);
        let printed = ok(&["envtest", at("assets").to_str().expect("UTF-8")]);
        assert_eq!(PathBuf::from(printed.trim()), at("assets").canonicalize().expect("made"));
        // Servers and clients have different CAs, and the servers' is not among the files of the
        // flags.
        for (authority, leaf) in
            [("serving-ca", "apiserver"), ("sa-ca", "sa-signer"), ("client-cert-auth-ca", "admin")]
        {
            let (mut ca, ca_key) = (
                CertificateParams::default(),
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
            );
            ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            ca.distinguished_name.push(DnType::CommonName, authority);
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
            params.distinguished_name.push(DnType::CommonName, leaf);
            params.distinguished_name.push(DnType::OrganizationName, "system:masters");
            let (key, ca_pem) = (
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
                ca.self_signed(&ca_key).expect("signed").pem(),
            );
            let certificate = params.signed_by(&key, &Issuer::new(ca, ca_key)).expect("signed");
            for (name, text) in [
                (format!("{authority}.crt"), ca_pem),
                (format!("{leaf}.crt"), certificate.pem()),
                (format!("{leaf}.key"), key.serialize_pem()),
            ] {
                std::fs::write(at(&name), text).expect("written");
            }
        }
        for (name, flag, is_listed) in
            [("etcd", "--unsafe-no-fsync", true), ("kube-apiserver", "--insecure-port", false)]
        {
            let help =
                Command::new(at("assets").join(name)).arg("--help").output().expect("it runs");
            assert!(help.status.success(), "{name}");
            let text = String::from_utf8_lossy(&help.stdout).into_owned();
            assert_eq!(
                text.lines().any(|line| line.trim_start().starts_with(flag)),
                is_listed,
                "{name}"
            );
        }
        let port = ports.base();
        let etcd = Command::new(at("assets/etcd"))
            .arg(format!("--advertise-client-urls=http://127.0.0.1:{port}"))
            .arg(format!("--data-dir={}", at("etcd").display()))
            .arg(format!("--listen-client-urls=http://127.0.0.1:{port}"))
            .arg(format!("--listen-peer-urls=http://127.0.0.1:{}", port + 1))
            .arg("--unsafe-no-fsync=true")
            .spawn();
        let etcd = Process(etcd.expect("it runs"));
        let health = || {
            let (mut socket, mut answer) =
                (TcpStream::connect(("127.0.0.1", port))?, String::new());
            socket.write_all(b"GET /health HTTP/1.1\r\nhost: etcd\r\nconnection: close\r\n\r\n")?;
            socket.read_to_string(&mut answer).map(|_| answer)
        };
        until("etcd is healthy", async || {
            health().is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"))
        })
        .await;
        Self { _etcd: etcd, directory, ports }
    }

    /// The command of a kube-apiserver on one of the ports.
    fn command(&self, offset: u16, scope: &str) -> Command {
        let (dir, port) = (self.directory.path().display(), self.ports.base() + offset);
        let mut command = Command::new(self.directory.path().join("assets/kube-apiserver"));
        command.env("TRIREME_ENVTEST", scope).env("TRIREME_LOG", "warn").args([
            "--allow-privileged=true".to_owned(),
            "--authorization-mode=RBAC".to_owned(),
            "--bind-address=127.0.0.1".to_owned(),
            format!("--cert-dir={dir}"),
            format!("--client-ca-file={dir}/client-cert-auth-ca.crt"),
            "--disable-admission-plugins=ServiceAccount".to_owned(),
            format!("--etcd-servers=http://127.0.0.1:{}", self.ports.base()),
            format!("--secure-port={port}"),
            format!("--service-account-issuer=https://127.0.0.1:{port}/"),
            format!("--service-account-key-file={dir}/sa-signer.crt"),
            format!("--service-account-signing-key-file={dir}/sa-signer.key"),
            "--service-cluster-ip-range=10.0.0.0/24".to_owned(),
        ]);
        command
    }

    /// Starts a kube-apiserver, and returns the administrator's client once `/healthz` tells
    /// anybody that it is ready.
    async fn start(&self, offset: u16, scope: &str, flags: &[&str]) -> (Process, Client) {
        let mut server = Process(self.command(offset, scope).args(flags).spawn().expect("it runs"));
        let address = SocketAddr::from(([127, 0, 0, 1], self.ports.base() + offset));
        let is_healthy = async || {
            assert_eq!(server.0.try_wait().expect("a status"), None);
            let Ok(anybody) = Client::connect(address, &Credentials::insecure()).await else {
                return false;
            };
            anybody.get("/healthz").await.is_ok_and(|reply| reply.status == 200)
        };
        until("kube-apiserver is healthy", is_healthy).await;
        let [ca, cert, key] = ["serving-ca.crt", "admin.crt", "admin.key"]
            .map(|name| self.directory.path().join(name));
        let admin = Credentials::read(&ca, &cert, &key).expect("credentials");
        (
            server,
            Client::connect(address, &admin).await.expect("the serving certificate is the host's"),
        )
    }
}

/// Null for a path that is not served yet: that answer is plain text.
async fn get(client: &Client, path: &str) -> Value {
    client.get(path).await.expect("an answer").json().unwrap_or_default()
}

async fn create(client: &Client, path: &str, object: Value) -> Value {
    client.post(path, &object).await.expect("an answer").success().expect("created")
}

/// Creates [`WEB`].
async fn create_deployment(client: &Client) {
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "web"}]}});
    let web = json!({"metadata": {"name": "web"}, "spec": {"selector": {"matchLabels": labels}, "template": template}});
    create(client, "/apis/apps/v1/namespaces/default/deployments", web).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_variable_chooses_what_runs_and_data_outlive_a_restart() {
    let host = Host::new().await;
    let (server, client) = host.start(2, "", &[]).await;
    assert_eq!(
        get(&client, "/api/v1/namespaces/default/services/kubernetes").await["spec"]["clusterIP"],
        "10.0.0.1"
    );
    let owner = create(&client, CONFIG_MAPS, json!({"metadata": {"name": "owner"}})).await;
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}]);
    create(&client, CONFIG_MAPS, json!({"metadata": {"name": "owned", "ownerReferences": owners}}))
        .await;
    create(&client, "/api/v1/namespaces", json!({"metadata": {"name": "gone"}})).await;
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    create(
        &client,
        "/api/v1/namespaces/gone/persistentvolumeclaims",
        json!({"metadata": {"name": "c"}, "spec": claim}),
    )
    .await;
    for path in [&format!("{CONFIG_MAPS}/owner"), "/api/v1/namespaces/gone"] {
        client.delete(path).await.expect("an answer").ok().expect("deleted");
    }
    create_deployment(&client).await;

    // A definition is established by the loop that would run the other controllers, so they have
    // had their turn by then.
    let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}]);
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": {"plural": "as", "kind": "A"}, "versions": versions});
    let definition = json!({"metadata": {"name": "as.example.com"}, "spec": spec});
    create(&client, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    until("the custom kind is served", async || {
        get(&client, "/apis/example.com/v1/as").await["kind"] == "AList"
    })
    .await;
    let count = async |client: &Client, path: &str| {
        get(client, path).await["items"].as_array().expect("a list").len()
    };
    assert_eq!(count(&client, CONFIG_MAPS).await, 1);
    assert_eq!(count(&client, "/api/v1/persistentvolumeclaims").await, 1);
    for path in [
        "/api/v1/serviceaccounts",
        "/apis/apps/v1/replicasets",
        "/apis/storage.k8s.io/v1/storageclasses",
    ] {
        assert_eq!(count(&client, path).await, 0, "{path}");
    }
    drop(client);
    server.stop();

    let (server, client) = host.start(3, "gc", &[]).await;
    until("the dependent is collected", async || count(&client, CONFIG_MAPS).await == 0).await;
    until("the namespace is gone", async || {
        get(&client, "/api/v1/namespaces/gone").await["code"] == 404
    })
    .await;
    assert_eq!(count(&client, "/apis/apps/v1/replicasets").await, 0);
    // Killed: what was acknowledged is there without a sync.
    create(&client, CONFIG_MAPS, json!({"metadata": {"name": "last"}})).await;
    drop(server);

    let (_server, client) = host.start(4, "cluster", &[]).await;
    assert_eq!(get(&client, &format!("{CONFIG_MAPS}/last")).await["kind"], "ConfigMap");
    until("the pod runs", async || get(&client, WEB).await["status"]["readyReplicas"] == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_apply_fails_where_it_would_on_kube_apiserver() {
    let host = Host::new().await;
    let (_server, client) = host.start(2, "", &[]).await;
    let version = |name: &str, properties: Value| {
        let schema = json!({"openAPIV3Schema": {"type": "object", "properties": properties}});
        json!({"name": name, "served": true, "storage": name == "v2", "schema": schema})
    };
    let text = json!({"type": "string"});
    let versions =
        [version("v1", json!({"old": text})), version("v2", json!({"old": text, "new": text}))];
    let names = json!({"plural": "as", "kind": "A"});
    let spec =
        json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": versions});
    let definition = json!({"metadata": {"name": "as.example.com"}, "spec": spec});
    create(&client, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    until("the custom kind is served", async || {
        get(&client, "/apis/example.com/v1/as").await["kind"] == "AList"
    })
    .await;
    create(
        &client,
        "/apis/example.com/v1/as",
        json!({"apiVersion": "example.com/v1", "kind": "A", "metadata": {"name": "a"}, "old": "x"}),
    )
    .await;
    let refusal = "failed to convert merged object at version example.com/v1: .new: field not declared in schema";
    for (field, expected) in [("old", Value::Null), ("new", json!(refusal))] {
        let object = json!({"apiVersion": "example.com/v2", "kind": "A", "metadata": {"name": "a"}, field: "x"});
        let path = "/apis/example.com/v2/as/a?fieldManager=m";
        let reply = client
            .send(http::Method::PATCH, path, "application/apply-patch+yaml", object.to_string())
            .await;
        assert_eq!(reply.expect("an answer").json().expect("JSON")["message"], expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stock_controller_manager_and_scheduler_take_over() {
    let [Some(manager), Some(scheduler)] =
        ["kube-controller-manager", "kube-scheduler"].map(etcd::required)
    else {
        return;
    };
    let host = Host::new().await;
    let (dir, port) = (host.directory.path(), host.ports.base() + 2);
    let tokens = "manager,system:kube-controller-manager,1\nscheduler,system:kube-scheduler,2\n";
    std::fs::write(dir.join("tokens"), tokens).expect("written");
    let tokens = format!("--token-auth-file={}", dir.join("tokens").display());
    let (_server, client) =
        host.start(2, "cluster", &["--controllers=", "--scheduler=false", &tokens]).await;
    let start = |program: PathBuf, token: &str, flags: &[&str]| {
        let cluster = json!({"server": format!("https://127.0.0.1:{port}"), "certificate-authority": "serving-ca.crt"});
        let config = json!({
            "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": {"token": token}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}], "current-context": "c",
        });
        std::fs::write(dir.join(token), config.to_string()).expect("written");
        let mut command = Command::new(program);
        command
            .current_dir(dir)
            .args(["--kubeconfig", token, "--secure-port=0"])
            .args(flags)
            .stderr(Stdio::null());
        Process(command.spawn().expect("it runs"))
    };
    let flags = [
        "--use-service-account-credentials",
        "--service-account-private-key-file=sa-signer.key",
        "--flex-volume-plugin-dir=plugins",
    ];
    let _programs = [start(manager, "manager", &flags), start(scheduler, "scheduler", &[])];

    create_deployment(&client).await;
    until("the pod runs", async || get(&client, WEB).await["status"]["readyReplicas"] == 1).await;
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    until("the account exists", async || get(&client, account).await["kind"] == "ServiceAccount")
        .await;
    let metadata =
        json!({"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}});
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    create(&client, "/api/v1/namespaces/default/secrets", secret).await;
    let token = async || {
        get(&client, "/api/v1/namespaces/default/secrets/token").await["data"]["token"].clone()
    };
    until("the Secret has a token", async || token().await.is_string()).await;
    let token = STANDARD.decode(token().await.as_str().expect("a token")).expect("base64");
    let review = json!({"spec": {"token": String::from_utf8(token).expect("text")}});
    let review = create(&client, "/apis/authentication.k8s.io/v1/tokenreviews", review).await;
    assert_eq!(review["status"]["user"]["username"], "system:serviceaccount:default:default");
    client.delete(WEB).await.expect("an answer").ok().expect("deleted");
    until("the pod is collected", async || {
        get(&client, "/api/v1/pods").await["items"] == json!([])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_end_the_start_with_their_reason() {
    let host = Host::new().await;
    for (scope, flag, expected) in [
        ("yes", "--v=2", "TRIREME_ENVTEST is \"yes\": expected api, gc or cluster"),
        ("", "--feature-gate=A=true", "unknown flag: --feature-gate"),
        ("", "--secure-port=high", "invalid argument \"high\" for \"--secure-port\" flag"),
        ("", "--controllers=jobs", "\"jobs\" is not in the list of known controllers"),
        ("", "--tls-cert-file=alone.crt", "both --tls-cert-file and --tls-private-key-file"),
        ("", "--client-ca-file=missing.crt", "missing.crt"),
        (
            "",
            "--service-account-key-file=/dev/null",
            "does not contain any valid RSA or ECDSA public keys",
        ),
    ] {
        let output = host.command(2, scope).arg(flag).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && said.contains(expected), "{flag}: {said}");
    }
    let stock = host.directory.path().join("stock");
    std::fs::create_dir(&stock)
        .and_then(|()| std::fs::write(stock.join("etcd"), "a download"))
        .expect("written");
    let output = trireme(&["envtest", stock.to_str().expect("UTF-8")]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("etcd exists and is not a link"));
    assert_eq!(std::fs::read_dir(stock).expect("a directory").count(), 1);
}
