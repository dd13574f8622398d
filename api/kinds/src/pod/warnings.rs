//! Warnings about pods and pod templates.

use std::collections::{BTreeMap, BTreeSet};

use api_json::{Value, json};

use super::overlaps;
use crate::findings::quoted;
use crate::path::{Path, entries, has, integer, items, text};
use crate::storage::claim;
use crate::warnings::{Warnings, replaced_label};

/// Annotations that did something once.
const DEPRECATED_ANNOTATIONS: &[(&str, &str)] = &[
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    ("security.alpha.kubernetes.io/sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
    ("security.alpha.kubernetes.io/unsafe-sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
];
const SECCOMP_OF_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_OF_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";
const APPARMOR_OF_CONTAINER: &str = "container.apparmor.security.beta.kubernetes.io/";
const USE_SECCOMP_FIELD: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";

/// Volume sources whose driver Kubernetes has removed.
const DEPRECATED_VOLUMES: &[(&str, &str, &str)] = &[
    ("photonPersistentDisk", "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    ("gitRepo", "gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "storageOS", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "rbd", "deprecated in v1.28, non-functional in v1.31+"),
];
/// Resources that are counted in bytes.
const BYTES: &[&str] = &["memory", "ephemeral-storage"];
const NO_MATCH: &str = "a null labelSelector results in matching no pod";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Warnings about a pod: only about a new one, for updates are many and come from programs.
pub(super) fn pod(pod: &Value, old: Option<&Value>) -> Vec<String> {
    let mut warnings = Warnings::default();
    if old.is_none() {
        warnings.host_name(pod, "the Pod's hostname");
        of_spec_and_metadata(pod, Path::root("spec"), Path::root("metadata"), &mut warnings);
    }
    warnings.done()
}

/// Warnings about a template of pods.
pub fn template(template: &Value, at: Path<'_>, warnings: &mut Warnings) {
    of_spec_and_metadata(template, at.field("spec"), at.field("metadata"), warnings);
}

fn of_spec_and_metadata(pod: &Value, at: Path<'_>, at_metadata: Path<'_>, warnings: &mut Warnings) {
    let spec = &pod["spec"];
    nodes(spec, at, warnings);
    warnings.annotations(&pod["metadata"], at_metadata, DEPRECATED_ANNOTATIONS);
    volumes(spec, at, warnings);
    let aliases = at.field("hostAliases");
    repeated(items(spec, "hostAliases"), "ip", aliases, warnings);
    let secrets = at.field("imagePullSecrets");
    repeated(items(spec, "imagePullSecrets"), "name", secrets, warnings);
    for (index, _) in
        items(spec, "imagePullSecrets").iter().enumerate().filter(|(_, secret)| text(secret, "name").is_empty())
    {
        warnings.at(secrets.index(index).field("name"), "invalid empty name \"\"");
    }
    warnings.fractions(&spec["overhead"], at.field("overhead"), BYTES);
    let annotations = at_metadata.field("annotations");
    if !has(&spec["securityContext"], "seccompProfile") && pod["metadata"]["annotations"].get(SECCOMP_OF_POD).is_some()
    {
        warnings.at(annotations.key(SECCOMP_OF_POD), USE_SECCOMP_FIELD);
    }
    each_container(spec, at, |container, at| {
        profiles(pod, container, annotations, warnings);
        let resources = at.field("resources");
        for list in ["limits", "requests"] {
            warnings.fractions(&container["resources"][list], resources.field(list), BYTES);
        }
        environment(container, at, warnings);
    });
    ports(spec, at, warnings);
    if integer(spec, "terminationGracePeriodSeconds") < 0 {
        let message = "must be >= 0; negative values are invalid and will be treated as 1";
        warnings.at(at.field("terminationGracePeriodSeconds"), message);
    }
    neighbours(&spec["affinity"], at.field("affinity"), warnings);
    let servers = at.field("dnsConfig");
    let servers = servers.field("nameservers");
    for (index, server) in items(&spec["dnsConfig"], "nameservers").iter().filter_map(Value::as_str).enumerate() {
        warnings.ip(server, servers.index(index));
    }
    for (index, alias) in items(spec, "hostAliases").iter().enumerate() {
        warnings.ip(text(alias, "ip"), aliases.index(index).field("ip"));
    }
}

/// Labels by which nodes are chosen, and spread over.
fn nodes(spec: &Value, at: Path<'_>, warnings: &mut Warnings) {
    let selector = at.field("nodeSelector");
    for (key, message) in entries(spec, "nodeSelector").filter_map(|(key, _)| Some((key, replaced_label(key)?))) {
        warnings.at(selector.key(key), message);
    }
    let (affinity, at_affinity) = (&spec["affinity"]["nodeAffinity"], at.field("affinity"));
    let at_affinity = at_affinity.field("nodeAffinity");
    let required = at_affinity.field(REQUIRED);
    let terms = required.field("nodeSelectorTerms");
    for (index, term) in items(&affinity[REQUIRED], "nodeSelectorTerms").iter().enumerate() {
        warnings.node_selector_term(term, terms.index(index), false);
    }
    let preferred = at_affinity.field(PREFERRED);
    for (index, term) in items(affinity, PREFERRED).iter().enumerate() {
        warnings.node_selector_term(&term["preference"], preferred.index(index).field("preference"), true);
    }
    let list = at.field("topologySpreadConstraints");
    for (index, constraint) in items(spec, "topologySpreadConstraints").iter().enumerate() {
        let (at, key) = (list.index(index), text(constraint, "topologyKey"));
        if let Some(message) = replaced_label(key) {
            warnings.at(at.field("topologyKey"), format_args!("{key} is {message}"));
        }
        if !has(constraint, "labelSelector") {
            warnings.at(at.field("labelSelector"), NO_MATCH);
        }
    }
}

fn volumes(spec: &Value, at: Path<'_>, warnings: &mut Warnings) {
    let list = at.field("volumes");
    for (index, volume) in items(spec, "volumes").iter().enumerate() {
        let at = list.index(index);
        for (_, name, message) in DEPRECATED_VOLUMES.iter().filter(|(source, ..)| has(volume, source)) {
            warnings.at(at.field(name), message);
        }
        let template = &volume["ephemeral"]["volumeClaimTemplate"];
        let at = at.field("ephemeral");
        claim::warn_of_spec(&template["spec"], at.field("volumeClaimTemplate").field("spec"), warnings);
    }
    overlaps::of_volumes(items(spec, "volumes"), warnings);
}

/// Items that say the same as an earlier one.
fn repeated(list: &[Value], field: &str, at: Path<'_>, warnings: &mut Warnings) {
    let mut seen = BTreeSet::new();
    for (index, value) in list.iter().map(|item| text(item, field)).enumerate() {
        if !seen.insert(value) {
            warnings.at(at.index(index).field(field), format_args!("duplicate {field} {}", quoted(value)));
        }
    }
}

/// Visits containers of all sorts, in the order in which they start.
fn each_container(spec: &Value, at: Path<'_>, mut visit: impl FnMut(&Value, Path<'_>)) {
    for sort in ["initContainers", "containers", "ephemeralContainers"] {
        let list = at.field(sort);
        for (index, container) in items(spec, sort).iter().enumerate() {
            visit(container, list.index(index));
        }
    }
}

/// Profiles that are named by annotations, without the fields that came in their place.
fn profiles(pod: &Value, container: &Value, annotations: Path<'_>, warnings: &mut Warnings) {
    let (context, of_pod) = (&container["securityContext"], &pod["spec"]["securityContext"]);
    let annotation = |prefix: &str| {
        let key = format!("{prefix}{}", text(container, "name"));
        pod["metadata"]["annotations"].get(&key).map(|value| (key, value.as_str().unwrap_or_default()))
    };
    if let Some((key, _)) = annotation(SECCOMP_OF_CONTAINER).filter(|_| !has(context, "seccompProfile")) {
        warnings.at(annotations.key(&key), USE_SECCOMP_FIELD);
    }
    let apparmor = annotation(APPARMOR_OF_CONTAINER).filter(|_| !has(context, "appArmorProfile"));
    if let Some((key, value)) = apparmor
        && apparmor_profile(value).is_none_or(|profile| profile != of_pod["appArmorProfile"])
    {
        warnings.at(annotations.key(&key), "deprecated since v1.30; use the \"appArmorProfile\" field instead");
    }
}

fn apparmor_profile(annotation: &str) -> Option<Value> {
    match annotation {
        "unconfined" => Some(json!({"type": "Unconfined"})),
        "runtime/default" => Some(json!({"type": "RuntimeDefault"})),
        other => {
            let profile = other.strip_prefix("localhost/").filter(|profile| !profile.is_empty())?;
            Some(json!({"type": "Localhost", "localhostProfile": profile}))
        }
    }
}

/// Variables that come twice, but where the second is made of the first.
fn environment(container: &Value, at: Path<'_>, warnings: &mut Warnings) {
    let (variables, list) = (items(container, "env"), at.field("env"));
    let mut seen = BTreeSet::new();
    for (index, variable) in variables.iter().enumerate() {
        let name = text(variable, "name");
        if seen.insert(name) {
            continue;
        }
        let (reference, value) = (format!("$({name})"), text(variable, "value"));
        if has(variable, "valueFrom") || value == reference || !value.contains(&reference) {
            let hidden = format!("hides previous definition of {}", quoted(name));
            warnings.at(list.index(index), format_args!("{hidden}, which may be dropped when using apply"));
        }
    }
}

/// Ports that other containers, or the same one, have as well.
fn ports(spec: &Value, at: Path<'_>, warnings: &mut Warnings) {
    // By number and protocol. Ports that differ only in the host's are not warned of, so the comparisons have a bound too.
    const COMPARED_MAX: usize = 64;
    let mut seen: BTreeMap<(i64, &str), Vec<(&Value, &str)>> = BTreeMap::new();
    let mut all: Vec<(&Value, String)> = Vec::new();
    for sort in ["initContainers", "containers", "ephemeralContainers"] {
        let list = at.field(sort);
        for (index, container) in items(spec, sort).iter().enumerate() {
            let (at, ports) = (list.index(index), items(container, "ports").iter().enumerate());
            all.extend(ports.map(|(index, port)| (port, at.field("ports").index(index).to_string())));
        }
    }
    for (port, at) in &all {
        let (ip, on_host) = (text(port, "hostIP"), integer(port, "hostPort"));
        if !ip.is_empty() && on_host == 0 {
            let (name, number, protocol) = (text(port, "name"), integer(port, "containerPort"), text(port, "protocol"));
            let shown = format!("{{Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{ip}}}");
            warnings.say(format!("{at}: hostIP set without hostPort: {shown}"));
        }
        let same = seen.entry((integer(port, "containerPort"), text(port, "protocol"))).or_default();
        for (other, other_at) in same.iter().take(if warnings.is_full() { 0 } else { COMPARED_MAX }) {
            let (other_ip, other_on_host) = (text(other, "hostIP"), integer(other, "hostPort"));
            let how = if ip == other_ip && on_host == other_on_host {
                "duplicate"
            } else if on_host == 0 || other_on_host == 0 {
                "overlapping"
            } else if on_host == other_on_host && ip.is_empty() != other_ip.is_empty() {
                "dangerously ambiguous"
            } else {
                continue;
            };
            warnings.say(format!("{at}: {how} port definition with {other_at}"));
        }
        same.push((port, at));
    }
    let mut named: BTreeMap<&str, &str> = BTreeMap::new();
    for (port, at) in all.iter().filter(|(port, _)| !text(port, "name").is_empty()) {
        let name = text(port, "name");
        let first = *named.entry(name).or_insert(at);
        if first != at {
            let name = quoted(name);
            let used = format!("services and probes that select ports by name will use {first}");
            warnings.say(format!("{at}: duplicate port name {name} with {first}, {used}"));
        }
    }
}

/// Terms about other pods that match none.
fn neighbours(affinity: &Value, at: Path<'_>, warnings: &mut Warnings) {
    for sort in ["podAffinity", "podAntiAffinity"] {
        let at = at.field(sort);
        let list = at.field(REQUIRED);
        for (index, term) in items(&affinity[sort], REQUIRED).iter().enumerate() {
            if !has(term, "labelSelector") {
                warnings.at(list.index(index).field("labelSelector"), NO_MATCH);
            }
        }
        let list = at.field(PREFERRED);
        for (index, term) in items(&affinity[sort], PREFERRED).iter().enumerate() {
            if !has(&term["podAffinityTerm"], "labelSelector") {
                warnings.at(list.index(index).field("podAffinityTerm").field("labelSelector"), NO_MATCH);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Warnings about a pod of which this much is said.
    fn check(spec: Value, expected: &[&str]) {
        let object = json!({"metadata": {"name": "p"}, "spec": spec});
        assert_eq!(pod(&object, None), expected, "{object}");
    }

    fn container(more: Value) -> Value {
        let mut container = json!({"name": "c"});
        container.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({"containers": [container]})
    }

    #[test]
    fn nodes_are_chosen_by_current_labels() {
        check(
            json!({"nodeSelector": {"beta.kubernetes.io/os": "linux", "a": "b"}}),
            &["spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use \"kubernetes.io/os\" instead"],
        );
        let term = json!({"matchExpressions": [{"key": "node-role.kubernetes.io/master", "operator": "In", "values": ["a b"]}]});
        let affinity = json!({"nodeAffinity": {
            REQUIRED: {"nodeSelectorTerms": [term]}, PREFERRED: [{"weight": 1, "preference": {"matchExpressions": [{"key": "x", "values": ["-"]}]}}],
        }});
        let found = pod(&json!({"metadata": {"name": "p"}, "spec": {"affinity": affinity}}), None);
        let at = "spec.affinity.nodeAffinity";
        assert_eq!(
            found[0],
            format!(
                "{at}.{REQUIRED}.nodeSelectorTerms[0].matchExpressions[0].key: node-role.kubernetes.io/master is use \"node-role.kubernetes.io/control-plane\" instead"
            )
        );
        assert!(found[1].starts_with(&format!(
            "{at}.{PREFERRED}[0].preference.matchExpressions[0].values[0]: - is invalid, a valid label"
        )));
        check(
            json!({"topologySpreadConstraints": [{"topologyKey": "failure-domain.beta.kubernetes.io/zone"}]}),
            &[
                "spec.topologySpreadConstraints[0].topologyKey: failure-domain.beta.kubernetes.io/zone is deprecated since v1.17; use \"topology.kubernetes.io/zone\" instead",
                "spec.topologySpreadConstraints[0].labelSelector: a null labelSelector results in matching no pod",
            ],
        );
    }

    #[test]
    fn what_comes_twice_is_named() {
        check(
            container(
                json!({"env": [{"name": "A", "value": "1"}, {"name": "A", "value": "$(A)2"}, {"name": "A", "value": "2"}]}),
            ),
            &["spec.containers[0].env[2]: hides previous definition of \"A\", which may be dropped when using apply"],
        );
        check(
            json!({"hostAliases": [{"ip": "10.0.0.1"}, {"ip": "10.0.0.1"}], "imagePullSecrets": [{"name": "a"}, {"name": "a"}, {}]}),
            &[
                "spec.hostAliases[1].ip: duplicate ip \"10.0.0.1\"",
                "spec.imagePullSecrets[1].name: duplicate name \"a\"",
                "spec.imagePullSecrets[2].name: invalid empty name \"\"",
            ],
        );
        let port = |name: &str, number: u32, on_host: u32, ip: &str| json!({"name": name, "containerPort": number, "protocol": "TCP", "hostPort": on_host, "hostIP": ip});
        let at = "spec.containers[0].ports";
        check(
            container(
                json!({"ports": [port("a", 80, 0, ""), port("b", 80, 0, ""), port("c", 80, 8080, ""), port("a", 81, 0, "")]}),
            ),
            &[
                &format!("{at}[1]: duplicate port definition with {at}[0]"),
                &format!("{at}[2]: overlapping port definition with {at}[0]"),
                &format!("{at}[2]: overlapping port definition with {at}[1]"),
                &format!(
                    "{at}[3]: duplicate port name \"a\" with {at}[0], services and probes that select ports by name will use {at}[0]"
                ),
            ],
        );
        check(
            container(
                json!({"ports": [port("", 80, 80, ""), port("", 80, 80, "10.0.0.1"), port("", 81, 0, "10.0.0.1")]}),
            ),
            &[
                &format!("{at}[1]: dangerously ambiguous port definition with {at}[0]"),
                &format!(
                    "{at}[2]: hostIP set without hostPort: {{Name: HostPort:0 ContainerPort:81 Protocol:TCP HostIP:10.0.0.1}}"
                ),
            ],
        );
    }

    #[test]
    fn fields_are_used_in_place_of_annotations() {
        let mut object = json!({
            "metadata": {"name": "p", "annotations": {
                "scheduler.alpha.kubernetes.io/critical-pod": "", SECCOMP_OF_POD: "x",
                format!("{SECCOMP_OF_CONTAINER}c"): "x", format!("{APPARMOR_OF_CONTAINER}c"): "localhost/x",
            }},
            "spec": {"containers": [{"name": "c"}]},
        });
        let at = "metadata.annotations";
        assert_eq!(
            pod(&object, None),
            [
                format!(
                    "{at}[scheduler.alpha.kubernetes.io/critical-pod]: non-functional in v1.16+; use the \"priorityClassName\" field instead"
                ),
                format!("{at}[{SECCOMP_OF_POD}]: {USE_SECCOMP_FIELD}"),
                format!("{at}[{SECCOMP_OF_CONTAINER}c]: {USE_SECCOMP_FIELD}"),
                format!(
                    "{at}[{APPARMOR_OF_CONTAINER}c]: deprecated since v1.30; use the \"appArmorProfile\" field instead"
                ),
            ]
        );
        let profile = json!({"type": "Localhost", "localhostProfile": "x"});
        object["spec"]["securityContext"] = json!({"seccompProfile": {}, "appArmorProfile": profile});
        assert_eq!(pod(&object, None).len(), 2);
        assert_eq!(pod(&object, Some(&object)), Vec::<String>::new());
    }

    #[test]
    fn volumes_and_the_rest_are_looked_at() {
        let claim = json!({"spec": {"resources": {"requests": {"storage": "1.5"}}}});
        check(
            json!({"volumes": [{"name": "a", "gitRepo": {}}, {"name": "b", "ephemeral": {"volumeClaimTemplate": claim}}],
                   "terminationGracePeriodSeconds": -1, "affinity": {"podAffinity": {REQUIRED: [{"topologyKey": "x"}]}}}),
            &[
                "spec.volumes[0].gitRepo: deprecated in v1.11, and disabled by default in v1.33+",
                "spec.volumes[1].ephemeral.volumeClaimTemplate.spec.resources.requests[storage]: fractional byte value \"1500m\" is invalid, must be an integer",
                "spec.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1",
                &format!("spec.affinity.podAffinity.{REQUIRED}[0].labelSelector: {NO_MATCH}"),
            ],
        );
        let dotted = json!({"metadata": {"name": "a.b"}});
        assert_eq!(
            pod(&dotted, None),
            [
                "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended: [must not contain dots]"
            ]
        );
    }
}
