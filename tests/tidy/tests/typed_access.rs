//! Fields of built-in kinds are read and written through the views of `api/types`, where the
//! compiler checks them.

use std::collections::BTreeSet;
use std::fs;

use tests_tidy::{ImportGraph, accesses_by_string, root};

/// The directories that work with built-in kinds.
const TYPED: &[&str] = &[
    "api/admission",
    "api/kinds",
    "api/rest/src/admission",
    "api/rest/src/authorization",
    "api/rest/src/extension_controllers",
    "api/rest/src/subresources",
    "server/control/cloud",
    "server/control/controllers",
    "server/control/manager",
    "server/node",
    "server/control/scheduler",
];

/// Files in them whose JSON is no built-in kind, each with what it is.
const OTHER_JSON: &[(&str, &str)] = &[
    ("server/node/agent/src/registries.rs", "Docker's file of logins"),
    ("server/node/kubelet/src/containerd/extensions.rs", "containerd's configuration"),
    ("server/node/kubelet/src/containerd/pause.rs", "an OCI image's configuration"),
    ("server/node/kubelet/src/cri.rs", "the verbose status of the runtime"),
    ("server/node/kubelet/src/monitoring/configz.rs", "a KubeletConfiguration"),
    (
        "server/node/kubelet/src/registry/providers.rs",
        "the configuration and protocol of credential providers",
    ),
    ("server/node/kubelet/src/registry/rewrite.rs", "the rules of registries.yaml"),
    ("server/node/network/src/cni/call.rs", "CNI"),
    ("server/node/network/src/cni/install.rs", "CNI"),
    ("server/node/network/src/cni/plugin.rs", "CNI"),
    ("server/node/network/src/cni/server.rs", "CNI"),
    ("server/node/network/src/cni/test_pod.rs", "CNI"),
    ("server/node/network/src/servers/health.rs", "the answer to a load balancer's health check"),
    ("server/node/rule-planner/src/objects/pod.rs", "the reduced pods of /network/pods"),
    ("server/node/pod-planner/src/sync/resize.rs", "the summary in the message of an event"),
];

#[test]
fn no_field_of_a_built_in_kind_is_accessed_by_string() {
    let table = fs::read_to_string(root().join("api/types/tables/definitions.txt")).unwrap();
    let fields: BTreeSet<&str> =
        table.lines().filter_map(|line| line.strip_prefix("f ")?.split(' ').next()).collect();
    let (mut findings, mut checked) = (Vec::new(), BTreeSet::new());
    for manifest in tests_tidy::tracked_files().iter().filter(|path| path.ends_with("Cargo.toml")) {
        let package = manifest.parent().unwrap();
        if !TYPED.iter().any(|typed| {
            package.starts_with(typed) || typed.starts_with(&format!("{}/", package.display()))
        }) {
            continue;
        }
        for file in ImportGraph::read(&root().join(package).join("src")).files() {
            let path = file.strip_prefix(root()).unwrap();
            let Some(directory) = TYPED.iter().find(|typed| path.starts_with(typed)) else {
                continue;
            };
            checked.insert(directory);
            let accesses = accesses_by_string(&fs::read_to_string(file).unwrap(), &fields);
            match (OTHER_JSON.iter().any(|(other, _)| path == *other), accesses.is_empty()) {
                (false, false) => {
                    findings.push(format!("{}: {}", path.display(), accesses.join(" ")))
                }
                (true, true) => findings.push(format!("{} needs no exception", path.display())),
                _ => {}
            }
        }
    }
    assert_eq!(checked.len(), TYPED.len(), "only these have sources: {checked:?}");
    assert!(findings.is_empty(), "use the views of api/types:\n{}", findings.join("\n"));
}

#[test]
fn the_rule_tells_accesses_from_other_strings() {
    let cases = [
        (r#"pod["spec"]["nodeNam"]"#, 2),
        (r#"find(x)?["spec"]"#, 1),
        ("pod.json()[field]", 1),
        (r#"pod.get("spec"); pod.pointer(path)"#, 2),
        (r#"text(&pod, "nmae")"#, 1),
        (r#"json!({"spec": {"x": 1}})"#, 2),
        (r#"for a in ["spec"] { vec!["spec"]; labels.get("app"); f(&["spec"]); }"#, 0),
        (r#"typed!(Pod { metadata: { labels: { "spec" => "b" } } })"#, 0),
        (r#"#[cfg(test)] mod tests { fn f() { pod["spec"] } } fn g() { pod["spec"] }"#, 1),
    ];
    for (source, expected) in cases {
        assert_eq!(
            accesses_by_string(source, &BTreeSet::from(["spec"])).len(),
            expected,
            "{source}"
        );
    }
}
