//! Reading and writing through views.

use std::collections::BTreeMap;

use api_json::{Value, json};
use api_types::core::{Container, Pod, PodCondition, PodSpec, Protocol, Service, Toleration};
use api_types::{ConditionStatus, ListOf, Time, View, fill, typed};

#[test]
fn typed_writes_the_names_of_the_api() {
    let (name, none) = ("web".to_owned(), None::<&str>);
    let selector = BTreeMap::from([("a", "b")]);
    let service = typed!(Service {
        metadata: { name, annotations: { "x" => null, name => 1.to_string() }, generate_name: none },
        spec: {
            cluster_ips: ["10.0.0.1"], selector, session_affinity_config: {}, external_ips: [], type: null,
            ports: [{ port: 80, target_port: "http", protocol: Protocol::Tcp }, {}],
        },
    });
    let expected = json!({
        "metadata": {"name": "web", "annotations": {"x": null, "web": "1"}, "generateName": null},
        "spec": {
            "clusterIPs": ["10.0.0.1"], "selector": {"a": "b"}, "sessionAffinityConfig": {}, "externalIPs": [], "type": null,
            "ports": [{"port": 80, "targetPort": "http", "protocol": "TCP"}, {}],
        },
    });
    assert_eq!(service.json().to_string(), expected.to_string());
}

#[test]
fn values_of_the_wrong_type_read_as_absent_and_are_replaced() {
    for wrong in [
        Value::Null,
        json!(1),
        json!("x"),
        json!([1]),
        json!({"spec": 1}),
        json!({"spec": {"containers": {}}}),
    ] {
        let mut pod = Pod::from_json(wrong);
        assert!(pod.spec().containers().is_empty());
        assert_eq!((pod.spec().node_name(), pod.spec().host_pid()), ("", None));
        fill!(pod, spec: { containers: [{ name: "c" }], host_pid: true });
        assert_eq!(
            pod.into_json(),
            json!({"spec": {"containers": [{"name": "c"}], "hostPID": true}})
        );
    }
}

#[test]
fn reading_and_get_mut_make_nothing() {
    let mut spec = PodSpec::default();
    assert!(
        spec.get_mut(PodSpec::TOLERATIONS).is_none()
            && !spec.affinity().node_affinity().is_present()
    );
    assert_eq!(spec.json(), &json!({}));
    spec.tolerations_mut().push(Toleration::default());
    spec.set_default(PodSpec::HOSTNAME, "");
    spec.set_default(PodSpec::HOSTNAME, "later");
    assert_eq!(spec.json(), &json!({"tolerations": [{}], "hostname": ""}));
    assert_eq!((spec.text(PodSpec::HOSTNAME), spec.text(PodSpec::SUBDOMAIN)), (Some(""), None));
}

#[test]
fn an_unknown_value_of_an_enum_is_kept() {
    let container = Container::from_json(json!({"imagePullPolicy": "Sometimes", "future": 1}));
    assert_eq!(container.image_pull_policy(), None);
    assert_eq!(container.text(Container::IMAGE_PULL_POLICY), Some("Sometimes"));
    assert_eq!(container.clone().into_json()["future"], 1);
}

#[test]
fn the_transition_time_changes_with_the_status_only() {
    let ready = |status: bool, reason| typed!(PodCondition { type: "Ready", status: ConditionStatus::from(status), reason });
    let mut conditions = ListOf::<PodCondition>::absent().clone();
    for (status, reason, now_s, since_s) in
        [(false, "a", 1, 1), (false, "b", 2, 1), (true, "b", 3, 3)]
    {
        conditions.set_condition(ready(status, reason), now_s * 1_000_000);
        let [condition] = conditions.as_slice() else { panic!("{conditions:?}") };
        assert_eq!(
            (condition.reason(), condition.last_transition_time()),
            (reason, &Time::at(since_s * 1_000_000))
        );
        assert_eq!(conditions.is_true("Ready"), status);
    }
}
