//! `trireme import` of a stock control plane (`fixtures/stock/up.sh`), with the commands of the
//! manual's page.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tests_e2e::cluster::binary;
use tests_e2e::pages;

const PROGRAMS: [&str; 8] = [
    "etcd",
    "etcdctl",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubectl",
    "openssl",
    "curl",
];
/// The control plane settles within some 20 s, and within a minute on a busy machine.
const PATIENCE: Duration = Duration::from_secs(600);
const SNAPSHOT: &str = "--etcd-snapshot etcd.db --encryption-provider-config encryption.yaml";
/// What the restored cluster must serve as the old one does.
const COMPARED: &str = "/api/v1/nodes /api/v1/persistentvolumes /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    /apis/networking.k8s.io/v1/ipaddresses /apis/storage.k8s.io/v1/volumeattachments /apis/apps/v1/controllerrevisions
    /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations /apis/example.com/v2/widgets /api/v1/pods /api/v1/secrets
    /api/v1/persistentvolumeclaims /api/v1/namespaces/shop/configmaps /api/v1/namespaces/shop/services /apis/apps/v1/deployments
    /apis/apps/v1/replicasets /apis/apps/v1/statefulsets /apis/apps/v1/daemonsets /apis/batch/v1/jobs /apis/batch/v1/cronjobs
    /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices /apis/policy/v1/poddisruptionbudgets /api/v1/resourcequotas";
/// Operations in one of etcd's transactions.
const BATCH: usize = 100;

/// The old cluster, and the directory in which all commands run.
struct Stock {
    script: Child,
    dir: tempfile::TempDir,
}

impl Stock {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(binary(), dir.path().join("trireme")).unwrap();
        let log = std::fs::File::create(dir.path().join("up.log")).unwrap();
        let mut up = Command::new(pages::root().join("tests/e2e/fixtures/stock/up.sh"));
        up.current_dir(dir.path())
            .env("TRIREME_BIN", binary())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let (mut stock, begun) =
            (Self { script: up.process_group(0).spawn().unwrap(), dir }, Instant::now());
        while !stock.path("settled").exists() {
            let is_alive = stock.script.try_wait().unwrap().is_none();
            assert!(is_alive && begun.elapsed() < PATIENCE, "{}", stock.run("tail -n 20 *.log"));
            std::thread::sleep(Duration::from_millis(100));
        }
        stock
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a script. A restored cluster gets no controllers, so that its objects stay as they were
    /// imported.
    fn command(&self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-euo", "pipefail", "-c", script]).current_dir(self.dir.path());
        bash.env(
            "PATH",
            format!("{}:{}", self.dir.path().display(), std::env::var("PATH").unwrap()),
        );
        bash.envs([
            ("KUBECACHEDIR", "cache"),
            ("TRIREME_CONTROLLERS", ""),
            ("TRIREME_SCHEDULER", "false"),
        ]);
        bash.env_remove("TRIREME_DIR");
        bash
    }

    /// Standard output of a script that succeeds, or all that a failed one said.
    fn attempt(&self, script: &str) -> Result<String, String> {
        let output = self.command(script).output().unwrap();
        let [said, errors] =
            [output.stdout, output.stderr].map(|part| String::from_utf8_lossy(&part).into_owned());
        if output.status.success() { Ok(said) } else { Err(said + &errors) }
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        self.attempt(script).unwrap_or_else(|said| panic!("{script}\n{said}"))
    }

    #[track_caller]
    fn refuses(&self, script: &str, why: &str) {
        let said = self.attempt(script).expect_err(script);
        assert!(said.contains(why), "{script}\n{said}");
    }

    /// A call of etcd's JSON gateway.
    fn etcd(&self, call: &str, body: &Value) -> Value {
        let mut curl = self
            .command(&format!("curl -sSf --noproxy '*' -d @- http://127.0.0.1:2379/v3/kv/{call}"));
        let mut curl = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        curl.stdin.take().unwrap().write_all(body.to_string().as_bytes()).unwrap();
        serde_json::from_slice(&curl.wait_with_output().unwrap().stdout).unwrap()
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        // Either may have ended already.
        let _ = self.attempt("trireme local down --dir imported");
        let _ = kill_process_group(Pid::from_child(&self.script), Signal::KILL);
        let _ = self.script.wait();
    }
}

#[test]
fn a_stock_cluster_is_rehearsed_and_imported() {
    if tests_skip::lacks(&PROGRAMS) || !tests_skip::is_in_namespace() {
        return;
    }
    let stock = Stock::start();
    // The stock controllers may still have work, which ours would finish. A fault of ours shows in
    // every attempt.
    let blocks =
        pages::blocks("docs/operate/import.md").into_iter().filter(|block| block.language == "sh");
    let (rehearsals, others): (Vec<_>, Vec<_>) =
        blocks.map(|block| block.text).partition(|text| text.contains("--rehearse"));
    let rehearsed = (0..5).find_map(|_| stock.attempt(&rehearsals.concat()).ok());
    let said = rehearsed.unwrap_or_else(|| stock.run(&rehearsals.concat()));
    assert!(
        said.contains("the controllers change nothing else")
            && said.contains("ip-range=10.100.0.0/20"),
        "{said}"
    );

    let said = stock.run(&others.concat());
    let revision = said
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("read ")?.split(" at revision ").nth(1))
        .expect(&said);
    check_objects(&stock, revision.parse().unwrap());
    let create = "kubectl --kubeconfig imported/kubeconfig create service";
    stock.refuses(
        &format!("{create} nodeport b --tcp=80 --node-port=30080"),
        "port is already allocated",
    );
    stock.refuses(
        &format!("{create} clusterip b --tcp=80 --clusterip=10.100.0.80"),
        "IP is already allocated",
    );

    stock.refuses(
        "trireme import --etcd-snapshot etcd.db --output b",
        "give kube-apiserver's --encryption-provider-config",
    );
    stock.refuses(&format!("trireme import {SNAPSHOT} --output old.backup"), "old.backup exists");
    stock.refuses(
        &format!("truncate -s -4096 etcd.db; trireme import {SNAPSHOT} --check"),
        "the checksum",
    );
    check_large_import(&stock);
}

/// The restored cluster has the objects that the old one had at the snapshot's revision, at higher
/// revisions.
fn check_objects(stock: &Stock, revision: u64) {
    for path in COMPARED.split_whitespace() {
        let list = |kubeconfig: &str, query: &str| {
            let list =
                stock.run(&format!("kubectl --kubeconfig {kubeconfig} get --raw '{path}{query}'"));
            serde_json::from_str::<Value>(&list).unwrap()["items"].take()
        };
        let mut old = list(
            "old.kubeconfig",
            &format!("?resourceVersion={revision}&resourceVersionMatch=Exact"),
        );
        let new = list("imported/kubeconfig", "");
        let (old, new) = (old.as_array_mut().unwrap(), new.as_array().unwrap());
        assert!(
            !old.is_empty() && old.len() == new.len(),
            "{path}: {} objects became {}",
            old.len(),
            new.len()
        );
        for (old, new) in old.iter_mut().zip(new) {
            let version = &mut old["metadata"]["resourceVersion"];
            *version = (version.as_str().unwrap().parse::<u64>().unwrap() + 1_000_000_000)
                .to_string()
                .into();
            if path.ends_with("statefulsets") {
                // A default that 1.34 does not have.
                old["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = 1.into();
            }
            // A local cluster lacks the report's --cloud-provider=external, and gives load
            // balancers addresses.
            assert!(old == new || old["spec"]["type"] == "LoadBalancer", "{path}:\n{old}\n{new}");
        }
    }
    stock.refuses("grep -q b3BlbnNlc2FtZQ old.backup", "");
    let said = stock
        .run("trireme snapshot restore etcd.db --dir opaque --masters 1 --base-port 8000 2>&1");
    assert!(
        said.contains("--store-only") && said.contains("trireme import --etcd-snapshot etcd.db"),
        "{said}"
    );
}

/// Imports many copies of a running pod, and kills another import of them.
fn check_large_import(stock: &Stock) {
    let pods: usize =
        std::env::var("TRIREME_IMPORT_PODS").map_or(1000, |count| count.parse().unwrap());
    let [key, range_end] =
        ["/registry/pods/shop/web-", "/registry/pods/shop/web."].map(|key| STANDARD.encode(key));
    let stored = stock.etcd("range", &json!({"key": key, "range_end": range_end}))["kvs"][0].take();
    let [key, mut pod] =
        ["key", "value"].map(|field| STANDARD.decode(stored[field].as_str().unwrap()).unwrap());
    let end_of_name = &key[key.len() - 8..];
    let at = pod.windows(8).position(|bytes| bytes == end_of_name).unwrap();
    for first in (0..pods).step_by(BATCH) {
        let put = |number: usize| {
            pod[at..at + 8].copy_from_slice(format!("{number:08}").as_bytes());
            // Under keys that kube-apiserver does not watch: the import goes by the value.
            json!({"request_put": {"key": STANDARD.encode(format!("/registry/copies/{number}")), "value": STANDARD.encode(&pod)}})
        };
        stock.etcd(
            "txn",
            &json!({"success": (first..pods.min(first + BATCH)).map(put).collect::<Vec<_>>()}),
        );
    }
    stock.run("etcdctl snapshot save etcd.db; mkdir killed");
    let start = |output: &str| {
        stock
            .command(&format!("exec trireme import {SNAPSHOT} --output {output}"))
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    };

    let (mut import, begun, mut peak_kib) = (start("large.backup"), Instant::now(), 0);
    while import.try_wait().unwrap().is_none() {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", import.id())).unwrap_or_default();
        let heap = status.lines().find_map(|line| {
            line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse().ok()
        });
        peak_kib = peak_kib.max(heap.unwrap_or(0));
        std::thread::sleep(Duration::from_millis(5));
    }
    let figures = format!(
        "{pods} pods of {} bytes in {:.1?}, with {} MiB of memory\n",
        pod.len(),
        begun.elapsed(),
        peak_kib >> 10
    );
    // The harness hides what a test prints.
    if std::env::var_os("TRIREME_IMPORT_PODS").is_some() {
        std::fs::write(pages::root().join("target/import.txt"), &figures).unwrap();
    }
    assert!(peak_kib < (100 << 10) + pods / 2, "{figures}");
    let summary: Value =
        serde_json::from_str(&stock.run("trireme snapshot inspect large.backup -o json")).unwrap();
    assert!(summary["byResource"]["pods"]["keys"].as_u64().unwrap() > pods as u64, "{summary}");

    let mut import = start("killed/b");
    while import.try_wait().unwrap().is_none() && !has_written(import.id(), &stock.path("killed")) {
        std::thread::sleep(Duration::from_millis(1));
    }
    import.kill().unwrap();
    import.wait().unwrap();
    // On a busy machine the signal may come when all is done.
    stock.run("if [ -e killed/b ]; then trireme snapshot inspect killed/b; else [ -z \"$(ls -A killed | grep -v b.key)\" ]; fi");
}

/// Whether a process has a file with contents open in a directory.
fn has_written(pid: u32, dir: &Path) -> bool {
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    files.any(|file| {
        file.read_link().is_ok_and(|to| to.starts_with(dir))
            && file.metadata().is_ok_and(|it| it.len() > 0)
    })
}
