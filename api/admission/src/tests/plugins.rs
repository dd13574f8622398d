//! Defaults and refusals of the smaller plugins.

use api_json::json;

use super::{Scene, pod};
use crate::Chain;

#[test]
fn limit_ranges_default_and_bound_containers() {
    let limit = json!({
        "type": "Container", "default": {"cpu": "1"}, "defaultRequest": {"cpu": "500m"},
        "min": {"cpu": "100m"}, "max": {"cpu": "2"}, "maxLimitRequestRatio": {"cpu": "2"},
    });
    let claims = json!({"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}});
    let scene = Scene::new().with("limitranges/l", json!({"spec": {"limits": [limit, claims]}}));
    let plain = scene.admitted("pods/p", pod(json!({}), json!({})));
    assert_eq!(
        plain["spec"]["containers"][0]["resources"],
        json!({"limits": {"cpu": "1"}, "requests": {"cpu": "500m"}})
    );
    let note = "LimitRanger plugin set: cpu request for container c; cpu limit for container c";
    assert_eq!(plain["metadata"]["annotations"]["kubernetes.io/limit-ranger"], note);
    for (request, limit, expected) in [
        ("1", "2", ""),
        ("2", "3", "maximum cpu usage per Container is 2, but limit is 3"),
        ("99m", "100m", "minimum cpu usage per Container is 100m, but request is 99m"),
        ("400m", "1", "ratio per Container is 2, but provided ratio is 2.500000"),
    ] {
        let resources = json!({"requests": {"cpu": request}, "limits": {"cpu": limit}});
        scene.expect("pods/p", pod(json!({}), json!({"resources": resources})), expected);
    }
    for (size, expected) in [("1Gi", ""), ("2Gi", "is 1Gi, but request is 2Gi")] {
        scene.expect(
            "persistentvolumeclaims/c",
            json!({"spec": {"resources": {"requests": {"storage": size}}}}),
            expected,
        );
    }
}

#[test]
fn limit_ranges_check_only_the_amounts_that_an_update_changes() {
    let claim = |size| json!({"spec": {"resources": {"requests": {"storage": size}}}});
    let sized = |cpu, memory| {
        let limits = json!({"cpu": cpu, "memory": memory});
        pod(json!({}), json!({"resources": {"requests": {"cpu": "1"}, "limits": limits}}))
    };
    for noun in ["Container", "Pod"] {
        let limits = json!([
            {"type": noun, "max": {"cpu": "2", "memory": "1Gi"}, "maxLimitRequestRatio": {"cpu": "2"}},
            {"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}},
        ]);
        let scene = Scene::new()
            .with("limitranges/l", json!({"spec": {"limits": limits}}))
            .with("persistentvolumeclaims/c", claim("2Gi"))
            .with("pods/p", sized("4", "256Mi"));
        scene.expect("persistentvolumeclaims/c", claim("2048Mi"), "");
        scene.expect("persistentvolumeclaims/c", claim("1536Mi"), "is 1Gi, but request is 1536Mi");
        scene.expect("pods/p/resize", sized("4", "512Mi"), "");
        scene.expect("pods/p/resize", sized("4", "2Gi"), "is 1Gi, but limit is 2Gi");
        scene.expect("pods/p/resize", sized("3", "256Mi"), "is 2, but limit is 3");
    }
}

#[test]
fn classes_and_accounts_of_a_pod_must_agree_with_it() {
    let strict = json!({"metadata": {"annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}, "secrets": [{"name": "own"}]});
    let scene = Scene::new()
        .with("serviceaccounts/strict", strict)
        .with("priorityclasses/usual", json!({"value": 7, "globalDefault": true}))
        .with(
            "runtimeclasses/vm",
            json!({"overhead": {"podFixed": {"cpu": "1"}}, "scheduling": {"nodeSelector": {"a": "1"}}}),
        );
    let spec = &scene.admitted("pods/p", pod(json!({"runtimeClassName": "vm"}), json!({})))["spec"];
    assert_eq!(
        json!([spec["priority"], spec["overhead"], spec["nodeSelector"]]),
        json!([7, {"cpu": "1"}, {"a": "1"}])
    );
    let mounting = |name| json!({"serviceAccountName": "strict", "volumes": [{"name": "v", "secret": {"secretName": name}}]});
    for (spec, expected) in [
        (json!({"runtimeClassName": "x"}), "RuntimeClass \"x\" not found"),
        (json!({"runtimeClassName": "vm", "overhead": {"cpu": "2"}}), "doesn't match"),
        (json!({"runtimeClassName": "vm", "nodeSelector": {"a": "2"}}), "conflict"),
        (json!({"overhead": {"cpu": "2"}}), "without corresponding RuntimeClass"),
        (json!({"priority": 8}), "computed 7"),
        (json!({"priorityClassName": "system-node-critical"}), ""),
        (json!({"serviceAccountName": "x"}), "serviceaccount \"x\" not found"),
        (mounting("own"), ""),
        (mounting("other"), "does not reference them"),
    ] {
        scene.expect("pods/p", pod(spec, json!({})), expected);
    }
    scene.expect(
        "priorityclasses/second",
        json!({"globalDefault": true}),
        "usual is already marked as default",
    );
}

#[test]
fn claims_get_the_newest_default_class_and_grow_if_it_allows() {
    let class = |year, grows| {
        let annotations = json!({"storageclass.kubernetes.io/is-default-class": "true"});
        json!({"metadata": {"annotations": annotations, "creationTimestamp": year}, "allowVolumeExpansion": grows})
    };
    let classes = || {
        Scene::new()
            .with("storageclasses/a", class("2020", false))
            .with("storageclasses/b", class("2021", true))
    };
    let path = "persistentvolumeclaims/c";
    let metadata = json!({"name": "c", "finalizers": ["kubernetes.io/pvc-protection"]});
    assert_eq!(
        classes().admitted(path, json!({})),
        json!({"metadata": metadata, "spec": {"storageClassName": "b"}})
    );
    assert_eq!(
        classes().admitted(path, json!({"spec": {"storageClassName": ""}}))["spec"]["storageClassName"],
        ""
    );
    for (class, phase, expected) in
        [("b", "Bound", ""), ("a", "Bound", "must support resize"), ("b", "Pending", "Only bound")]
    {
        let claim = |size| json!({"spec": {"storageClassName": class, "resources": {"requests": {"storage": size}}}, "status": {"phase": phase}});
        classes().with(path, claim("1Gi")).expect(path, claim("2Gi"), expected);
    }
}

#[test]
fn a_node_gives_its_zone_and_bounds_a_resize() {
    let labels = json!({"topology.kubernetes.io/zone": "z"});
    let scene = Scene::new()
        .with(
            "nodes/n",
            json!({"metadata": {"labels": labels}, "status": {"allocatable": {"cpu": "2"}}}),
        )
        .with("pods/p", json!({}));
    assert_eq!(
        scene.admitted("pods/p/binding", json!({"target": {"name": "n"}}))["metadata"]["labels"],
        labels
    );
    for (of_pod, cpu, expected) in [
        (json!(null), "2", ""),
        (json!(null), "3", "cpu, requested: 3000, allocatable: 2000"),
        (
            json!({"limits": {"cpu": "1"}}),
            "1",
            "requires features InPlacePodLevelResourcesVerticalScaling",
        ),
    ] {
        let mut resized = pod(
            json!({"nodeName": "n", "resources": of_pod}),
            json!({"resources": {"requests": {"cpu": cpu}}}),
        );
        resized["metadata"]["generation"] = 2.into();
        scene.expect("pods/p/resize", resized, expected);
    }
}

#[test]
fn acting_for_a_signer_needs_a_permission() {
    let object =
        json!({"spec": {"signerName": "example.com/a"}, "status": {"certificate": "eA=="}});
    let scene = Scene::new()
        .with("certificatesigningrequests/r", json!({}))
        .with("podcertificaterequests/r", json!({}));
    for (path, expected) in [
        ("certificatesigningrequests/r", ""),
        ("certificatesigningrequests/r/approval", "not permitted to approve"),
        ("certificatesigningrequests/r/status", "not permitted to sign"),
        ("podcertificaterequests/r/status", "not permitted to sign"),
        ("clustertrustbundles/b", "not permitted to attest for signerName \"example.com/a\""),
    ] {
        scene.expect(path, object.clone(), expected);
    }
}

#[test]
fn optional_plugins_act_once_they_are_enabled() {
    let service = json!({"spec": {"externalIPs": ["192.0.2.1"]}});
    let chain = Chain::new(
        &["DenyServiceExternalIPs", "ExtendedResourceToleration"].map(str::to_owned),
        &[],
    )
    .unwrap();
    let scene = Scene { chain, ..Scene::new() }.with("services/old", service.clone());
    Scene::new().expect("services/new", service.clone(), "may write services in all namespaces");
    scene.expect("services/new", service.clone(), "denied");
    scene.expect("services/old", service, "");
    let admitted = scene.admitted(
        "pods/p",
        pod(json!({}), json!({"resources": {"requests": {"example.com/gpu": "1"}}})),
    );
    assert_eq!(admitted["spec"]["tolerations"][2]["key"], "example.com/gpu");
}

#[test]
fn default_tolerations_have_the_seconds_of_the_flags() {
    let mut scene = Scene::new();
    scene.settings.outages = crate::settings::OutageSeconds { not_ready: 20, unreachable: 0 };
    let admitted = scene.admitted("pods/p", pod(json!({}), json!({})));
    let seconds =
        |index: usize| admitted["spec"]["tolerations"][index]["tolerationSeconds"].as_i64();
    assert_eq!([seconds(0), seconds(1)], [Some(20), Some(0)]);
}

#[test]
fn a_user_may_only_keep_or_remove_the_silence_of_a_lease() {
    let silent =
        |us: &str| json!({"metadata": {"annotations": {"trireme.io/silent-microseconds": us}}});
    let scene = Scene::new().with("leases/renewed", json!({})).with("leases/silent", silent("11"));
    for (path, lease, expected) in [
        ("leases/new", silent("11"), "only pod-failover-controller"),
        ("leases/renewed", silent("11"), "only pod-failover-controller"),
        ("leases/silent", silent("12"), "only pod-failover-controller"),
        ("leases/silent", silent("11"), ""),
        ("leases/silent", json!({}), ""),
    ] {
        scene.expect(path, lease, expected);
    }
}

#[test]
fn a_resize_needs_room_only_if_its_requests_change() {
    let sized = |request: &str, limit: &str, volume: &str| {
        let volumes = json!([{"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": volume}}]);
        let resources = json!({"requests": {"cpu": request}, "limits": {"cpu": limit}});
        pod(json!({"nodeName": "n", "volumes": volumes}), json!({"resources": resources}))
    };
    let scene = Scene::new()
        .with("nodes/n", json!({"status": {"allocatable": {"cpu": "2"}}}))
        .with("pods/p", sized("3", "5", "1Mi"));
    for (mut resized, expected) in [
        (sized("3", "6", "1Mi"), ""),
        (sized("4", "5", "1Mi"), "cpu, requested: 4000, allocatable: 2000"),
        (sized("3", "5", "2Mi"), "requires features InPlacePodVerticalScalingMemoryBackedVolumes"),
    ] {
        resized["metadata"]["generation"] = 2.into();
        scene.expect("pods/p/resize", resized, expected);
    }
}

#[test]
fn a_pod_keeps_secrets_that_its_account_no_longer_lists() {
    let using = |name: &str| json!({"envFrom": [{"secretRef": {"name": name}}]});
    let spec = json!({"serviceAccountName": "strict", "imagePullSecrets": [{"name": "pull"}]});
    let stored = pod(spec, using("old"));
    let annotations = json!({"kubernetes.io/enforce-mountable-secrets": "true"});
    let scene = Scene::new()
        .with("serviceaccounts/strict", json!({"metadata": {"annotations": annotations}}))
        .with("pods/p", stored.clone());
    for (secret, expected) in [("old", ""), ("new", r#"pod references secrets ["new"] which"#)] {
        let mut debugged = stored.clone();
        debugged["spec"]["ephemeralContainers"] = json!([using(secret)]);
        scene.expect("pods/p/ephemeralcontainers", debugged, expected);
    }
}

#[test]
fn an_empty_runtime_class_name_names_no_class() {
    Scene::new().expect("pods/p", pod(json!({"runtimeClassName": ""}), json!({})), "");
}

#[test]
fn the_ratio_of_huge_amounts_is_enforced() {
    let limit = json!({"type": "Container", "maxLimitRequestRatio": {"memory": "2"}});
    let scene = Scene::new().with("limitranges/r", json!({"spec": {"limits": [limit]}}));
    for (limit, expected) in [("2Ei", ""), ("3Ei", "provided ratio is 3.000000")] {
        let resources = json!({"requests": {"memory": "1Ei"}, "limits": {"memory": limit}});
        scene.expect("pods/p", pod(json!({}), json!({"resources": resources})), expected);
    }
}
