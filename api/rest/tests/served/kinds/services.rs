//! Node ports and IP families of Services.

use api_json::{Value, json};

use crate::server::Server;

const SERVICES: &str = "/api/v1/namespaces/default/services";
const MERGE: &str = "application/merge-patch+json";

fn port(protocol: &str, number: u16) -> Value {
    json!({"name": protocol.to_lowercase(), "protocol": protocol, "port": number})
}

fn numbers(service: &Value) -> Vec<u64> {
    let ports = service["spec"]["ports"].as_array().unwrap();
    ports.iter().map(|port| port["nodePort"].as_u64().unwrap_or(0)).collect()
}

async fn create(server: &Server, name: &str, spec: &Value) -> Value {
    server.post(SERVICES, &json!({"metadata": {"name": name}, "spec": spec})).await.ok()
}

#[tokio::test]
async fn both_protocols_of_a_port_have_one_number_on_the_nodes() {
    let server = Server::new().await;
    let ports = json!([port("TCP", 53), port("UDP", 53), port("SCTP", 54)]);
    let made = create(&server, "dns", &json!({"type": "NodePort", "ports": ports})).await;
    let found = numbers(&made);
    assert!(found[0] >= 30_000 && found[0] == found[1] && found[0] != found[2], "{found:?}");
    // Sent again without numbers it keeps them.
    let mut again = made.clone();
    again["spec"]["ports"] = ports.clone();
    assert_eq!(numbers(&server.put(&format!("{SERVICES}/dns"), &again).await.ok()), found);

    let mut named = ports.clone();
    named[1]["nodePort"] = json!(30_053);
    let spec = json!({"type": "NodePort", "ports": named});
    assert_eq!(numbers(&create(&server, "named", &spec).await)[..2], [30_053, 30_053]);
    let (code, _, message) =
        server.post(SERVICES, &json!({"metadata": {"name": "b"}, "spec": spec})).await.refusal();
    let taken = "spec.ports[1].nodePort: Invalid value: 30053: provided port is already allocated";
    assert!(code == 422 && message.ends_with(taken), "{message}");

    create(&server, "later", &json!({"ports": ports})).await;
    let later = format!("{SERVICES}/later");
    let found =
        numbers(&server.patch(&later, MERGE, &json!({"spec": {"type": "NodePort"}})).await.ok());
    assert!(found[0] >= 30_000 && found[0] == found[1], "{found:?}");
    let found =
        numbers(&server.patch(&later, MERGE, &json!({"spec": {"type": "ClusterIP"}})).await.ok());
    assert_eq!(found, [0, 0, 0]);
}

#[tokio::test]
async fn a_load_balancer_that_asks_the_nodes_has_a_number_for_that() {
    let server = Server::new().await;
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": [port("TCP", 80)]});
    let made = create(&server, "web", &spec).await;
    let number = made["spec"]["healthCheckNodePort"].as_u64().unwrap();
    assert!(number >= 30_000 && number != numbers(&made)[0]);
    let taken = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": number}]});
    server.post(SERVICES, &json!({"metadata": {"name": "other"}, "spec": taken})).await.refusal();
    // A dry run takes nothing away from who has it.
    let dry = server
        .post(
            &format!("{SERVICES}?dryRun=All"),
            &json!({"metadata": {"name": "dry"}, "spec": spec}),
        )
        .await;
    assert!(dry.ok()["spec"]["healthCheckNodePort"].is_u64());
    let cluster_wide = json!({"spec": {"externalTrafficPolicy": "Cluster"}});
    let changed = server.patch(&format!("{SERVICES}/web"), MERGE, &cluster_wide).await.ok();
    assert_eq!(changed["spec"].get("healthCheckNodePort"), None);
    create(&server, "other", &taken).await;
}

#[tokio::test]
async fn a_load_balancer_keeps_node_ports_that_it_names() {
    let server = Server::new().await;
    let ports = json!([port("TCP", 80), {"name": "n", "port": 81, "nodePort": 30_081}]);
    let spec =
        json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports});
    assert_eq!(numbers(&create(&server, "web", &spec).await), [0, 30_081]);
}

#[tokio::test]
async fn the_last_finalizer_frees_address_and_node_port() {
    let (server, path) = (Server::new().await, format!("{SERVICES}/web"));
    let made =
        create(&server, "web", &json!({"type": "NodePort", "ports": [port("TCP", 80)]})).await;
    let finalizers = |names: Value| json!({"metadata": {"finalizers": names}});
    server.patch(&path, MERGE, &finalizers(json!(["example.com/wait"]))).await.ok();
    server.delete(&path, &json!({})).await.ok();
    server.patch(&path, MERGE, &finalizers(Value::Null)).await.ok();
    assert_eq!(create(&server, "web", &made["spec"]).await["spec"], made["spec"]);
}

#[tokio::test]
async fn a_headless_service_that_gets_a_selector_must_fit_the_clusters_families() {
    let server = Server::new().await;
    create(&server, "db", &json!({"clusterIP": "None"})).await;
    let (path, mut patch) =
        (format!("{SERVICES}/db"), json!({"spec": {"selector": {"app": "db"}}}));
    let (code, _, message) = server.patch(&path, MERGE, &patch).await.refusal();
    assert!(code == 422 && message.contains("not configured for dual-stack services"), "{message}");
    patch["spec"]["ipFamilies"] = Value::Null;
    let (code, _, message) = server.patch(&path, MERGE, &patch).await.refusal();
    assert!(code == 422 && !message.contains("ipFamilies"), "{message}");
    patch["spec"]["ipFamilyPolicy"] = "SingleStack".into();
    assert_eq!(
        server.patch(&path, MERGE, &patch).await.ok()["spec"]["ipFamilies"],
        json!(["IPv4"])
    );
}

#[tokio::test]
async fn every_port_of_a_range_is_used() {
    let first = Server::new().await;
    let server = first.member(first.store.clone(), |config| config.node_ports = (100, 399)).await;
    let ports: Value =
        (1..=300).map(|number| json!({"name": format!("p{number}"), "port": number})).collect();
    let mut found =
        numbers(&create(&server, "all", &json!({"type": "NodePort", "ports": ports})).await);
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter(100..=399));
    let more =
        json!({"metadata": {"name": "more"}, "spec": {"type": "NodePort", "ports": [{"port": 1}]}});
    assert!(server.post(SERVICES, &more).await.refusal().2.ends_with("range is full"));
}

#[tokio::test]
async fn the_ports_of_a_load_balancer_are_drawn_last_or_never() {
    let first = Server::new().await;
    let server = first.member(first.store.clone(), |config| config.node_ports = (100, 139)).await;
    let ports: Value =
        (100..120).map(|number| json!({"name": format!("p{number}"), "port": number})).collect();
    let spec = json!({"type": "LoadBalancer", "ports": ports});
    let mut found = numbers(&create(&server, "media", &spec).await);
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter(120..=139));

    let node_port = json!({"type": "NodePort", "ports": [{"port": 1}]});
    let beside_pending = numbers(&create(&server, "beside", &node_port).await);
    assert!(matches!(beside_pending[..], [100..120]), "{beside_pending:?}");

    let status = json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]});
    server.post("/api/v1/nodes", &json!({"metadata": {"name": "n"}, "status": status})).await.ok();
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}});
    server.patch(&format!("{SERVICES}/media/status"), MERGE, &status).await.ok();
    let more =
        json!({"metadata": {"name": "more"}, "spec": {"type": "NodePort", "ports": [{"port": 1}]}});
    assert!(server.post(SERVICES, &more).await.refusal().2.ends_with("range is full"));
}

#[tokio::test]
async fn a_pending_load_balancer_with_nearly_all_ports_leaves_the_rest_first() {
    let server = Server::new().await;
    let ports: Value =
        (30_001..=32_767).map(|it| json!({"name": format!("p{it}"), "port": it})).collect();
    let spec =
        json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": ports});
    create(&server, "greedy", &spec).await;
    let node_port = json!({"type": "NodePort", "ports": [{"port": 1}]});
    assert_eq!(numbers(&create(&server, "first", &node_port).await), [30_000]);
    assert_eq!(numbers(&create(&server, "second", &node_port).await).len(), 1);
}

#[tokio::test]
async fn a_load_balancer_on_the_nodes_keeps_its_port() {
    let server = Server::new().await;
    let status = json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]});
    server.post("/api/v1/nodes", &json!({"metadata": {"name": "n"}, "status": status})).await.ok();
    for (name, number, ip) in [("nodes", 32_400, "192.0.2.1"), ("cloud", 32_401, "198.51.100.1")] {
        let ports = json!([{"port": number, "nodePort": number - 1000}]);
        create(&server, name, &json!({"type": "LoadBalancer", "ports": ports})).await;
        let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}});
        server.patch(&format!("{SERVICES}/{name}/status"), MERGE, &status).await.ok();
    }

    let naming =
        |number: u16| json!({"type": "NodePort", "ports": [{"port": 1, "nodePort": number}]});
    create(&server, "beside", &naming(32_401)).await;
    let rival = json!({"metadata": {"name": "rival"}, "spec": naming(32_400)});
    let (code, _, message) = server.post(SERVICES, &rival).await.refusal();
    assert!(code == 422 && message.ends_with("the load balancer default/nodes"), "{message}");
    let own = json!({"spec": {"ports": [{"port": 32_400, "nodePort": 32_400}]}});
    server.patch(&format!("{SERVICES}/nodes"), MERGE, &own).await.ok();
}
