//! Admission policies in CEL.

use api_json::{Value, json};
use http::Method;

use super::{
    CONFIG_MAPS, REGISTRATION, assert_answer, create_config_map, merged, rules, run_controllers,
    until,
};
use crate::server::Server;

fn policy(spec: &Value) -> Value {
    let base = json!({
        "matchConstraints": {"resourceRules": rules("configmaps")}, "reinvocationPolicy": "Never",
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "variables": [{"name": "app", "expression": "object.metadata.labels.app"}],
    });
    json!({"metadata": {"name": "p"}, "spec": merged(base, spec)})
}

/// A server with a bound policy, whose parameter is the ConfigMap `param`.
async fn enforcing(phase: &str, spec: &Value, binding: &Value) -> Server {
    let server = Server::new().await;
    server
        .post(CONFIG_MAPS, &json!({"metadata": {"name": "param"}, "data": {"app": "b"}}))
        .await
        .ok();
    server.post(&format!("{REGISTRATION}/{phase}admissionpolicies"), &policy(spec)).await.ok();
    let reference = json!({"name": "param", "parameterNotFoundAction": "Deny"});
    let spec = merged(
        json!({"policyName": "p", "validationActions": ["Deny"], "paramRef": reference}),
        binding,
    );
    let binding = json!({"metadata": {"name": "b"}, "spec": spec});
    server.post(&format!("{REGISTRATION}/{phase}admissionpolicybindings"), &binding).await.ok();
    server
}

fn demanding(expression: &str) -> Value {
    json!({"validations": [{"expression": expression}]})
}

#[tokio::test]
async fn validations_decide_with_parameters_and_variables() {
    let explained = json!({"validations": [{
        "expression": "variables.app == params.data.app", "reason": "Forbidden",
        "messageExpression": "'not ' + params.data.app + ' in ' + namespaceObject.metadata.name",
    }]});
    let stranger = "authorizer.serviceAccount('default', 'x').group('').resource('secrets').check('get').allowed()";
    for (spec, binding, code, part) in [
        (
            explained,
            json!({}),
            403,
            "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: not b in default",
        ),
        (
            demanding("oldObject == null && authorizer.requestResource.check('x').allowed()"),
            json!({}),
            201,
            "",
        ),
        (demanding(stranger), json!({}), 422, "failed expression"),
        (demanding("object.none == 1"), json!({}), 422, "resulted in error: no such key: none"),
        (
            merged(demanding("object.none == 1"), &json!({"failurePolicy": "Ignore"})),
            json!({}),
            201,
            "",
        ),
        (demanding("true"), json!({"paramRef": {"name": "none"}}), 422, "no params found"),
        (
            demanding("false"),
            json!({"paramRef": {"name": "none", "parameterNotFoundAction": "Allow"}}),
            201,
            "",
        ),
        (
            demanding("params.data.app == 'b'"),
            json!({"paramRef": {"name": null, "selector": {}}}),
            201,
            "",
        ),
        (
            demanding("false"),
            json!({"matchResources": {"excludeResourceRules": rules("*")}}),
            201,
            "",
        ),
    ] {
        assert_answer(
            &create_config_map(&enforcing("validating", &spec, &binding).await).await,
            code,
            part,
        );
    }
    let server = enforcing(
        "validating",
        &demanding("false"),
        &json!({"validationActions": ["Warn", "Audit"]}),
    )
    .await;
    let answer = create_config_map(&server).await;
    assert!(
        answer.code == 201
            && answer.headers["warning"].to_str().unwrap().contains("Validation failed")
    );
}

#[tokio::test]
async fn a_denial_comes_before_the_refusal_of_a_revision() {
    let server = enforcing("validating", &demanding("false"), &json!({})).await;
    let copied = json!({"metadata": {"name": "copied", "resourceVersion": "5"}});
    assert_answer(&server.post(CONFIG_MAPS, &copied).await, 422, "denied request");
}

#[tokio::test]
async fn mutations_apply_one_after_another() {
    let apply = |source: &str| json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": source}});
    let patch =
        |source: &str| json!({"patchType": "JSONPatch", "jsonPatch": {"expression": source}});
    let relabel = apply("Object{metadata: Object.metadata{labels: {'app': params.data.app}}}");
    let tested = "[JSONPatch{op: 'remove', path: '/data'}, JSONPatch{op: 'test', path: '/kind', value: 'Pod'}]";
    for (mutations, code, part) in [
        (
            vec![relabel, patch("[JSONPatch{op: 'add', path: '/data/log', value: variables.app}]")],
            201,
            r#""log":"b""#,
        ),
        (vec![patch(tested)], 201, r#""log":"""#),
        (vec![patch("[JSONPatch{op: 'remove', path: '/none'}]")], 422, "JSON Patch"),
        (vec![apply("Object{none: 1}")], 422, "field not declared in schema"),
        (vec![apply("Object{data: 1}")], 422, "error applying patch"),
    ] {
        let server = enforcing("mutating", &json!({"mutations": mutations}), &json!({})).await;
        assert_answer(&create_config_map(&server).await, code, part);
    }
}

#[tokio::test]
async fn the_status_has_the_warnings_of_type_checking() {
    let (server, policies) =
        (Server::new().await, format!("{REGISTRATION}/validatingadmissionpolicies"));
    run_controllers(&server).await;
    assert_answer(
        &server.post(&policies, &policy(&demanding("1"))).await,
        422,
        "must evaluate to bool",
    );
    assert_answer(
        &server.post(&policies, &policy(&demanding("object.spec.paused"))).await,
        422,
        "but got dyn",
    );
    let rule = json!({"operations": ["*"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]});
    let spec = merged(
        demanding("object.spec.replicas > params.data.max"),
        &json!({"matchConstraints": {"resourceRules": [rule]}}),
    );
    server.post(&policies, &policy(&spec)).await.ok();
    let checked =
        until(&server, &policies, "p", |policy| policy["status"]["observedGeneration"] == 1).await;
    let warning = &checked["status"]["typeChecking"]["expressionWarnings"][0];
    assert_eq!(warning["fieldRef"], "spec.validations[0].expression");
    assert!(
        warning["warning"].as_str().unwrap().contains("'_>_' applied to '(int, string)'"),
        "{warning}"
    );
}

#[tokio::test]
async fn authors_of_policies_must_be_able_to_read_the_parameters() {
    let (server, rbac) = (Server::new().await, "/apis/rbac.authorization.k8s.io/v1");
    let rule = json!({"verbs": ["create"], "apiGroups": ["*"], "resources": ["*"]});
    server
        .post(&format!("{rbac}/clusterroles"), &json!({"metadata": {"name": "r"}, "rules": [rule]}))
        .await
        .ok();
    let (role, user) =
        (json!({"kind": "ClusterRole", "name": "r"}), json!({"kind": "User", "name": "ann"}));
    let binding = json!({"metadata": {"name": "r"}, "roleRef": role, "subjects": [user]});
    server.post(&format!("{rbac}/clusterrolebindings"), &binding).await.ok();
    let headers = [("content-type", "application/json"), ("impersonate-user", "ann")];
    let (path, body) = (
        format!("{REGISTRATION}/validatingadmissionpolicies"),
        policy(&demanding("true")).to_string(),
    );
    assert_answer(
        &server.send(Method::POST, &path, &headers, body).await,
        403,
        "permission on the parameters",
    );
}
