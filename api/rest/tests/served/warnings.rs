//! Warnings about objects that are accepted and dubious.

use api_json::{Value, json};

use crate::server::{Answer, Server};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const OS: &str = "spec.template.spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use \"kubernetes.io/os\" instead";
const LEVEL: &str = "spec.template.spec.containers[0].env[1]: hides previous definition of \"LEVEL\", which may be dropped when using apply";

fn warnings(answer: &Answer) -> Vec<String> {
    assert!(answer.code.is_success(), "{}: {:?}", answer.code, answer.body);
    let text = |value: &http::HeaderValue| {
        let text =
            value.to_str().unwrap().strip_prefix("299 - \"").unwrap().strip_suffix('"').unwrap();
        text.replace("\\\"", "\"")
    };
    answer.headers.get_all("warning").iter().map(text).collect()
}

fn twice() -> Value {
    let env = json!([{"name": "LEVEL", "value": "info"}, {"name": "LEVEL", "value": "debug"}]);
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "twice"},
        "spec": {
            "replicas": 0, "selector": {"matchLabels": {"app": "twice"}},
            "template": {
                "metadata": {"labels": {"app": "twice"}},
                "spec": {
                    "nodeSelector": {"beta.kubernetes.io/os": "linux"},
                    "containers": [{"name": "app", "image": "nginx", "env": env}],
                },
            },
        },
    })
}

#[tokio::test]
async fn dubious_templates_are_warned_of_whenever_they_are_written() {
    let server = Server::new().await;
    let one = format!("{DEPLOYMENTS}/twice");
    assert_eq!(warnings(&server.post(DEPLOYMENTS, &twice()).await), [OS, LEVEL]);
    let mut changed = twice();
    changed["spec"]["replicas"] = json!(1);
    assert_eq!(warnings(&server.put(&one, &changed).await), [OS, LEVEL]);
    assert_eq!(
        warnings(&server.put(&one, &changed).await),
        Vec::<String>::new(),
        "nothing has changed"
    );
    let patch = json!({"spec": {"replicas": 2}});
    assert_eq!(
        warnings(&server.patch(&one, "application/merge-patch+json", &patch).await),
        [OS, LEVEL]
    );
    // An apply that names a variable twice is refused.
    changed["spec"]["template"]["spec"]["containers"][0]["env"].as_array_mut().unwrap().pop();
    changed["spec"]["replicas"] = json!(3);
    let apply = format!("{one}?fieldManager=me&force=true");
    assert_eq!(
        warnings(&server.patch(&apply, "application/apply-patch+yaml", &changed).await),
        [OS]
    );
    changed["metadata"]["name"] = json!("new");
    let apply = format!("{DEPLOYMENTS}/new?fieldManager=me");
    assert_eq!(
        warnings(&server.patch(&apply, "application/apply-patch+yaml", &changed).await),
        [OS]
    );
}

#[tokio::test]
async fn every_kind_says_what_is_dubious() {
    let server = Server::new().await;
    let namespace = "/api/v1/namespaces/default";
    let cases = [
        (
            format!("{namespace}/services"),
            json!({"clusterIP": "None", "sessionAffinity": "ClientIP"}),
            "spec.SessionAffinity is ignored for headless services",
        ),
        (
            format!("{namespace}/persistentvolumeclaims"),
            json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1.5"}}}),
            "spec.resources.requests[storage]: fractional byte value \"1500m\" is invalid, must be an integer",
        ),
        (
            "/apis/networking.k8s.io/v1/namespaces/default/ingresses".to_owned(),
            json!({"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}),
            "annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead",
        ),
    ];
    for (path, spec, expected) in cases {
        let metadata =
            json!({"name": "a", "annotations": {"kubernetes.io/ingress.class": "nginx"}});
        let found =
            warnings(&server.post(&path, &json!({"metadata": metadata, "spec": spec})).await);
        assert_eq!(found, [expected], "{path}");
    }
}
