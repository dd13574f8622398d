//! `trireme history`, `undo`, `fork` and `kubeconfig --at` on real processes.

#[path = "accidents.rs"]
mod accidents;
#[path = "defaults.rs"]
mod defaults;
#[path = "markers.rs"]
mod markers;
#[path = "saved_files.rs"]
mod saved_files;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tests_e2e::cluster::{Cluster, binary};

const SHOP: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operations/administration/shop.yaml");
const DEFINITION: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
";
const WEBHOOK: &str = "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: budgets}
webhooks:
- name: budgets.example.com
  clientConfig: {url: 'https://ADDRESS/'}
  rules: [{apiGroups: [policy], apiVersions: [v1], resources: [poddisruptionbudgets], operations: [CREATE]}]
  sideEffects: None
  admissionReviewVersions: [v1]
";
const KINDS: &str = "all,controllerrevisions,pvc,pv,configmaps,secrets,serviceaccounts,roles,rolebindings,quota,databases";

/// A cluster, and a shell in its directory with the binary on the path under both of its names.
struct Shell {
    cluster: Cluster,
    bin: PathBuf,
}

impl Shell {
    fn start(nodes: usize) -> Result<Self> {
        Self::of(Cluster::up(1, nodes)?)
    }

    fn of(cluster: Cluster) -> Result<Self> {
        let bin = cluster.dir().join("bin");
        std::fs::create_dir(&bin)?;
        for name in ["trireme", "kubectl-trireme"] {
            std::os::unix::fs::symlink(binary(), bin.join(name))?;
        }
        let shell = Self { cluster, bin };
        shell.until("kubectl get --raw /trireme/v1/history?limit=1")?;
        Ok(shell)
    }

    /// What a script prints; as an error if it fails.
    fn run(&self, script: &str) -> Result<String> {
        let (dir, path) =
            (self.cluster.dir(), format!("{}:{}", self.bin.display(), std::env::var("PATH")?));
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("exec 2>&1\n{script}")]).current_dir(dir).env("PATH", path);
        let output = command
            .env("KUBECONFIG", dir.join("kubeconfig"))
            .env("KUBECACHEDIR", dir.join("cache"))
            .output()?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{script}:\n{said}");
        Ok(said)
    }

    fn until(&self, script: &str) -> Result<String> {
        eventually(|| self.run(script))
    }

    #[track_caller]
    fn says(&self, script: &str, expected: &[&str]) -> String {
        let said = self.run(script).unwrap();
        assert!(
            expected.iter().all(|part| said.contains(part)),
            "{script}: {expected:?} are not all in:\n{said}"
        );
        said
    }

    fn json(&self, script: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(script)?)?)
    }

    fn revision(&self) -> Result<String> {
        Ok(self.json("kubectl get --raw /api/v1/namespaces")?["metadata"]["resourceVersion"]
            .as_str()
            .unwrap_or_default()
            .to_owned())
    }

    /// The objects of `shop` and the volumes, with names in place of UIDs. Of pods only owner and
    /// phase count.
    fn objects(&self) -> Result<BTreeMap<String, Value>> {
        let mut list = self.json(&format!("kubectl -n shop get {KINDS} -o json"))?;
        let name = |object: &Value| {
            format!("{}/{}", object["kind"], object["metadata"]["name"]).replace('"', "")
        };
        let mut items = list["items"].take().as_array().cloned().unwrap_or_default();
        items.push(self.json("kubectl get namespace shop -o json")?);
        let names: Vec<_> = items
            .iter()
            .map(|it| (it["metadata"]["uid"].to_string(), json!(name(it)).to_string()))
            .collect();
        let mut objects = BTreeMap::new();
        for item in &items {
            let text =
                names.iter().fold(item.to_string(), |text, (uid, name)| text.replace(uid, name));
            let mut object: Value = serde_json::from_str(&text)?;
            object["status"] = object["status"]["phase"].take();
            for field in ["resourceVersion", "creationTimestamp", "generation", "managedFields"] {
                object["metadata"][field].take();
            }
            if object["kind"] == "PersistentVolume" {
                object["spec"]["claimRef"]["resourceVersion"].take();
            }
            if object["kind"] == "Pod" {
                let pods = objects
                    .entry(format!("Pods of {}", object["metadata"]["ownerReferences"]))
                    .or_insert(json!([]));
                pods.as_array_mut().expect("a list").push(object["status"].take());
            } else {
                objects.insert(name(item), object);
            }
        }
        Ok(objects)
    }

    fn wait_for_objects(&self, expected: &BTreeMap<String, Value>) -> Result<()> {
        eventually(|| {
            let now = self.objects()?;
            let mut names = now.keys().chain(expected.keys());
            let other = names.find(|name| now.get(*name) != expected.get(*name));
            other.map_or(Ok(()), |name| {
                Err(anyhow::anyhow!(
                    "{name} was\n{}\nand is\n{}",
                    json!(expected.get(name)),
                    json!(now.get(name))
                ))
            })
        })
    }
}

/// Repeats an attempt until it succeeds, for as long as a busy machine may need.
fn eventually<T>(attempt: impl Fn() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < Duration::from_secs(90) => {
                std::thread::sleep(Duration::from_millis(100))
            }
            outcome => return outcome,
        }
    }
}

#[test]
fn a_deleted_namespace_comes_back_equal() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = Shell::start(2)?;
    shell.run(&format!("kubectl create -f - <<EOF{DEFINITION}EOF"))?;
    shell.until(&format!("kubectl apply --server-side -f {SHOP}"))?;
    shell.run(
        r#"k() { kubectl -n shop "$@"; }
        uid=$(k get database orders -o jsonpath={.metadata.uid})
        k patch secret password -p '{"metadata": {"ownerReferences": [{"apiVersion": "example.com/v1", "kind": "Database", "name": "orders", "uid": "'$uid'"}]}}'
        k rollout status deployment/web --timeout=90s
        k set image deployment/web web=nginx:2
        k rollout status deployment/web --timeout=90s
        k rollout status statefulset/db --timeout=90s
        k wait --for=jsonpath={.status.phase}=Bound pvc/data-db-0 --timeout=90s
        k create quota limit --hard=pods=9,configmaps=5"#,
    )?;
    shell.until("test $(kubectl -n shop get pods -o name | wc -l) = 3")?;
    let before = shell.objects()?;
    assert_eq!(
        before
            .keys()
            .filter(|name| name.starts_with("ReplicaSet/") || name.starts_with("PersistentVolume/"))
            .count(),
        3
    );

    let webhook = TcpListener::bind("127.0.0.1:0")?;
    shell.run(&format!(
        "kubectl create -f - <<EOF{}EOF",
        WEBHOOK.replace("ADDRESS", &webhook.local_addr()?.to_string())
    ))?;
    let moment = shell.revision()?;

    // The undo begins while the deletion is under way.
    shell.run("kubectl delete namespace shop --wait=false")?;
    shell.says(
        "kubectl trireme undo namespace/shop --yes",
        &["To undo: admin deleted namespaces/shop", "services/web in shop: restored\n"],
    );
    shell.wait_for_objects(&before)?;
    shell.says("trireme undo namespace/shop --yes", &["There is nothing to do"]);
    // The field managers are back: another value of a field is no conflict.
    shell.run(&format!(
        "sed s/red/blue/ {SHOP} | sed s/nginx:1/nginx:2/ | kubectl apply --server-side -f -"
    ))?;
    shell.says(
        "trireme undo -n shop configmap settings --yes",
        &["- data.colour: \"blue\"", "+ data.colour: \"red\""],
    );

    for (object, dependent) in [
        ("deployment/web", "replicasets.apps/web-"),
        ("crd/databases.example.com", "secrets/password"),
    ] {
        shell.says(
            &format!(
                "kubectl -n shop delete {object} --wait=false; trireme undo -n shop {object} --yes"
            ),
            &[dependent],
        );
    }
    shell.wait_for_objects(&before)?;

    let service = &before["Service/web"]["spec"];
    shell.run(&format!(
        "kubectl -n shop delete service web; kubectl create service clusterip other --tcp=80 --clusterip={}",
        service["clusterIP"]
    ))?;
    shell.says("trireme undo -n shop svc/web --yes", &["it has the new address"]);
    assert_eq!(
        shell.json("kubectl -n shop get service web -o json")?["spec"]["ports"],
        service["ports"]
    );
    check_fork(&shell, &moment, &before, &webhook)
}

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A fork has the objects of its moment but no Secrets, runs pods, and calls no webhook.
fn check_fork(
    shell: &Shell,
    moment: &str,
    before: &BTreeMap<String, Value>,
    webhook: &TcpListener,
) -> Result<()> {
    let mut command = Command::new(binary());
    command.args(["fork", "--at", moment, "--dir", "copy", "--kubeconfig", "kubeconfig"]);
    let mut fork = Running(
        command
            .current_dir(shell.cluster.dir())
            .env("TMPDIR", shell.cluster.dir())
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let mut lines =
        BufReader::new(fork.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
    ensure!(lines.any(|line| line.contains("export KUBECONFIG=")), "the fork has ended");
    const COPY: &str = "kubectl --kubeconfig copy/kubeconfig -n shop";
    assert_eq!(
        shell.json(&format!("{COPY} get service web -o json"))?["spec"],
        before["Service/web"]["spec"]
    );
    assert_eq!(shell.json(&format!("{COPY} get secrets -o json"))?["items"], json!([]));
    shell.run(&format!(
        "{COPY} scale deployment/web --replicas=3; {COPY} rollout status deployment/web --timeout=90s"
    ))?;
    shell.run(&format!(
        "{COPY} create poddisruptionbudget web --selector=app=web --min-available=1"
    ))?;
    webhook.set_nonblocking(true)?;
    assert_eq!(
        webhook.accept().map(drop).map_err(|error| error.kind()),
        Err(ErrorKind::WouldBlock)
    );
    assert_eq!(shell.json("kubectl -n shop get deployment web -o json")?["spec"]["replicas"], 2);
    Ok(())
}

#[test]
fn changes_are_shown_and_undone_with_the_callers_rights() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = Shell::start(0)?;
    shell.run(
        "kubectl create configmap settings --from-literal=a=1 --from-literal=b=1
        kubectl create secret generic login --from-literal=password=swordfish
        kubectl create role maps --resource=configmaps --verb='*'
        kubectl create serviceaccount jane
        kubectl create rolebinding jane --role=maps --serviceaccount=default:jane
        cp kubeconfig jane
        kubectl --kubeconfig jane config set-credentials jane --token=$(kubectl create token jane)
        kubectl --kubeconfig jane config set-context jane --cluster=trireme --user=jane",
    )?;
    const JANE: &str = "--kubeconfig jane --context jane";
    shell.until(&format!("kubectl {JANE} auth can-i patch configmaps"))?;
    let start = shell.revision()?;
    shell.run(&format!(
        r#"kubectl {JANE} patch configmap settings -p '{{"data": {{"a": "2", "b": "\u001b[2J\u009b"}}}}'
        kubectl {JANE} create configmap extra
        kubectl patch configmap settings -p '{{"data": {{"a": "3"}}}}'
        kubectl patch secret login -p '{{"stringData": {{"password": "tuna"}}}}'
        kubectl create -f - <<< '{{"apiVersion": "v1", "kind": "Event", "metadata": {{"name": "e"}}, "involvedObject": {{"namespace": "default"}}, "message": "it \u001b happened"}}'"#
    ))?;

    let jane = "system:serviceaccount:default:jane";
    let changed = format!("{jane} changed configmaps/settings");
    let all = shell.says(
        "trireme history --since 1h",
        &[
            &changed,
            r#"+ data.b: "\u001b[2J\u009b""#,
            "+ data.password: (hidden)",
            r"it \u001b happened",
        ],
    );
    assert!(
        !all.contains(['\x1b', '\u{9b}'])
            && !all.contains("managedFields")
            && !all.contains("note:"),
        "{all}"
    );
    assert!(
        !shell
            .says(&format!("trireme history {JANE}"), &[&changed, "the verb \"history\""])
            .contains("secrets/")
    );
    shell.says(&format!("! trireme history secret/login {JANE}"), &["403"]);
    shell.says(&format!("trireme history cm/settings --at {start}"), &["a: \"1\""]);
    assert!(
        !shell
            .says(&format!("trireme history configmaps --at {start}"), &["configmaps/settings"])
            .contains("extra")
    );
    shell.run(&format!("trireme kubeconfig --at {start} {JANE} >past"))?;
    assert_eq!(
        shell.json("kubectl --kubeconfig past get configmap settings -o json")?["data"],
        json!({"a": "1", "b": "1"})
    );

    // Without --yes nothing changes. What the caller may not write stays as it is.
    let undo = format!("trireme undo --user {jane} --since {start} -n default {JANE}");
    shell.says(
        &format!("! {undo}"),
        &["delete  configmaps/extra", "changed since: data.a", "no --yes", "no Secret in default"],
    );
    let allow = |verbs: &str| {
        format!(
            r#"kubectl patch role maps --type=json -p '[{{"op": "add", "path": "/rules/0/verbs", "value": [{verbs}]}}]'"#
        )
    };
    shell.run(&allow(r#""get", "list", "history", "update""#))?;
    shell.until(&format!("! kubectl {JANE} auth can-i delete configmaps"))?;
    shell.says(
        &format!("! {undo} --yes"),
        &["configmaps/extra in default: FAILED", "forbidden", "the undo is not complete"],
    );
    assert_eq!(
        shell.json("kubectl get configmap settings -o json")?["data"],
        json!({"a": "3", "b": "1"})
    );
    shell.says(
        "kubectl get configmap extra; trireme history cm settings --brief",
        &["trireme-undo/"],
    );

    shell.says(&format!("! trireme history purge cm/settings --yes {JANE}"), &["403"]);
    assert!(
        !shell
            .says(
                "trireme history purge secret/login --yes; trireme history secret/login",
                &["is removed"]
            )
            .contains("created")
    );
    Ok(())
}

#[test]
fn a_flood_of_writes_costs_only_its_own_history() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = Shell::of(Cluster::with_variables(1, 0, &[("TRIREME_HISTORY_BYTES", "2000000")])?)?;
    shell.run(
        "kubectl create configmap settings; kubectl delete configmap settings
        kubectl create namespace tenant
        kubectl -n tenant create configmap trace; kubectl -n tenant delete configmap trace
        head -c 300000 /dev/urandom >large; kubectl -n tenant create secret generic busy --from-file=large",
    )?;
    let moment = shell.revision()?;
    shell
        .run("for n in $(seq 8); do kubectl -n tenant label secret busy n=$n --overwrite; done")?;
    shell.until("trireme history -n tenant secret/busy | grep 'are purged'")?;
    shell.run("trireme undo cm/settings --yes; kubectl get configmap settings")?;
    shell.says(
        "trireme history -n tenant --no-controllers",
        &["admin deleted configmaps/trace", "+ metadata.labels.n: \"8\""],
    );
    shell.says(
        &format!("! trireme undo -n tenant --to {moment} --yes"),
        &["secrets/busy in tenant: its history is purged"],
    );
    shell.says(
        &format!("kubectl get --raw /trireme/at/{moment}/api/v1/secrets"),
        &["1 objects may be missing"],
    );
    shell.says("trireme top --once", &["of 2 MiB, reaching back"]);
    shell.until("kubectl get --raw /metrics | grep -E '^trireme_history_size_bytes 1[0-9]{6}$'")?;
    assert_eq!(
        shell.json("kubectl get --raw '/trireme/v1/history?namespace=tenant&group=apps'")?["items"],
        json!([])
    );
    Ok(())
}

#[test]
fn the_wrong_deletion_procedure_prints_what_it_shows() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = Shell::of(Cluster::with_variables(
        1,
        1,
        &[("TRIREME_HISTORY_EXCLUDE", "events,podtemplates")],
    )?)?;
    let mut said = String::new();
    for block in tests_e2e::pages::blocks("docs/operate/wrong-deletion.md") {
        if block.language == "sh" {
            said = shell.run(&block.text)?;
            continue;
        }
        let mut rest = said.as_str();
        for part in block.text.split(['…', '\n']) {
            (_, rest) = rest
                .split_once(part)
                .unwrap_or_else(|| panic!("line {}: no {part:?} in:\n{said}", block.line));
        }
    }
    ensure!(said.contains("no history is kept of podtemplates,"), "{said}");
    Ok(())
}

#[test]
fn a_restore_without_secrets_deletes_no_volume() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    for encrypted in ["*.example.com", "persistentvolumeclaims"] {
        let config = tempfile::NamedTempFile::new()?;
        let entry = json!({"resources": [encrypted], "providers": [{"aesgcm": {}}]});
        std::fs::write(
            &config,
            json!({"kind": "EncryptionConfiguration", "resources": [entry]}).to_string(),
        )?;
        let variables = [("TRIREME_ENCRYPTION_PROVIDER_CONFIG", &*config.path().to_string_lossy())];
        let lost = Shell::of(Cluster::with_variables(1, 1, &variables)?)?;
        lost.run(&format!(
            "{} shop ledger; trireme snapshot save saved.backup --dir .",
            accidents::SCRIPT
        ))?;
        let volumes = "kubectl get pv -o 'jsonpath={..metadata.name} {..claimRef.name} {..deletionTimestamp}'";
        let before = lost.run(volumes)?;

        let restored = Shell::of(Cluster::from(1, 1, |directory, port| {
            let flags =
                format!("--dir {} --base-port {port} --masters 1 --nodes 1", directory.display());
            lost.says(
                &format!("trireme snapshot restore saved.backup --without-secrets {flags}"),
                &[" is kept "],
            );
            Ok(())
        })?)?;
        if encrypted == "persistentvolumeclaims" {
            restored.until(&format!("CONTINUE=1 {} shop operate", accidents::SCRIPT))?;
        } else {
            assert_eq!(
                restored.run(
                    "kubectl -n shop get pvc,volumesnapshots -o 'jsonpath={..ownerReferences[*]}'"
                )?,
                ""
            );
        }
        restored
            .run("kubectl -n shop wait pvc/shard-0 pvc/shard-1 '--for=jsonpath={.status.phase}=Bound' --timeout=90s")?;
        assert_eq!(restored.run(volumes)?, before);
    }
    Ok(())
}
