//! Undo while controllers run: known accidents, and random ones. `TRIREME_UNDO_SEEDS=0..100`
//! chooses the seeds.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use tests_e2e::cluster::binary;

use super::{Running, Shell, eventually};

pub(super) const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/operations/administration/accidents.sh");
/// Functions of the script.
const KNOWN: &[&str] = &[
    "pruned_namespace",
    "prune_across_namespaces",
    "helm_release",
    "storage_in_use",
    "scaled_database",
    "canary",
    "held_by_finalizer",
    "finalizer_deletes_workloads",
    "cluster_objects",
    "half_finished_job",
    "replaced_release",
    "admission_is_not_back",
    "leaked_password",
    "large_plan",
    "scaled_ledger",
];
/// A random accident is a few of these.
const MISTAKES: &[&str] = &[
    "k delete namespace $ns --wait=false",
    "k delete sts/db --wait=false",
    "k delete sts/db deployment/web --cascade=orphan --wait=false",
    "k delete sts/db deployment/web --cascade=foreground --wait=false",
    "k delete pvc --all --wait=false",
    "k delete pvc/data-db-0 pod/db-0 --wait=false",
    "k scale sts/db --replicas=0",
    "k scale sts/db --replicas=1; k scale sts/db --replicas=2",
    "k set image sts/db deployment/web '*=bad'",
    "k delete secret/login; k create secret generic login --from-literal=password=new",
    "k label configmap/settings wrong=yes; k create configmap extra",
];
/// It begins with a few of these, which concern the operator of `operator.sh`.
const OPERATOR_MISTAKES: &[&str] = &[
    "scale_ledger 1",
    "scale_ledger 0",
    "run_hook 2",
    "rotate_snapshots",
    "k delete pvc/shard-1",
    "k delete ledger/main",
];
const SNAPSHOTS: &str = "volumesnapshots.snapshot.storage.k8s.io";

#[test]
fn known_accidents_end_as_the_person_wanted() -> Result<()> {
    if tests_skip::lacks(&["kubectl", "helm"]) {
        return Ok(());
    }
    let shell = Shell::start(2)?;
    let outcomes =
        KNOWN.iter().map(|name| shell.run(&format!("{SCRIPT} {} {name}", name.replace('_', "-"))));
    let failures: Vec<String> =
        outcomes.filter_map(|outcome| Some(outcome.err()?.to_string())).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn an_interrupted_undo_of_a_random_accident_converges() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let seeds = std::env::var("TRIREME_UNDO_SEEDS").unwrap_or_else(|_| "0..3".to_owned());
    let (first, end) = seeds.split_once("..").context("TRIREME_UNDO_SEEDS is FIRST..END")?;
    let shell = Shell::start(2)?;
    (first.parse()?..end.parse()?)
        .try_for_each(|seed| random_accident(&shell, seed).with_context(|| format!("seed {seed}")))
}

/// What users have set, and the volume of each claim.
fn state(shell: &Shell, namespace: &str) -> Result<Value> {
    let list = shell.json(&format!(
        "kubectl -n {namespace} get sts,deployments,configmaps,secrets,pvc,ledgers -o json"
    ))?;
    let describe = |object: &Value| {
        let meta = &object["metadata"];
        json!([
            meta["name"],
            meta["labels"],
            meta["deletionTimestamp"],
            meta["ownerReferences"][0]["name"],
            object["spec"],
            object["data"],
            object["status"]["phase"],
            object["status"]["readyReplicas"]
        ])
    };
    Ok(list["items"].as_array().into_iter().flatten().map(describe).collect())
}

fn random_accident(shell: &Shell, seed: u64) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    let namespace = format!("shop-{seed}");
    shell.run(&format!("{SCRIPT} {namespace} shop"))?;
    let script = format!("CONTINUE=1 {SCRIPT} {namespace}");
    shell.run(&format!("{script} ledger"))?;
    // The operator acts between all other steps. Its writes fail in a namespace that is being
    // deleted.
    let operate = || shell.run(&format!("{script} operate 2>/dev/null || true"));
    let before = state(shell, &namespace)?;
    let moment = shell.revision()?;
    let mut story = String::new();
    for _ in 0..random.random_range(1..=3) {
        let mistake = OPERATOR_MISTAKES[random.random_range(0..OPERATOR_MISTAKES.len())];
        story += &shell.run(&format!("echo {mistake}; {script} {mistake} 2>/dev/null || true"))?;
        story += &operate()?;
    }
    for _ in 0..random.random_range(1..=3) {
        let mistake = MISTAKES[random.random_range(0..MISTAKES.len())];
        // An earlier mistake may have deleted the object.
        story += &shell.run(&format!(
            r#"ns={namespace}; k() {{ echo "$@"; kubectl -n $ns "$@" || true; }}; {mistake}"#
        ))?;
        std::thread::sleep(Duration::from_millis(random.random_range(0..800)));
    }
    let choice = match random.random() {
        true => format!("--to {moment}"),
        false => format!("--user admin --since {}", moment.parse::<u64>()? + 1),
    };
    let mut undo = format!("undo --yes -n {namespace} {choice}");
    for _ in 0..random.random_range(0..4) {
        let mut command = Command::new(binary());
        command.args(undo.split(' ')).env("KUBECONFIG", shell.cluster.dir().join("kubeconfig"));
        let mut killed = Running(command.stdout(Stdio::piped()).spawn()?);
        // After some of its writes, however slow the machine is.
        let lines = BufReader::new(killed.0.stdout.as_mut().context("a pipe")?)
            .lines()
            .map_while(Result::ok);
        lines.filter(|line| !line.starts_with(' ')).nth(random.random_range(1..5));
        std::thread::sleep(Duration::from_millis(random.random_range(0..30)));
        drop(killed);
        story += &operate()?;
    }
    let mut outcome = shell.run(&format!("trireme {undo}"));
    // A snapshot that went with its owner or its namespace is lost, and the user has to accept
    // that.
    if outcome
        .as_ref()
        .is_err_and(|said| said.to_string().contains(&format!("--exclude {SNAPSHOTS}")))
    {
        undo += &format!(" --exclude {SNAPSHOTS}");
        outcome = shell.run(&format!("trireme {undo}"));
    }
    // Undo deletes no pod that has lost its controller, and names it for the user to delete.
    let said = outcome.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let orphans = said
        .lines()
        .filter_map(|line| line.strip_suffix(" uses; delete that pod first")?.rsplit(' ').next());
    let orphans = orphans.collect::<Vec<_>>().join(" ");
    if !orphans.is_empty() && story.contains("--cascade=orphan") {
        outcome =
            shell.run(&format!("kubectl -n {namespace} delete pod {orphans} && trireme {undo}"));
    }
    story += &outcome.context(story.clone())?;
    shell.run(&format!("{script} operate"))?;
    eventually(|| {
        let after = state(shell, &namespace)?;
        ensure!(after == before, "{story}{undo}\nbefore: {before}\nafter:  {after}");
        Ok(())
    })?;
    shell.says(&format!("trireme {undo}"), &["There is nothing to do"]);
    for kind in [SNAPSHOTS, "jobs"] {
        let writes =
            shell.says(&format!("trireme history -n {namespace} {kind} --brief"), &["created"]);
        ensure!(!writes.contains("trireme-undo/"), "{story}{undo} wrote {kind}:\n{writes}");
    }
    Ok(())
}
