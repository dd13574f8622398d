//! What users without an administrator's rights can do to machines and to other namespaces. The
//! findings are notes, because add-ons and trusted teams need both.

use std::collections::{BTreeMap, BTreeSet};

use api_admission::default_rule::{self, ENFORCE_LABEL, SYSTEM_NAMESPACE};
use api_admission::pod_sources;
use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::accessors::items;
use api_kinds::core::namespace::NAMESPACE;
use api_kube::{Client, Error};
use api_types::View;
use api_types::core::{Namespace, Service};
use api_types::rbac::{PolicyRule, Role, RoleBinding, Subject};

use super::access::{ANSWER_LIMIT, get};
use super::findings::Findings;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
/// The label of Kubernetes' own bindings, which give its controllers their rights.
const DEFAULT_BINDING: &str = "kubernetes.io/bootstrapping";

pub async fn check(client: &Client, findings: &mut Findings) {
    match read_pod_creators(client).await {
        Ok(notes) => {
            notes.into_iter().for_each(|note| findings.note("privileged", note));
            findings.pass("privileged", "only administrators create pods in privileged namespaces");
        }
        Err(error) => findings.skip("privileged", error.to_string()),
    }

    match get(client, "/api/v1/services").await {
        Ok(list) => {
            for note in items(&list, "items").iter().map(Service::of).filter_map(external_ips) {
                findings.note("external IPs", note);
            }
            findings.pass("external IPs", "no Service has one");
        }
        Err(error) => findings.skip("external IPs", error.to_string()),
    }
}

fn external_ips(service: &Service) -> Option<String> {
    let addresses = service.spec().external_ips().to_vec().join(", ");
    let namespace = service.metadata().namespace();
    let name = service.metadata().name();
    (!addresses.is_empty())
        .then(|| format!("the Service {namespace}/{name} gets all pods' traffic to {addresses}"))
}

async fn read_pod_creators(client: &Client) -> Result<Vec<String>, Error> {
    let namespaces = get(client, "/api/v1/namespaces").await?;
    let mut roles = Vec::new();
    let mut bindings = Vec::new();
    for scope in ["", "cluster"] {
        let list = get(client, &format!("{RBAC}/{scope}roles")).await?;
        roles.extend_from_slice(items(&list, "items"));
        let list = get(client, &format!("{RBAC}/{scope}rolebindings")).await?;
        bindings.extend_from_slice(items(&list, "items"));
    }
    let privileged = privileged(items(&namespaces, "items"), admits_host_access(client).await);
    Ok(pod_creators(&privileged, &roles, &bindings))
}

/// Whether a dry run of a pod with access to its machine passes in a namespace that nobody labels.
/// The mark does not tell: a user's configuration of PodSecurity replaces the default rule.
async fn admits_host_access(client: &Client) -> bool {
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "trireme-doctor"},
        "spec": {"hostIPC": true, "containers": [{"name": "none", "image": "none"}]},
    });
    let dry_run = client.create("/api/v1/namespaces/kube-public/pods?dryRun=All", &pod);
    matches!(tokio::time::timeout(ANSWER_LIMIT, dry_run).await, Ok(Ok(_)))
}

/// The names of the namespaces that admit every pod.
fn privileged(namespaces: &[Value], admits_host_access: bool) -> BTreeSet<&str> {
    let all = || namespaces.iter().map(Namespace::of);
    let is_enforced = !admits_host_access
        && all().any(|it| it.metadata().name() == SYSTEM_NAMESPACE && default_rule::has_mark(it));
    let is_privileged = |it: &&Namespace| match it.metadata().labels().get(ENFORCE_LABEL) {
        Some(level) => level == "privileged",
        None => !(is_enforced && default_rule::covers(it)),
    };
    all().filter(is_privileged).map(|it| it.metadata().name()).collect()
}

/// A line for each privileged namespace whose bindings let others than administrators create pods,
/// and one for the cluster's bindings. Cluster-wide roles and bindings have no namespace.
fn pod_creators(privileged: &BTreeSet<&str>, roles: &[Value], bindings: &[Value]) -> Vec<String> {
    let roles: BTreeMap<_, _> = (roles.iter().map(Role::of))
        .map(|role| ((role.metadata().namespace(), role.metadata().name()), role))
        .collect();
    let sources = pod_sources();
    // Such a user can make the namespace privileged.
    let may_label = |rule: &PolicyRule| writes(rule, &NAMESPACE);

    let mut administrators = BTreeSet::from(["Group system:masters".to_owned()]);
    let mut creators = BTreeMap::<&str, BTreeSet<String>>::new();
    for binding in bindings.iter().map(RoleBinding::of) {
        let namespace = binding.metadata().namespace();
        let reference = binding.role_ref();
        let home = if reference.kind() == "Role" { namespace } else { "" };
        let Some(role) = roles.get(&(home, reference.name())) else { continue };
        let grants = |test: &dyn Fn(&PolicyRule) -> bool| role.rules().iter().any(test);
        let subjects = binding.subjects().iter().map(|subject| describe(subject, namespace));

        if namespace.is_empty() && grants(&|rule| allows(rule, "*", "*", "*")) {
            administrators.extend(subjects);
        } else if !binding.metadata().labels().contains_key(DEFAULT_BINDING)
            && (namespace.is_empty() || privileged.contains(namespace) || grants(&may_label))
            && grants(&|rule| sources.iter().any(|kind| writes(rule, kind)))
        {
            creators.entry(namespace).or_default().extend(subjects);
        }
    }

    let line = |(namespace, subjects): (&str, BTreeSet<String>)| {
        let others: Vec<_> = subjects.difference(&administrators).map(String::as_str).collect();
        let places = match namespace {
            "" => Vec::from_iter(privileged.iter().copied()).join(", "),
            one => one.to_owned(),
        };
        (!others.is_empty() && !places.is_empty()).then(|| {
            format!("{} can control every machine, through pods in {places}", others.join(", "))
        })
    };
    creators.into_iter().filter_map(line).collect()
}

fn describe(subject: &Subject, binding_namespace: &str) -> String {
    let name = subject.name();
    match (subject.kind(), subject.namespace()) {
        ("ServiceAccount", "") => format!("ServiceAccount {binding_namespace}/{name}"),
        ("ServiceAccount", namespace) => format!("ServiceAccount {namespace}/{name}"),
        (kind, _) => format!("{kind} {name}"),
    }
}

/// A change of a template creates pods too, and a change of a pod replaces its image.
fn writes(rule: &PolicyRule, kind: &Kind) -> bool {
    ["create", "update", "patch"].iter().any(|verb| allows(rule, verb, kind.group, kind.plural))
}

fn allows(rule: &PolicyRule, verb: &str, group: &str, resource: &str) -> bool {
    [(rule.verbs(), verb), (rule.api_groups(), group), (rule.resources(), resource)]
        .iter()
        .all(|(list, wanted)| list.contains(wanted) || list.contains("*"))
}

#[cfg(test)]
mod tests {
    use api_admission::default_rule::MARK;

    use super::*;

    #[test]
    fn a_namespace_without_a_label_is_privileged_until_the_mark() {
        let mut namespaces = [
            json!({"metadata": {"name": "kube-system"}}),
            json!({"metadata": {"name": "open", "labels": {ENFORCE_LABEL: "privileged"}}}),
            json!({"metadata": {"name": "plain"}}),
            json!({"metadata": {"name": "strict", "labels": {ENFORCE_LABEL: "restricted"}}}),
        ];
        assert_eq!(privileged(&namespaces, false), ["kube-system", "open", "plain"].into());
        namespaces[0]["metadata"]["annotations"] = json!({MARK: "true"});
        assert_eq!(privileged(&namespaces, false), ["kube-system", "open"].into());
        assert_eq!(privileged(&namespaces, true), ["kube-system", "open", "plain"].into());
    }

    #[test]
    fn only_other_creators_than_administrators_are_named() {
        let role = |name: &str, verb: &str, group: &str, resource: &str| {
            let rule = json!({"verbs": [verb], "apiGroups": [group], "resources": [resource]});
            json!({"metadata": {"name": name}, "rules": [rule]})
        };
        let binding = |namespace: &str, role: &str, user: &str| {
            json!({
                "metadata": {"namespace": namespace},
                "roleRef": {"kind": "ClusterRole", "name": role},
                "subjects": [{"kind": "User", "name": user}],
            })
        };
        let roles = [
            role("all", "*", "*", "*"),
            role("deploy", "patch", "apps", "deployments"),
            role("view", "get", "", "pods"),
        ];
        let bindings = [
            binding("open", "deploy", "root"),
            binding("", "all", "root"),
            binding("open", "all", "owner"),
            binding("open", "deploy", "jane"),
            binding("open", "view", "reader"),
            binding("plain", "deploy", "tenant"),
            binding("shop", "all", "owner"),
            binding("", "deploy", "robot"),
        ];
        assert_eq!(
            pod_creators(&["kube-system", "open"].into(), &roles, &bindings),
            [
                "User robot can control every machine, through pods in kube-system, open",
                "User jane, User owner can control every machine, through pods in open",
                "User owner can control every machine, through pods in shop",
            ]
        );
    }
}
