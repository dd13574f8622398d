//! What a user of one namespace cannot do by default: create a pod with access to its machine, and
//! take other namespaces' traffic.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use api_json::{Value, json};
use api_rest::{AdmissionChain, AdmissionSettings, bootstrap};
use http::Method;
use raft_state::store::Store;
use tests_solo::FollowerStore;

use super::{DEFAULT, Files, RBAC, binding, server};
use crate::server::{Answer, Server};

const NAMESPACES: &str = "/api/v1/namespaces";
const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
const MARK: &str = "trireme.io/pod-security-enforced";
const MERGE: &str = "application/merge-patch+json";

/// The term of a `trireme server`, with these `defaults` of PodSecurity in its file.
async fn begin_term(before: &Server, defaults: Option<&str>) -> Server {
    begin_term_over(before.store.clone(), before, defaults).await
}

async fn begin_term_over(front: Arc<dyn Store>, before: &Server, defaults: Option<&str>) -> Server {
    let chain = AdmissionChain::new(&[], &["ServiceAccount".to_owned()]).unwrap();
    let mut settings = defaults.map_or_else(AdmissionSettings::default, |defaults| {
        let file = format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n\
             - name: PodSecurity\n  configuration: {{kind: PodSecurityConfiguration, \
             apiVersion: pod-security.admission.config.k8s.io/v1, defaults: {defaults}}}"
        );
        AdmissionSettings::read(file.as_bytes(), &chain, &Files).unwrap()
    });
    settings.use_default_pod_security(&chain);
    let configure = |config: &mut api_rest::Config| {
        config.admission = chain;
        config.admission_settings = Arc::new(settings);
    };
    before.member(front, configure).await
}

/// A cluster that admits every pod.
async fn permissive() -> Server {
    begin_term(&Server::new().await, Some("{}")).await
}

fn template(host_pid: bool) -> Value {
    json!({
        "metadata": {"generateName": "p-", "labels": {"app": "a"}},
        "spec": {"hostPID": host_pid, "containers": [{"name": "c", "image": "i"}]},
    })
}

impl Server {
    async fn add_namespace(&self, name: &str, labels: Value) {
        self.post(NAMESPACES, &json!({"metadata": {"name": name, "labels": labels}})).await.ok();
    }

    async fn add_pod(&self, namespace: &str, host_pid: bool) -> Answer {
        self.post(&format!("{NAMESPACES}/{namespace}/pods"), &template(host_pid)).await
    }

    async fn add_deployment(&self, namespace: &str) -> Answer {
        let spec = json!({"selector": {"matchLabels": {"app": "a"}}, "template": template(true)});
        let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
        self.post(&path, &json!({"metadata": {"name": "d"}, "spec": spec})).await
    }

    async fn level(&self, namespace: &str) -> Value {
        let stored = self.get(&format!("{NAMESPACES}/{namespace}")).await.ok();
        stored["metadata"]["labels"][ENFORCE].clone()
    }
}

#[tokio::test]
async fn baseline_is_enforced_until_the_printed_label() {
    let server = begin_term(&permissive().await, None).await;
    server.add_pod("default", false).await.ok();
    server.add_pod("kube-system", true).await.ok();
    let command = format!("kubectl label namespace default {ENFORCE}=privileged");
    let (code, _, message) = server.add_pod("default", true).await.refusal();
    assert_eq!(code, 403);
    assert!(message.contains(r#"violates PodSecurity "baseline:latest": host namespaces"#));
    assert!(message.ends_with(&command), "{message}");
    let warned = server.add_deployment("default").await;
    assert!(warned.headers["warning"].to_str().unwrap().contains(&command));

    let label = |level: &str| json!({"metadata": {"labels": {ENFORCE: level}}});
    server.patch(DEFAULT, MERGE, &label("privileged")).await.ok();
    let admitted = server.add_pod("default", true).await;
    assert_eq!((admitted.code.as_u16(), admitted.headers.get("warning")), (201, None));

    server.patch(&format!("{NAMESPACES}/kube-system"), MERGE, &label("baseline")).await.ok();
    let (_, _, message) = server.add_pod("kube-system", true).await.refusal();
    assert!(message.ends_with("(hostPID=true)"), "{message}");
}

#[tokio::test]
async fn namespaces_that_need_the_label_get_it_once() {
    let before = permissive().await;
    for name in ["pod", "template", "harmless", "debugged", "strict"] {
        before.add_namespace(name, json!({})).await;
    }
    before.add_pod("pod", true).await.ok();
    before.add_deployment("template").await.ok();
    before.add_pod("harmless", false).await.ok();
    let debugger = before.add_pod("debugged", true).await.ok();
    let name = debugger["metadata"]["name"].as_str().unwrap();
    let finished = json!({"status": {"phase": "Succeeded"}});
    before.patch(&format!("{NAMESPACES}/debugged/pods/{name}/status"), MERGE, &finished).await.ok();
    before.add_deployment("strict").await.ok();
    let baseline = json!({"metadata": {"labels": {ENFORCE: "baseline"}}});
    before.patch(&format!("{NAMESPACES}/strict"), MERGE, &baseline).await.ok();

    let server = begin_term(&before, None).await;
    for (namespace, level) in [
        ("pod", json!("privileged")),
        ("template", json!("privileged")),
        ("harmless", Value::Null),
        ("debugged", Value::Null),
        ("strict", json!("baseline")),
    ] {
        assert_eq!(server.level(namespace).await, level, "{namespace}");
    }

    // A refused Deployment earns no label, even after a term without the rule.
    server.add_deployment("harmless").await.ok();
    let revision = server.store.snapshot().revision();
    let server = begin_term(&begin_term(&server, Some("{}")).await, None).await;
    assert_eq!(server.store.snapshot().revision(), revision);
    assert_eq!(server.add_pod("harmless", true).await.code, 403);
}

#[tokio::test]
async fn no_webhook_refuses_the_labels_of_many_namespaces() {
    let before = permissive().await;
    let names: Vec<String> = (0..150).map(|number| format!("n{number}")).collect();
    for name in &names {
        before.add_namespace(name, json!({})).await;
        before.add_pod(name, true).await.ok();
    }
    let rule = json!({"operations": ["*"], "apiGroups": [""], "apiVersions": ["*"], "resources": ["namespaces"]});
    let webhook = json!({
        "name": "down.example.com", "clientConfig": {"url": "https://webhook.test"},
        "rules": [rule], "sideEffects": "None", "admissionReviewVersions": ["v1"],
    });
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    before.post(path, &json!({"metadata": {"name": "down"}, "webhooks": [webhook]})).await.ok();

    let server = begin_term(&before, None).await;
    for name in &names {
        assert_eq!(server.level(name).await, "privileged");
    }
    assert_eq!(server.add_pod("default", true).await.code, 403);
}

#[tokio::test]
async fn the_rule_waits_for_a_label_that_has_failed() {
    let before = permissive().await;
    before.add_namespace("agents", json!({"changed": "after"})).await;
    before.add_pod("agents", true).await.ok();
    let contended = FollowerStore::of(before.store.clone());
    contended.competing_writes.store(1, Ordering::SeqCst);

    let server = begin_term_over(contended, &before, None).await;
    assert!(bootstrap::is_unfinished(&server.api));
    server.add_pod("agents", true).await.ok();

    server.keep().await.unwrap();
    assert!(!bootstrap::is_unfinished(&server.api));
    assert_eq!(server.level("agents").await, "privileged");
    assert_eq!(server.add_pod("default", true).await.code, 403);
}

#[tokio::test]
async fn what_a_users_configuration_refused_gets_no_label() {
    let own = begin_term(&permissive().await, Some("{enforce: baseline}")).await;
    own.add_deployment("default").await.ok();
    let (_, _, message) = own.add_pod("kube-system", true).await.refusal();
    assert!(message.ends_with("(hostPID=true)"), "{message}");

    let server = begin_term(&own, None).await;
    assert_eq!(server.level("default").await, Value::Null);
    assert_eq!(server.add_pod("default", true).await.code, 403);
    begin_term(&server, Some("{warn: restricted}")).await.add_pod("default", true).await.ok();
}

#[tokio::test]
async fn no_client_sets_or_removes_the_mark() {
    let system = format!("{NAMESPACES}/kube-system");
    let mark = |answer: Answer| answer.ok()["metadata"]["annotations"][MARK].clone();
    let before = permissive().await;
    let forged = json!({"metadata": {"annotations": {MARK: "true"}}});
    assert_eq!(mark(before.patch(&system, MERGE, &forged).await), Value::Null);

    let server = begin_term(&before, None).await;
    let bare = json!({"metadata": {"name": "kube-system"}, "status": {"phase": "Active"}});
    for path in [system.clone(), format!("{system}/status")] {
        assert_eq!(mark(server.put(&path, &bare).await), "true");
    }
    assert_eq!(server.delete(&system, &json!({})).await.code, 403);
}

#[tokio::test]
async fn only_a_cluster_wide_right_adds_an_external_ip() {
    let server = server(|_| {}).await;
    server.grant(json!({"verbs": ["*"], "apiGroups": [""], "resources": ["*"]})).await;
    let services = format!("{DEFAULT}/services");
    let service = |addresses: &[&str], port: u16| {
        let spec = json!({"externalIPs": addresses, "ports": [{"port": port}]});
        json!({"metadata": {"name": "web"}, "spec": spec})
    };
    let replace = async |subresource: &str, object: Value| {
        let path = format!("{services}/web{subresource}");
        server.as_bearer("jane", Method::PUT, &path, &object).await
    };

    let one = service(&["192.0.2.1"], 80);
    let (code, _, message) = server.post_as("jane", &services, &one).await.refusal();
    assert!(code == 403 && message.contains("traffic to 192.0.2.1. Only"), "{message}");
    server.post(&services, &one).await.ok();
    replace("", service(&["192.0.2.1"], 81)).await.ok();
    assert_eq!(replace("", service(&["192.0.2.1", "192.0.2.2"], 81)).await.code, 403);
    let through_status = replace("/status", service(&["192.0.2.2"], 81)).await.ok();
    assert_eq!(through_status["spec"]["externalIPs"], json!(["192.0.2.1"]));
    replace("", service(&[], 81)).await.ok();
    assert_eq!(replace("", one.clone()).await.code, 403);

    server.post(&format!("{RBAC}/clusterrolebindings"), &binding("all", "granted")).await.ok();
    replace("", one).await.ok();
}

#[tokio::test]
async fn a_tenants_ingress_takes_no_host_of_another_namespace() {
    let server = server(|_| {}).await;
    server.grant(json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["ingresses"]})).await;
    let path =
        |namespace: &str| format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses");
    let ingress = |host: &str| json!({"metadata": {"generateName": "i-"}, "spec": {"rules": [{"host": host}]}});
    for host in ["bank.example", "shared.example", "*.apps.example", ""] {
        server.post(&path("kube-public"), &ingress(host)).await.ok();
    }
    server.post(&path("default"), &ingress("shared.example")).await.ok();

    for (host, code) in [
        ("bank.example", 403),
        ("*.example", 403),
        ("*.apps.example", 403),
        ("", 403),
        ("shared.example", 201),
        ("shop.apps.example", 201),
        ("*.bank.example", 201),
    ] {
        assert_eq!(
            server.post_as("jane", &path("default"), &ingress(host)).await.code,
            code,
            "{host}"
        );
    }

    let mut certified = ingress("shared.example");
    certified["spec"]["tls"] = json!([{"hosts": ["bank.example"], "secretName": "mine"}]);
    assert_eq!(server.post_as("jane", &path("default"), &certified).await.code, 403);
}

#[tokio::test]
async fn a_tenant_takes_neither_a_balancers_port_nor_the_api_service() {
    let server = server(|_| {}).await;
    server.grant(json!({"verbs": ["*"], "apiGroups": [""], "resources": ["services"]})).await;
    for (name, address) in [("n1", "192.0.2.1"), ("n2", "192.0.2.2")] {
        let status = json!({"addresses": [{"type": "InternalIP", "address": address}]});
        let node = json!({"metadata": {"name": name}, "status": status});
        server.post("/api/v1/nodes", &node).await.ok();
    }
    let balancer = |name: &str, port: u16| {
        let spec = json!({"type": "LoadBalancer", "ports": [{"port": port}]});
        json!({"metadata": {"name": name}, "spec": spec})
    };
    for (namespace, name, port, ip) in [
        ("default", "own", 80, "192.0.2.1"),
        ("kube-public", "same-node", 81, "192.0.2.1"),
        ("kube-public", "other-node", 82, "192.0.2.2"),
        ("kube-public", "elsewhere", 83, "192.0.2.200"),
    ] {
        let services = format!("{NAMESPACES}/{namespace}/services");
        server.post(&services, &balancer(name, port)).await.ok();
        let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}});
        server.patch(&format!("{services}/{name}/status"), MERGE, &status).await.ok();
    }

    let spec = json!({"type": "NodePort", "ports": [{"port": 85, "nodePort": 30005}]});
    let on_nodes = json!({"metadata": {"name": "node-port"}, "spec": spec});
    server.post(&format!("{NAMESPACES}/kube-public/services"), &on_nodes).await.ok();

    let own = format!("{DEFAULT}/services/own");
    let refused = [22, 81, 82, 30005].map(|port| (port, 403));
    for (port, code) in refused.into_iter().chain([83, 85, 30006].map(|port| (port, 200))) {
        let answer = server.as_bearer("jane", Method::PUT, &own, &balancer("own", port)).await;
        assert_eq!(answer.code, code, "{port}");
    }

    let path = format!("{DEFAULT}/services/kubernetes");
    let mut api_service = server.get(&path).await.ok();
    api_service["spec"]["selector"] = json!({"app": "a"});
    let (_, _, message) =
        server.as_bearer("jane", Method::PUT, &path, &api_service).await.refusal();
    assert!(message.contains("how all pods reach the API"), "{message}");
}
