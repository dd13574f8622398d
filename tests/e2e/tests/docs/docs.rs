//! The commands in README and docs, run as printed: every block marked `sh`, page by page, in
//! order.
//!
//! A block may name its requirements after `sh` (```` ```sh grpcurl ````), and is skipped where one
//! is missing. Two words name the test that runs it: `apart` for clusters beside the first,
//! `docker` for tests/compose.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests_e2e::Cluster;
use tests_e2e::cluster::binary;
use tests_e2e::pages::{self, Block, root};
use tests_e2e::ports::Ports;

/// Pages that begin with `./x up`.
const FROM_THE_START: &[&str] =
    &["README.md", "docs/start/local.md", "docs/operate/membership.md", "docs/operate/secrets.md"];
/// Pages with programs in Python.
const WITH_PYTHON: &[&str] = &["README.md", "docs/reference/client-libraries.md"];
/// Pages whose commands need a cluster.
const WITH_A_CLUSTER: &[&str] = &[
    "docs/operate/authentication.md",
    "docs/operate/authorization.md",
    "docs/operate/backups.md",
    "docs/operate/certificates.md",
    "docs/operate/history.md",
    "docs/operate/manual-install.md",
    "docs/operate/monitoring.md",
    "docs/operate/restore.md",
    "docs/reference/admission.md",
    "docs/reference/configuration.md",
    "docs/reference/etcd.md",
    "docs/reference/kubelet.md",
    "docs/start/clients.md",
    "docs/start/envtest.md",
];
/// Pages whose blocks marked `systemd` are run by tests/machines/lifecycle/test_disasters.py.
const DISASTERS: [&str; 2] = ["docs/operate/lost-cluster.md", "docs/operate/stolen-key.md"];
/// Pages that also start clusters beside the first, in blocks marked `apart`.
const APART: [&str; 2] = ["docs/operate/restore.md", "docs/reference/etcd.md"];
/// Pages with blocks marked `systemd`: tests/machines/lifecycle/test_start_pages.py runs those of
/// the start pages, and tests/machines/migration.py runs those of migrate.md.
const WITH_SYSTEMD: &[&str] = &[
    "README.md",
    "docs/operate/migrate.md",
    "docs/start/one-machine.md",
    "docs/start/three-machines.md",
];
/// Pages whose blocks marked `systemd` are run by tests/machines/lifecycle/test_repairs.py.
const REPAIRS: [&str; 3] =
    ["docs/operate/certificates.md", "docs/operate/membership.md", "docs/operate/reconfigure.md"];
/// Pages whose blocks marked `systemd` are run by tests/machines/lifecycle/test_runbooks.py.
const RUNBOOKS: [&str; 3] =
    ["docs/operate/lost-master.md", "docs/operate/lost-quorum.md", "docs/operate/full-store.md"];
/// Pages whose blocks marked `docker` are run by tests/compose.
const WITH_DOCKER: &[&str] = &[
    "README.md",
    "docs/operate/compose.md",
    "docs/start/chaos.md",
    "docs/start/compose.md",
    "docs/start/control-plane.md",
];
/// Directories of the clusters that the pages start.
const CLUSTERS: [&str; 3] = [".trireme", "store", ".restored"];

/// The blocks of commands that need neither a cluster of their own nor containers.
fn blocks(page: &str) -> Vec<Block> {
    let is_ordinary = |block: &Block| {
        block.language == "sh"
            && !["apart", "docker", "containers", "systemd"].iter().any(|need| block.needs(need))
    };
    pages::blocks(page).into_iter().filter(is_ordinary).collect()
}

/// `PATH` with the directory of `TRIREME_PEERS` at its end: installed programs come first.
fn path_and_peers() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    std::env::var("TRIREME_PEERS").map_or_else(|_| path.clone(), |peers| format!("{path}:{peers}"))
}

fn has(need: &str) -> bool {
    let asked = match need {
        "python3-kubernetes" => "python3 -c 'import kubernetes'".to_owned(),
        // client-go takes minutes to compile.
        "trireme-test-go" => "command -v go && [ -n \"${TRIREME_TEST_GO:-}\" ]".to_owned(),
        "trireme-test-clients" => {
            "command -v npm && command -v mvn && [ -n \"${TRIREME_TEST_CLIENTS:-}\" ]".to_owned()
        }
        program => format!("command -v {program}"),
    };
    let output = Command::new("sh").args(["-c", &asked]).env("PATH", path_and_peers()).output();
    output.is_ok_and(|output| output.status.success())
}

/// A working directory like the tree's: links to docs, deploy and server, the binary on the path,
/// and an `./x` for local clusters.
struct WorkingDirectory {
    directory: tempfile::TempDir,
}

impl WorkingDirectory {
    fn new(base_port: Option<u16>) -> Self {
        let directory =
            tempfile::Builder::new().prefix("trireme-docs-").tempdir().expect("a directory");
        let at = |name: &str| directory.path().join(name);
        for name in ["docs", "deploy", "server"] {
            std::os::unix::fs::symlink(root().join(name), at(name)).expect("a link");
        }
        std::fs::create_dir_all(at("target/release")).expect("a directory");
        std::os::unix::fs::symlink(binary(), at("target/release/trireme")).expect("a link");
        let ports = base_port.map_or_else(String::new, |port| format!(" --base-port {port}"));
        // `./x build` does nothing: the binary exists. With `--dir` the page names the ports
        // itself.
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in\n  build | test) exit 0;;\n  up*--dir*) exec target/release/trireme local \"$@\";;\n  \
             up*) shift; exec target/release/trireme local up{ports} \"$@\";;\n  \
             *) exec target/release/trireme local \"$@\";;\nesac\n"
        );
        std::fs::write(at("x"), script).expect("written");
        std::fs::set_permissions(at("x"), std::fs::Permissions::from_mode(0o755))
            .expect("executable");
        Self { directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs the blocks of a page in one shell.
    fn run(&self, page: &str, blocks: &[Block], kubeconfig: Option<&Path>) {
        let mut script = String::from("set -euo pipefail\nexport KUBECACHEDIR=$PWD/cache\n");
        for block in blocks {
            let tools = block.needs.iter().map(String::as_str).filter(|need| *need != "apart");
            let missing: Vec<&str> = tools.filter(|need| !has(need)).collect();
            if !missing.is_empty() {
                tests_skip::skip(format_args!(
                    "{page}:{} needs {}",
                    block.line,
                    missing.join(", ")
                ));
                continue;
            }
            script.push_str(&format!(
                "echo '--- {page}:{}' >&2\nset -x\n{}{{ set +x; }} 2>/dev/null\n",
                block.line, block.text
            ));
        }
        let bin = self.path("target/release");
        let mut command = Command::new("bash");
        command
            .args(["-c", &script])
            .current_dir(self.directory.path())
            .env("PATH", format!("{}:{}", bin.display(), path_and_peers()))
            .env_remove("TRIREME_DIR")
            .env_remove("TRIREME_BACKUP_TO")
            .env_remove("KUBECONFIG");
        if let Some(kubeconfig) = kubeconfig {
            command.env("KUBECONFIG", kubeconfig);
        }
        let output = command.output().expect("bash");
        let said = [output.stdout, output.stderr]
            .map(|part| String::from_utf8_lossy(&part).into_owned())
            .concat();
        assert!(output.status.success(), "{said}");
    }
}

impl Drop for WorkingDirectory {
    /// Stops clusters that a failed page left running, but not one that is only linked here.
    fn drop(&mut self) {
        for name in CLUSTERS {
            let cluster = self.path(name);
            if cluster.exists() && !cluster.is_symlink() {
                // It may not run, and the test's result is known already.
                let _ = Command::new(binary())
                    .args(["local", "--dir"])
                    .arg(cluster)
                    .arg("down")
                    .output();
            }
        }
    }
}

#[test]
fn readme_commands_work() {
    check_page("README.md");
}

#[test]
fn local_cluster_commands_work() {
    check_page("docs/start/local.md");
}

#[test]
fn membership_commands_work() {
    check_page("docs/operate/membership.md");
}

#[test]
fn key_rotation_commands_work() {
    check_page("docs/operate/secrets.md");
}

fn check_page(page: &str) {
    if tests_skip::lacks(&["kubectl"]) {
        return;
    }
    let ports = Ports::claim();
    let working = WorkingDirectory::new(Some(ports.base()));
    let blocks = blocks(page);
    assert!(!blocks.is_empty(), "the blocks of {page} are found");
    working.run(page, &blocks, None);
}

/// Further clusters, on free ports instead of the printed ones.
#[test]
fn commands_for_further_clusters_work() {
    for page in APART {
        let ports = [Ports::claim(), Ports::claim()];
        let [first, second] = ports.each_ref().map(Ports::base);
        let working = WorkingDirectory::new(Some(first));
        let mut apart: Vec<Block> =
            pages::blocks(page).into_iter().filter(|block| block.needs("apart")).collect();
        assert!(!apart.is_empty(), "the blocks of {page} are found");
        for block in &mut apart {
            for offset in [0, 20, 21, 22] {
                block.text = block
                    .text
                    .replace(&(7000 + offset).to_string(), &(second + offset).to_string());
            }
        }
        let up = Block {
            line: 0,
            language: "sh".to_owned(),
            needs: Vec::new(),
            text: "./x up\n".to_owned(),
        };
        apart.insert(0, up);
        working.run(page, &apart, None);
    }
}

#[test]
fn docs_commands_work() {
    if tests_skip::lacks(&["kubectl"]) {
        return;
    }
    let cluster = Cluster::up(3, 2).expect("a cluster");
    for page in WITH_A_CLUSTER {
        let working = WorkingDirectory::new(None);
        std::os::unix::fs::symlink(cluster.dir(), working.path(".trireme")).expect("a link");
        working.run(page, &blocks(page), Some(&cluster.dir().join("kubeconfig")));
    }
}

/// Every block of commands is run by a test here, and no block of `text` holds commands.
#[test]
fn every_command_block_is_run_by_a_test() {
    let known = [
        "curl",
        "helm",
        "grpcurl",
        "python3-kubernetes",
        "trireme-test-go",
        "trireme-test-clients",
        "etcdctl",
    ];
    for page in pages::all() {
        for block in pages::blocks(&page) {
            let at = format!("{page}:{}", block.line);
            match block.language.as_str() {
                "sh" => {
                    let runs =
                        FROM_THE_START.iter().chain(WITH_A_CLUSTER).any(|known| page == *known)
                            || ["docker", "systemd"].iter().any(|need| block.needs(need));
                    // operations/administration/undo.rs runs this page, and compares its output.
                    let runs = runs || page == "docs/operate/wrong-deletion.md";
                    // tests/store/import runs this page beside a stock control plane.
                    let runs = runs || page == "docs/operate/import.md";
                    assert!(runs, "{at}: no test runs the blocks of this page");
                    for need in &block.needs {
                        let is_run = match need.as_str() {
                            "systemd" if RUNBOOKS.contains(&page.as_str()) => true,
                            "apart" => APART.contains(&page.as_str()),
                            "systemd" if DISASTERS.contains(&page.as_str()) => true,
                            "docker" => WITH_DOCKER.contains(&page.as_str()),
                            // tests/machines/test_node.py has these commands, with an image that is
                            // made there.
                            "containers" => page == "docs/start/local.md",
                            // tests/machines/lifecycle/test_volume_backups.py runs these.
                            "systemd" if page == "docs/operate/volume-backups.md" => true,
                            // tests/machines/shop.py runs these.
                            "systemd" if page == "docs/start/application.md" => true,
                            "systemd" => {
                                WITH_SYSTEMD.iter().chain(&REPAIRS).any(|known| page == *known)
                            }
                            need => known.contains(&need),
                        };
                        assert!(is_run, "{at}: no test runs what needs {need}");
                    }
                }
                "text" | "yaml" | "toml" | "json" => {
                    let commands = [
                        "$ ",
                        "./x ",
                        "trireme ",
                        "kubectl ",
                        "docker ",
                        "docker-compose ",
                        "cargo ",
                        "etcdctl ",
                    ];
                    let is_command =
                        |line: &&str| commands.iter().any(|command| line.starts_with(command));
                    let command = block.text.lines().find(is_command);
                    assert!(command.is_none(), "{at}: a command that no test runs: {command:?}");
                }
                // tests/e2e/clients/test_manual.py runs these.
                "python" if WITH_PYTHON.contains(&page.as_str()) => {}
                "go" | "python" if page == "docs/start/control-plane.md" => {
                    let name = if block.language == "go" { "controller.go" } else { "worker.py" };
                    let example = root().join("docs/examples/fleet").join(name);
                    let example = std::fs::read_to_string(example).expect("the example");
                    let mut rest = example.lines().map(str::trim);
                    for line in block.text.lines().map(str::trim) {
                        assert!(rest.any(|own| own == line), "{at}: {name} lacks `{line}`");
                    }
                }
                other => {
                    panic!("{at}: a block is `sh`, `text`, `yaml`, `toml` or `json`, not {other:?}")
                }
            }
        }
    }
}
