//! Markers in every protected field and kind, and a search for them in every output and file.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use serde_json::json;
use tests_e2e::cluster::binary;

use super::{DEFINITION, Running, Shell};

/// In Secrets. No output may have it.
const SECRET: &str = "Zq7xKv9wRj4m";
const SECRET_BASE64: &str = "WnE3eEt2OXdSajRt";
/// In objects of the other encrypted kinds. Diffs and audit events show it, but no store or backup
/// does.
const ENCRYPTED: &str = "Hb3nYt8cLf5d";
/// In an object that is not encrypted, to show that the search can read a file.
const PLAIN: &str = "Wg6pDs2uXe1k";

/// Commands that show objects, or report on a cluster.
const COMMANDS: &str = "
trireme history
trireme history -A --status
trireme history secret/login
trireme undo secret/login --dry-run
trireme undo secret/login --yes
kubectl delete secret login
trireme undo secret/login --yes
trireme top --once
trireme health
trireme cluster status
trireme doctor --bundle bundle.tgz || test -s bundle.tgz
tar -xOzf bundle.tgz
trireme snapshot save saved --history
trireme snapshot inspect saved
trireme snapshot inspect saved -o json
trireme snapshot restore saved --secrets-key m1/tls/secrets.key --dir restored
trireme import --check
trireme import --output imported --encryption-provider-config m1/encryption
trireme export --for kube-apiserver --tls-dir m1/tls --backup saved --encryption-provider-config m1/encryption exported
trireme keys reencrypt m1/tls/secrets.key
trireme certs issue --authority=authority --admin=issued --master=m9=m9
trireme certs client --authority=authority --user=jane --out=jane
trireme certs kubeconfig --admin=issued
trireme certs show m1/tls/apiserver.crt
trireme certs revoke --user=jane --yes
trireme certs revocations
kubectl get events -A -o yaml
kubectl get --raw /metrics
kubectl get --raw /trireme/cluster";

fn start() -> Result<Shell> {
    let shell = Shell::start(0)?;
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "RequestResponse"}]});
    let provider = json!({"aesgcm": {"keys": [{"name": "k", "secret": "A".repeat(32)}]}});
    let encryption = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets", "configmaps", "*.example.com"], "providers": [provider]}],
    });
    std::fs::write(shell.cluster.dir().join("m1/policy"), policy.to_string())?;
    std::fs::write(shell.cluster.dir().join("m1/encryption"), encryption.to_string())?;

    let flags = "up -- --audit-policy-file={dir}/policy --audit-log-path={dir}/audit --log=debug,openraft=error,h2=error \
        --encryption-provider-config={dir}/encryption --backup-to={dir}/backups";
    shell.cluster.local(&["stop", "m1"])?;
    shell.cluster.local(&flags.split(' ').collect::<Vec<_>>())?;
    Ok(shell)
}

/// Writes two versions of each object.
fn plant(shell: &Shell) -> Result<()> {
    shell.run(&format!("kubectl create -f - <<<'{DEFINITION}'"))?;
    shell.until("kubectl get databases")?;
    for version in ["1111", "2222"] {
        let secret = format!("{SECRET}{version}");
        let encrypted = format!("{ENCRYPTED}{version}");
        let list = json!({"apiVersion": "v1", "kind": "List", "items": [
            {
                "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login", "annotations": {"copy": secret}},
                "data": {"a": format!("{SECRET_BASE64}{version}")}, "stringData": {"b": secret},
            },
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"a": encrypted}},
            {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "db"}, "spec": {"a": encrypted}},
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "open", "annotations": {"a": PLAIN}}},
        ]});
        shell.run(&format!("kubectl apply --validate=false -f - <<<'{list}'"))?;
    }
    Ok(())
}

#[test]
fn protected_values_reach_no_output_and_no_file() -> Result<()> {
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let shell = start()?;
    plant(&shell)?;
    let moment = shell.revision()?;

    // These ask for the values. Their audit events must not have them.
    for command in [
        "kubectl get secrets -o yaml",
        "trireme history -o json",
        &format!("trireme history secret/login --at {moment}"),
    ] {
        shell.says(command, &[SECRET, SECRET_BASE64]);
    }
    for command in COMMANDS.trim().lines() {
        let output = shell.run(command)?;
        assert!(
            !output.contains(SECRET) && !output.contains(SECRET_BASE64),
            "{command}:\n{output}"
        );
    }

    let mut command = Command::new(binary());
    command.args([
        "fork",
        "--at",
        &moment,
        "--with-secrets",
        "--dir=copy",
        "--kubeconfig=kubeconfig",
    ]);
    command.current_dir(shell.cluster.dir()).env("TMPDIR", shell.cluster.dir());
    let mut fork = Running(command.stdout(Stdio::piped()).spawn()?);
    let mut lines =
        BufReader::new(fork.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
    ensure!(lines.any(|line| line.contains("export KUBECONFIG=")), "the fork has ended");
    shell.says(
        "kubectl --kubeconfig copy/kubeconfig label secret/login cm/settings a=b -o yaml",
        &[SECRET, ENCRYPTED],
    );
    drop(fork);
    shell.cluster.local(&["stop", "m1"])?;

    let files_with = |marker: &str| shell.run(&format!("grep -rlF {marker} . || test $? = 1"));
    assert_eq!(files_with(SECRET)? + &files_with(SECRET_BASE64)?, "");
    assert_eq!(files_with(ENCRYPTED)?, "./m1/audit\n");
    let readable = files_with(PLAIN)?;
    for file in ["m1/data/", "saved", "restored/", "imported", "exported/"] {
        assert!(readable.contains(file), "{file} is not in {readable}");
    }
    Ok(())
}
