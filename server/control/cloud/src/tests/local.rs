//! Load balancers without a cloud.

use api_json::{Value, json};
use tokio::task::JoinHandle;

use super::TestCluster;
use crate::{AddressRange, ProviderChoice, Settings};

/// Two nodes, and the local provider with this pool.
async fn start(pool: &[&str]) -> TestCluster {
    let cluster = with_nodes().await;
    lead(&cluster, pool);
    cluster
}

async fn with_nodes() -> TestCluster {
    let cluster = TestCluster::new().await;
    for number in [1, 2] {
        cluster.add_node(number, json!({})).await;
    }
    cluster
}

/// Runs the controllers, as a new leader with this pool does.
fn lead(cluster: &TestCluster, pool: &[&str]) -> JoinHandle<()> {
    let pool = pool.iter().map(|range| range.parse().unwrap()).collect();
    let settings = Settings {
        provider: ProviderChoice::Local,
        pool,
        virtual_address: Some([192, 0, 2, 100].into()),
    };
    let controllers = crate::run(cluster.store.clone(), cluster.api.clone(), settings);
    tokio::spawn(async move {
        controllers.await;
    })
}

/// Creates a load balancer with annotations. The spec has its ports.
async fn add(cluster: &TestCluster, name: &str, annotations: Value, mut spec: Value) {
    spec["type"] = "LoadBalancer".into();
    let service = json!({"metadata": {"annotations": annotations}, "spec": spec});
    cluster.create(&format!("services/{name}"), service).await;
}

fn assert_warning(cluster: &TestCluster, name: &str, part: &str) {
    let warnings = cluster.warnings(name);
    assert!(matches!(&warnings[..], [only] if only.contains(part)), "{name}: {warnings:?}");
}

#[test]
fn flags_refuse_what_they_cannot_use() {
    for range in ["", "192.0.2.9-192.0.2.1", "2001:db8::/120", "192.0.2.1-", "192.0.2.0/33"] {
        assert!(range.parse::<AddressRange>().is_err(), "{range}");
    }
    for provider in ["", "aws", "unix://relative", "https://127.0.0.1:1"] {
        assert!(provider.parse::<ProviderChoice>().is_err(), "{provider}");
    }
    assert!(matches!("unix:///run/cloud".parse(), Ok(ProviderChoice::Grpc(_))));
    assert!(matches!("external".parse(), Ok(ProviderChoice::External)));
}

#[tokio::test(start_paused = true)]
async fn a_pool_gives_each_address_once() {
    let cluster = start(&["198.51.100.0/30", "198.51.100.9"]).await;
    cluster.add_balancer("asks", 80, json!({"loadBalancerIP": "198.51.100.2"})).await;
    cluster.add_balancer("rival", 80, json!({"loadBalancerIP": "198.51.100.2"})).await;
    for name in ["first", "second", "late"] {
        cluster.add_balancer(name, 80, json!({})).await;
    }
    let found = ["asks", "rival", "first", "second", "late"].map(|name| cluster.ips(name).concat());
    assert_eq!(found, ["198.51.100.2", "", "198.51.100.1", "198.51.100.9", ""]);
    assert_eq!(
        cluster.warnings("rival"),
        ["198.51.100.2 is not a free address of --load-balancer-pool: the Service test/asks has \
          it, and Services that share an address need different ports"]
    );
    assert_eq!(cluster.warnings("late"), ["--load-balancer-pool has no free address"]);
    let first = cluster.get("services/first");
    assert_eq!(first["status"]["conditions"][0]["status"], "True", "it is announced");
    assert!(
        first["metadata"]["finalizers"].is_null(),
        "nothing outside the cluster has to be deleted"
    );
}

#[tokio::test(start_paused = true)]
async fn a_service_keeps_its_address_when_a_lower_one_is_free() {
    let cluster = start(&["198.51.100.1-198.51.100.3"]).await;
    for name in ["gone", "kept"] {
        cluster.add_balancer(name, 80, json!({})).await;
    }
    cluster.delete("services/gone").await;
    cluster.add_node(3, json!({})).await;
    cluster.add_balancer("next", 80, json!({})).await;
    assert_eq!([cluster.ips("kept"), cluster.ips("next")], [["198.51.100.2"], ["198.51.100.1"]]);
}

#[tokio::test(start_paused = true)]
async fn without_a_pool_a_service_has_the_ready_nodes_addresses() {
    let cluster = start(&[]).await;
    cluster.add_balancer("web", 80, json!({})).await;
    assert_eq!(cluster.ips("web"), ["192.0.2.1", "192.0.2.2"]);
    cluster.set_ready("n1", "False").await;
    assert_eq!(cluster.ips("web"), ["192.0.2.2"]);
    cluster.set_ready("n1", "True").await;
    let excluded = json!({"node.kubernetes.io/exclude-from-external-load-balancers": ""});
    cluster.patch("nodes/n2", json!({"metadata": {"labels": excluded}})).await;
    assert_eq!(cluster.ips("web"), ["192.0.2.1"]);
}

#[tokio::test(start_paused = true)]
async fn a_port_of_the_nodes_has_one_owner() {
    let cluster = start(&[]).await;
    let container =
        json!({"name": "c", "image": "i", "ports": [{"containerPort": 80, "hostPort": 80}]});
    cluster
        .create("pods/ingress", json!({"spec": {"nodeName": "n2", "containers": [container]}}))
        .await;
    for (name, port) in [("web", 80), ("rival", 80), ("ssh", 22)] {
        cluster.add_balancer(name, port, json!({})).await;
    }
    assert_eq!(
        ["web", "rival", "ssh"].map(|name| cluster.ips(name).concat()),
        ["192.0.2.1", "", ""]
    );
    let taken = |port, holder| {
        [format!(
            "port {port}/TCP of the nodes belongs to {holder}: \
             use another port, or an address of --load-balancer-pool"
        )]
    };
    assert_eq!(cluster.warnings("rival"), taken(80, "the Service test/web"));
    assert_eq!(cluster.warnings("ssh"), taken(22, "the machines"));
}

#[tokio::test(start_paused = true)]
async fn a_service_with_a_class_is_left_alone() {
    let cluster = start(&[]).await;
    cluster.add_balancer("other", 80, json!({"loadBalancerClass": "example.test/other"})).await;
    cluster.add_balancer("own", 80, json!({})).await;
    assert_eq!([cluster.ips("other").len(), cluster.ips("own").len()], [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn only_a_named_external_address_is_published() {
    let cluster = start(&[]).await;
    cluster
        .patch(
            "nodes/n2",
            json!({"metadata": {"annotations": {"trireme.io/serves-external-ips": "true"}}}),
        )
        .await;
    for number in [1, 2] {
        let addresses = json!([
            {"type": "InternalIP", "address": format!("192.0.2.{number}")},
            {"type": "ExternalIP", "address": format!("203.0.113.{number}")},
        ]);
        cluster
            .patch(&format!("nodes/n{number}"), json!({"status": {"addresses": addresses}}))
            .await;
    }
    cluster.add_balancer("web", 80, json!({})).await;
    assert_eq!(cluster.ips("web"), ["192.0.2.1", "203.0.113.2"]);
}

#[tokio::test(start_paused = true)]
async fn a_service_that_asks_gets_the_virtual_address() {
    let cluster = start(&["198.51.100.1-198.51.100.9"]).await;
    cluster.add_balancer("pooled", 80, json!({})).await;
    for (name, port) in [("web", 80), ("rival", 80), ("api", 6443)] {
        cluster.add_balancer(name, port, json!({})).await;
        let patch = json!({"metadata": {"annotations": {"trireme.io/virtual-address": "true"}}});
        cluster.patch(&format!("services/{name}"), patch).await;
    }
    assert_eq!(cluster.ips("web"), ["192.0.2.100", "192.0.2.1", "192.0.2.2"]);
    assert_eq!(
        ["pooled", "rival", "api"].map(|name| cluster.ips(name).concat()),
        ["198.51.100.1", "", ""]
    );

    let patch = json!({"metadata": {"annotations": {"trireme.io/virtual-address": null}}});
    cluster.patch("services/web", patch).await;
    assert_eq!(cluster.ips("web"), ["198.51.100.2"]);
}

#[tokio::test(start_paused = true)]
async fn another_controllers_addresses_stay_with_a_warning() {
    let cluster = start(&[]).await;
    let status = |ingress: Value| json!({"status": {"loadBalancer": {"ingress": ingress}}});
    for (name, port) in [("granted", 80), ("refused", 22)] {
        cluster.add_balancer(name, port, json!({})).await;
        cluster.patch(&format!("services/{name}"), status(json!([{"ip": "198.51.100.7"}]))).await;
        assert_eq!(cluster.ips(name), ["198.51.100.7"]);
        assert_eq!(
            cluster
                .warnings(name)
                .iter()
                .filter(|it| it.contains("--cloud-provider=external"))
                .count(),
            1
        );
    }

    cluster.patch("services/granted", status(json!([]))).await;
    assert_eq!(
        cluster.ips("granted"),
        ["192.0.2.1", "192.0.2.2"],
        "cleared addresses return at once"
    );
}

#[tokio::test(start_paused = true)]
async fn a_port_is_free_unless_it_is_a_node_port() {
    let cluster = start(&[]).await;
    let spec = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]});
    cluster.create("services/exposed", json!({"spec": spec})).await;
    let checked = json!({"externalTrafficPolicy": "Local", "healthCheckNodePort": 30081,
        "ports": [{"port": 81, "nodePort": 30181}]});
    add(&cluster, "checked", json!({}), checked).await;

    for (name, port, holder) in [
        ("media", json!({"port": 32400, "nodePort": 31000}), None),
        ("own", json!({"port": 30776, "nodePort": 30776}), None),
        ("udp", json!({"port": 30080, "protocol": "UDP", "nodePort": 31001}), None),
        ("tcp", json!({"port": 30080}), Some("test/exposed as a node port")),
        ("check", json!({"port": 30081}), Some("test/checked as a node port")),
    ] {
        add(&cluster, name, json!({}), json!({"ports": [port]})).await;
        assert_eq!(cluster.ips(name).len(), if holder.is_some() { 0 } else { 2 }, "{name}");
        if let Some(holder) = holder {
            assert_warning(&cluster, name, holder);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn setting_a_pool_moves_no_service() {
    let cluster = with_nodes().await;
    let leader = lead(&cluster, &[]);
    cluster.add_balancer("web", 80, json!({})).await;
    cluster.add_balancer("outside", 81, json!({"loadBalancerIP": "203.0.113.1"})).await;
    let annotations = json!({"metallb.io/loadBalancerIPs": "198.51.100.7"});
    add(&cluster, "annotated", annotations, json!({"ports": [{"port": 82}]})).await;
    cluster.add_balancer("ssh", 22, json!({})).await;
    leader.abort();

    lead(&cluster, &["198.51.100.1-198.51.100.9"]);
    cluster.add_node(3, json!({})).await;
    cluster.add_balancer("new", 80, json!({})).await;
    for name in ["web", "outside", "annotated"] {
        assert_eq!(cluster.ips(name), ["192.0.2.1", "192.0.2.2", "192.0.2.3"], "{name}");
    }
    assert_eq!([cluster.ips("ssh"), cluster.ips("new")], [["198.51.100.1"], ["198.51.100.2"]]);

    cluster.patch("services/web", json!({"spec": {"loadBalancerIP": "198.51.100.5"}})).await;
    assert_eq!(cluster.ips("web"), ["198.51.100.5"]);
    assert_eq!(cluster.warnings("web"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn services_of_one_namespace_share_an_address() {
    let cluster = start(&["198.51.100.1-198.51.100.9"]).await;
    let spec = |port: u16, protocol: &str, policy: &str, app: &str| {
        json!({"loadBalancerIP": "198.51.100.9", "externalTrafficPolicy": policy,
            "selector": {"app": app}, "ports": [{"port": port, "protocol": protocol}]})
    };
    for (name, spec, refusal) in [
        ("tcp", spec(53, "TCP", "Local", "dns"), None),
        ("udp", spec(53, "UDP", "Local", "dns"), None),
        ("web", spec(80, "TCP", "Cluster", "web"), None),
        ("same-port", spec(53, "UDP", "Cluster", "dns"), Some("different ports")),
        ("other-pods", spec(81, "TCP", "Local", "web"), Some("the same selector")),
    ] {
        add(&cluster, name, json!({}), spec).await;
        match refusal {
            Some(refusal) => assert_warning(&cluster, name, refusal),
            None => assert_eq!(cluster.warnings(name), [""; 0]),
        }
    }
    add(&cluster, "default/stranger", json!({}), spec(82, "TCP", "Cluster", "web")).await;
    assert_warning(&cluster, "stranger", "only Services of one namespace");

    // Each is looked at again, beside the others.
    cluster.add_node(3, json!({})).await;
    let names = ["tcp", "udp", "web", "same-port", "other-pods", "stranger"];
    let shared = "198.51.100.9";
    assert_eq!(names.map(|name| cluster.ips(name).concat()), [shared, shared, shared, "", "", ""]);
}

#[tokio::test(start_paused = true)]
async fn an_edit_moves_no_service_off_a_shared_address() {
    const POOL: &[&str] = &["198.51.100.1-198.51.100.9"];
    let key = json!({"metallb.io/allow-shared-ip": "a"});
    for (annotations, requested) in [(key, ""), (json!({}), "198.51.100.1")] {
        for (edit, why) in [
            (json!({"selector": {"app": "other"}}), "the same selector"),
            (json!({"ports": [{"port": 60}]}), "different ports"),
        ] {
            let cluster = with_nodes().await;
            let leader = lead(&cluster, POOL);
            for (name, port) in [("a", 60), ("b", 61)] {
                let spec = json!({"loadBalancerIP": requested, "externalTrafficPolicy": "Local",
                    "selector": {"app": "dns"}, "ports": [{"port": port}]});
                add(&cluster, name, annotations.clone(), spec).await;
            }
            cluster.patch("services/b", json!({"spec": edit})).await;
            assert_warning(&cluster, "b", why);

            leader.abort();
            lead(&cluster, POOL);
            cluster.add_node(3, json!({})).await;
            assert_eq!([cluster.ips("a"), cluster.ips("b")], [["198.51.100.1"]; 2], "{why}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sharing_key_that_gives_another_address_gets_a_warning() {
    let cluster = start(&["198.51.100.1-198.51.100.9"]).await;
    for name in ["a", "b"] {
        let key = json!({"metallb.io/allow-shared-ip": "a"});
        add(&cluster, name, key, json!({"ports": [{"port": 80}]})).await;
    }
    assert_eq!(cluster.ips("b"), ["198.51.100.2"]);
    assert_warning(&cluster, "b", "the Service test/a has another address");
}

#[tokio::test(start_paused = true)]
async fn a_service_leaves_the_nodes_although_the_pool_is_full() {
    let cluster = start(&["198.51.100.1"]).await;
    cluster.add_balancer("pooled", 80, json!({})).await;
    let annotations = json!({"trireme.io/virtual-address": "true"});
    add(&cluster, "web", annotations, json!({"ports": [{"port": 80}]})).await;
    assert_eq!(cluster.ips("web").len(), 3);

    let metadata = json!({"annotations": {"trireme.io/virtual-address": null}});
    let patch = json!({"metadata": metadata, "spec": {"ports": [{"port": 22}]}});
    cluster.patch("services/web", patch).await;
    assert_eq!(cluster.ips("web"), [""; 0]);
    assert_warning(&cluster, "web", "has no free address");
}

#[tokio::test(start_paused = true)]
async fn a_warning_whose_event_is_refused_comes_later() {
    let cluster = start(&[]).await;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "resources": ["events"],
        "operations": ["CREATE"]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "false"}]});
    cluster.create("validatingadmissionpolicies/deny", json!({"spec": spec})).await;
    let spec = json!({"policyName": "deny", "validationActions": ["Deny"]});
    cluster.create("validatingadmissionpolicybindings/deny", json!({"spec": spec})).await;
    cluster.add_balancer("ignored", 80, json!({"loadBalancerIP": "198.51.100.1"})).await;
    cluster.add_balancer("refused", 22, json!({})).await;
    assert_eq!(cluster.list("events").len(), 0);

    cluster.delete("validatingadmissionpolicybindings/deny").await;
    cluster.add_node(3, json!({})).await;
    assert_warning(&cluster, "ignored", "asks for 198.51.100.1");
    assert_warning(&cluster, "refused", "belongs to the machines");
}

#[tokio::test(start_paused = true)]
async fn metallbs_annotations_choose_and_share_addresses() {
    let cluster = start(&["198.51.100.1-198.51.100.9"]).await;
    let key = |key: &str| json!({"metallb.universe.tf/allow-shared-ip": key});
    for (name, annotations, port, expected) in [
        ("new", json!({"metallb.io/loadBalancerIPs": "198.51.100.8"}), 80, "198.51.100.8"),
        ("old", json!({"metallb.universe.tf/loadBalancerIPs": "198.51.100.7"}), 80, "198.51.100.7"),
        ("outside", json!({"metallb.io/loadBalancerIPs": "203.0.113.1"}), 80, ""),
        ("dns", key("a"), 53, "198.51.100.1"),
        ("web", key("a"), 80, "198.51.100.1"),
        ("other-key", key("b"), 81, "198.51.100.2"),
        ("default/stranger", key("a"), 82, "198.51.100.3"),
        ("plain", json!({}), 83, "198.51.100.4"),
    ] {
        add(&cluster, name, annotations, json!({"ports": [{"port": port}]})).await;
        assert_eq!(cluster.ips(name).concat(), expected, "{name}");
    }
    assert_warning(&cluster, "outside", "203.0.113.1 is not a free address");
    assert_eq!(cluster.list("events").len(), 1);

    let annotations = json!({"metallb.io/loadBalancerIPs": "198.51.100.9"});
    cluster.patch("services/plain", json!({"metadata": {"annotations": annotations}})).await;
    assert_eq!(cluster.ips("plain"), ["198.51.100.4"]);
    assert_warning(&cluster, "plain", "set spec.loadBalancerIP");
}

#[tokio::test(start_paused = true)]
async fn a_service_with_many_ignored_settings_gets_ten_warnings() {
    let cluster = start(&[]).await;
    let annotations = json!({"metallb.io/loadBalancerIPs":
        Vec::from_iter((1..200).map(|n| format!("198.51.100.{n}"))).join(",")});
    add(&cluster, "web", annotations, json!({"ports": [{"port": 80}]})).await;
    assert_eq!(cluster.warnings("web").len(), 10);
}

#[tokio::test(start_paused = true)]
async fn an_ignored_setting_gets_one_warning() {
    let cluster = start(&[]).await;
    let cases = [
        ("address", json!({"metallb.io/loadBalancerIPs": "198.51.100.1"}), "--load-balancer-pool"),
        ("pool", json!({"metallb.universe.tf/address-pool": "a"}), "address-pool is ignored"),
        ("k3s", json!({"svccontroller.k3s.cattle.io/tolerations": "[]"}), "label it"),
    ];
    for (port, (name, annotations, _)) in (80..).zip(&cases) {
        add(&cluster, name, annotations.clone(), json!({"ports": [{"port": port}]})).await;
    }
    cluster.add_balancer("field", 90, json!({"loadBalancerIP": "198.51.100.1"})).await;
    cluster.add_balancer("node", 91, json!({"loadBalancerIP": "192.0.2.1"})).await;
    cluster.add_node(3, json!({})).await;

    for (name, _, part) in cases {
        assert_eq!(cluster.ips(name).len(), 3, "{name}");
        assert_warning(&cluster, name, part);
    }
    assert_warning(&cluster, "field", "spec.loadBalancerIP asks for 198.51.100.1");
    assert_eq!(cluster.warnings("node"), [""; 0]);
}
