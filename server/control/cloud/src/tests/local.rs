//! Load balancers without a cloud.

use api_json::json;

use super::TestCluster;
use crate::{AddressRange, ProviderChoice, Settings};

/// Two nodes, and the local provider with this pool.
async fn start(pool: &[&str]) -> TestCluster {
    let cluster = TestCluster::new().await;
    let pool = pool.iter().map(|range| range.parse().unwrap()).collect();
    let settings = Settings {
        provider: ProviderChoice::Local,
        pool,
        virtual_address: Some([192, 0, 2, 100].into()),
    };
    tokio::spawn(crate::run(cluster.store.clone(), cluster.api.clone(), settings));
    for number in [1, 2] {
        cluster.add_node(number, json!({})).await;
    }
    cluster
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
        ["198.51.100.2 is not a free address of --load-balancer-pool"]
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
        [format!("port {port}/TCP of the nodes belongs to {holder}: see --load-balancer-pool")]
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
}

#[tokio::test(start_paused = true)]
async fn another_controllers_addresses_stay_with_a_warning() {
    let cluster = start(&[]).await;
    let status =
        |ingress: api_json::Value| json!({"status": {"loadBalancer": {"ingress": ingress}}});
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
