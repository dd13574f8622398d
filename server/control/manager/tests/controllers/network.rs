//! Subnets of nodes, and ranges of Services.

use api_json::{Value, json};

use crate::cluster::Cluster;

fn add_node(cluster: &Cluster, name: &str, runtime: &str) -> Value {
    let path = format!("nodes/{name}");
    cluster.create(&path, json!({"status": {"nodeInfo": {"containerRuntimeVersion": runtime}}}));
    cluster.get(&path)["spec"]["podCIDRs"].clone()
}

#[test]
fn nodes_get_subnets_of_their_own_while_any_is_free() {
    let mut cluster = Cluster::new();
    let ranges = json!({"trireme.io/cluster-cidr": "10.7.0.0/23,fd07::/56"});
    cluster.patch("servicecidrs/kubernetes", json!({"metadata": {"annotations": ranges}}));
    assert_eq!(add_node(&cluster, "simulated", "simulated://1"), Value::Null);
    assert_eq!(cluster.get("ipaddresses/10.96.0.10"), Value::Null);

    let first = add_node(&cluster, "a", "containerd://2");
    assert_eq!(cluster.get("ipaddresses/10.96.0.10")["spec"]["parentRef"]["name"], "kube-dns");
    cluster.fail_over();
    let second = add_node(&cluster, "b", "containerd://2");
    let mut v4 = [first[0].as_str(), second[0].as_str()];
    v4.sort();
    assert_eq!(v4, [Some("10.7.0.0/24"), Some("10.7.1.0/24")]);
    assert_ne!(first[1], second[1]);

    assert_eq!(add_node(&cluster, "c", "containerd://2"), Value::Null);
    cluster.delete("nodes/a");
    assert_eq!(cluster.get("nodes/c")["spec"]["podCIDR"], first[0]);
}

#[test]
fn a_deleted_range_stays_while_a_service_needs_it() {
    let cluster = Cluster::new();
    cluster.create("servicecidrs/more", json!({"spec": {"cidrs": ["10.97.0.0/28"]}}));
    cluster.create(
        "services/web",
        json!({"spec": {"clusterIP": "10.97.0.5", "ports": [{"port": 80}]}}),
    );
    assert_eq!(cluster.condition("servicecidrs/more", "Ready").trim(), "True");
    cluster.delete("servicecidrs/more");
    cluster.pass(20);
    assert_eq!(cluster.condition("servicecidrs/more", "Ready"), "False Terminating");
    cluster.delete("services/web");
    cluster.pass(6);
    assert_eq!(cluster.names("servicecidrs"), ["kubernetes"]);
}

#[test]
fn a_service_gets_and_releases_a_second_address() {
    let cluster = Cluster::new();
    cluster.patch(
        "servicecidrs/kubernetes",
        json!({"spec": {"cidrs": ["10.96.0.0/16", "fd96::/127"]}}),
    );
    cluster.create(
        "services/web",
        json!({"spec": {"clusterIP": "10.96.0.5", "ports": [{"port": 80}]}}),
    );
    for (policy, addresses) in [
        ("PreferDualStack", json!(["10.96.0.5", "fd96::1"])),
        ("SingleStack", json!(["10.96.0.5"])),
    ] {
        cluster.patch("services/web", json!({"spec": {"ipFamilyPolicy": policy}}));
        assert_eq!(cluster.get("services/web")["spec"]["clusterIPs"], addresses);
        assert_eq!(cluster.get("ipaddresses/fd96::1")["metadata"]["name"], addresses[1]);
    }
}

#[test]
fn k3s_settings_for_coredns_get_a_warning() {
    for (selector, expected) in [(Value::Null, 1), (json!({"k8s-app": "coredns"}), 0)] {
        let cluster = Cluster::new();
        add_node(&cluster, "a", "containerd://2");
        cluster.patch("services/kube-system/kube-dns", json!({"spec": {"selector": selector}}));
        let warnings = || {
            let events = cluster.list("events/kube-system/");
            events.iter().filter(|event| event["reason"] == "DNSSettingsIgnored").count()
        };
        cluster.create("configmaps/coredns-custom", json!({}));
        assert_eq!(warnings(), 0);
        cluster.create("configmaps/kube-system/coredns-custom", json!({}));
        assert_eq!(warnings(), expected);
    }
}
