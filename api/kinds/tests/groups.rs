//! Rules that no recorded answer shows: those that depend on feature gates or on a rolling
//! upgrade, and those of the kinds that the recordings lack.

use api_json::{Value, json};
use api_kinds::ratchet::new_causes;
use api_kinds::{FeatureGates, Gate, Kind, access_review, registry};

const DEVICES: &str = "resource.k8s.io/v1";
const GANGS: &str = "scheduling.k8s.io/v1beta1";
const CERTIFICATES: &str = "certificates.k8s.io/v1";
const NONE: [&str; 0] = [];

fn kind(version: &str, name: &str) -> &'static Kind {
    registry::by_kind(version, name).unwrap()
}

/// The findings about a new object with this spec.
fn refusals_with(gates: &FeatureGates, kind: &Kind, spec: &Value) -> Vec<String> {
    let strategy = &kind.strategy;
    let mut object = json!({"metadata": {"name": "a"}, "spec": spec});
    (strategy.default)(&mut object);
    (strategy.drop_disabled)(&mut object, None, gates);
    let causes = [
        (strategy.validate)(&object),
        (strategy.validate_create)(&object),
        (strategy.validate_gated)(&object, None, gates),
    ];
    causes.iter().flatten().map(ToString::to_string).collect()
}

fn refusals(kind: &Kind, spec: &Value) -> Vec<String> {
    refusals_with(&FeatureGates::default(), kind, spec)
}

fn refusals_without(gate: Gate, kind: &Kind, spec: &Value) -> Vec<String> {
    refusals_with(&FeatureGates::default().with(gate, false), kind, spec)
}

/// Asserts that there is one finding, and that it has this text.
#[track_caller]
fn assert_one(found: &[String], text: &str) {
    assert!(matches!(found, [one] if one.contains(text)), "{found:?} is not one with {text:?}");
}

/// The spec of a valid ResourceSlice, with further fields.
fn slice(mut spec: Value) -> Value {
    spec["driver"] = "gpu.example.com".into();
    spec["pool"] = json!({"name": "pool", "resourceSliceCount": 1});
    if spec["perDeviceNodeSelection"].is_null() {
        spec["allNodes"] = true.into();
    }
    spec
}

#[test]
fn unsupported_fields_are_dropped_whatever_the_gates_say() {
    let mut gates = FeatureGates::default();
    gates.set("AllAlpha=true,AllBeta=true").unwrap();
    let check = |version: &str, name: &str, field: &str, around: fn(Value) -> Value| {
        let mut fields = json!({"kept": 1});
        fields[field] = "unsupported".into();
        let mut object = around(fields);
        (kind(version, name).strategy.drop_disabled)(&mut object, None, &gates);
        let text = object.to_string();
        assert!(text.contains("kept") && !text.contains("unsupported"), "{name}: {text}");
    };

    check("apps/v1", "Deployment", "scheduling", |spec| json!({"spec": spec}));
    check("storage.k8s.io/v1", "CSINode", "driverRegistrations", |spec| json!({"spec": spec}));
    check(DEVICES, "DeviceClass", "extendedResourceRequest", |spec| json!({"spec": spec}));
    check(
        "batch/v1",
        "Job",
        "name",
        |rule| json!({"spec": {"podFailurePolicy": {"rules": [rule]}}}),
    );
    check(
        "batch/v1",
        "CronJob",
        "name",
        |rule| json!({"spec": {"jobTemplate": {"spec": {"podFailurePolicy": {"rules": [rule]}}}}}),
    );
    check(
        DEVICES,
        "ResourceSlice",
        "consumptionPolicy",
        |counter| json!({"spec": {"sharedCounters": [{"counters": {"a": counter}}]}}),
    );
    check(
        DEVICES,
        "ResourceSlice",
        "valueFrom",
        |counter| json!({"spec": {"devices": [{"consumesCounters": [{"counters": {"a": counter}}]}]}}),
    );
    check(
        DEVICES,
        "ResourceClaim",
        "consumedCounters",
        |result| json!({"status": {"allocation": {"devices": {"results": [result]}}}}),
    );

    let mut review = json!({"spec": {"user": "a", "authorizationOptions": {}}});
    access_review::drop_disabled(&mut review);
    assert_eq!(review, json!({"spec": {"user": "a"}}));
}

#[test]
fn a_taint_rule_can_select_all_devices() {
    let rule = kind(DEVICES, "DeviceTaintRule");
    let spec = |selector: Value| json!({"deviceSelector": selector, "taint": {"key": "a", "effect": "None"}});
    let all = spec(json!({"all": true}));
    assert_eq!(refusals(rule, &all), NONE);
    assert_one(&refusals(rule, &spec(json!({"all": false}))), "must not be equal to false");
    assert_one(
        &refusals(rule, &spec(json!({"all": true, "pool": "a"}))),
        "spec.deviceSelector.pool: Forbidden",
    );

    let warnings = |selector| (rule.strategy.warnings)(&json!({"spec": spec(selector)}), None);
    assert_one(&warnings(json!({})), "spec.deviceSelector: an empty selector matches every device");
    for selector in [json!({"all": true}), json!({"device": "a"}), Value::Null] {
        assert_eq!(warnings(selector), NONE);
    }
}

#[test]
fn a_slice_is_refused_for_what_no_scheduler_can_use() {
    let found = |spec| refusals(kind(DEVICES, "ResourceSlice"), &slice(spec));
    let attributes = |all: Value| found(json!({"devices": [{"name": "a", "attributes": all}]}));
    assert_one(&attributes(json!({"a/b/c": {"int": 1}})), "more than one slash");
    assert_eq!(attributes(json!({"a": {"versions": ["999999999999999999.0.0"]}})), NONE);
    assert_one(&attributes(json!({"a": {"version": "1.0.0-1000000000000000000"}})), "18 digits");

    let consumes = |counter: Value| {
        let consumption = json!({"counterSet": "a", "counters": {"a": counter}});
        found(json!({"devices": [{"name": "a", "consumesCounters": [consumption]}]}))
    };
    assert_eq!(consumes(json!({"value": "0"})), NONE);
    assert_one(&consumes(json!({"value": "-1"})), "greater than or equal to 0");
    // Without its source, the counter must not count as 0.
    assert_one(&consumes(json!({"valueFrom": {"capacityName": "a"}})), "must specify one of");
    assert_one(
        &found(json!({"sharedCounters": [{"name": "a", "counters": {"a": {"value": "-1"}}}]})),
        "greater than or equal to 0",
    );

    let term = json!({"matchExpressions": [{"key": "a", "operator": "Exists"}]});
    let device = json!({"name": "a", "nodeSelector": {"nodeSelectorTerms": [term, term]}});
    assert_one(
        &found(json!({"perDeviceNodeSelection": true, "devices": [device]})),
        "exactly one node selector term",
    );

    let skips = |operations: Value| found(json!({"skipNodeOperations": operations}));
    assert_eq!(skips(json!(["NodePrepareResources", "*"])), NONE);
    assert_eq!(skips(json!(["NodeUnprepareResources"])), NONE);
    assert_one(&skips(json!(["NodePrepareResources"])), "cannot be skipped unless");
    assert_one(&skips(json!(["*", "*"])), "Duplicate value");
    assert_one(&skips(json!(["Other"])), "Unsupported value");
}

#[test]
fn a_stored_range_that_was_rounded_may_stay() {
    let slices = kind(DEVICES, "ResourceSlice");
    let policy = json!({"default": "1", "validRange": {"min": "500m", "step": "1"}});
    let spec = slice(json!({"devices": [{"name": "a", "allowMultipleAllocations": true,
        "capacity": {"cores": {"value": "4", "requestPolicy": policy}}}]}));
    assert_eq!(refusals_without(Gate::DRAFractionalCapacityRange, slices, &spec), NONE);
    assert_one(&refusals(slices, &spec), "not a multiple of a given step");

    let old = json!({"spec": spec});
    let update = |new: &Value| -> Vec<String> {
        let mut check = |object: &Value| {
            (slices.strategy.validate_gated)(object, Some(&old), &FeatureGates::default())
        };
        new_causes(new, &old, &mut check).iter().map(ToString::to_string).collect()
    };
    let mut new = old.clone();
    new["spec"]["pool"]["generation"] = 2.into();
    assert_eq!(update(&new), NONE);
    new["spec"]["devices"][0]["allowMultipleAllocations"] = false.into();
    assert_one(&update(&new), "allowMultipleAllocations must be true");
}

#[test]
fn a_fractional_range_must_fit_into_thousandths() {
    let found = |max: &str| {
        let policy = json!({"default": "500m", "validRange": {"min": "500m", "max": max}});
        let spec = slice(json!({"devices": [{"name": "a", "allowMultipleAllocations": true,
            "capacity": {"cores": {"value": "2Ei", "requestPolicy": policy}}}]}));
        refusals(kind(DEVICES, "ResourceSlice"), &spec)
    };
    assert_eq!(found("1500m"), NONE);
    for max in ["1000500u", "1Ei"] {
        assert_one(&found(max), "cannot be represented as a milli value");
    }
}

#[test]
fn a_claim_asks_for_no_negative_or_misnamed_capacity() {
    let found = |amounts: Value| {
        let exactly = json!({"deviceClassName": "a", "capacity": {"requests": amounts}});
        let spec = json!({"devices": {"requests": [{"name": "a", "exactly": exactly}]}});
        refusals(kind(DEVICES, "ResourceClaim"), &spec)
    };
    assert_eq!(found(json!({"example.com/speed": "1500m"})), NONE);
    assert_one(&found(json!({"speed": "-1"})), "requests[speed]: Invalid value: \"-1\"");
    assert_one(&found(json!({"a-b": "1"})), "a valid C identifier");

    let mut many = json!({});
    for index in 0..33 {
        many[format!("a{index}").as_str()] = "1".into();
    }
    assert_one(&found(many), "Too many: 33");
}

#[test]
fn a_stateful_set_recreates_only_with_its_gate() {
    let sets = kind("apps/v1", "StatefulSet");
    let spec = |strategy: Value| {
        json!({"updateStrategy": strategy, "selector": {"matchLabels": {"a": "b"}}, "template": {
            "metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}})
    };
    let recreate = spec(json!({"type": "Recreate"}));
    let unknown = spec(json!({"type": "Other"}));
    assert_eq!(refusals(sets, &recreate), NONE);
    assert_one(&refusals(sets, &unknown), "'RollingUpdate', 'OnDelete', or 'Recreate'");
    for spec in [recreate, unknown] {
        assert_one(
            &refusals_without(Gate::StatefulSetRecreateStrategy, sets, &spec),
            "'RollingUpdate' or 'OnDelete'",
        );
    }
    assert_one(
        &refusals(sets, &spec(json!({"type": "Recreate", "rollingUpdate": {}}))),
        "only allowed for updateStrategy 'RollingUpdate'",
    );
}

#[test]
fn a_group_can_have_a_system_priority() {
    let template =
        json!({"name": "a", "schedulingPolicy": {"basic": {}}, "priority": 2_000_000_000});
    let workload = json!({"podGroupTemplates": [template]});
    for (name, spec) in [("PodGroup", template), ("Workload", workload)] {
        assert_eq!(refusals(kind(GANGS, name), &spec), NONE);
    }
}

#[test]
fn the_templates_of_a_workload_must_be_consistent() {
    let found = |all: Value| refusals(kind(GANGS, "Workload"), &json!({"podGroupTemplates": all}));
    let gang = json!({"name": "a", "schedulingPolicy": {"gang": {"minCount": 1}}, "disruptionMode": {"all": {}}});
    let basic =
        json!({"name": "a", "schedulingPolicy": {"basic": {}}, "disruptionMode": {"all": {}}});
    let never =
        json!({"name": "b", "schedulingPolicy": {"basic": {}}, "preemptionPolicy": "Never"});
    assert_eq!(found(json!([gang])), NONE);
    assert_one(&found(json!([basic])), "cannot have \"all\" disruption mode");
    assert_one(&found(json!([gang, never])), "values must be identical");
    assert_one(&refusals(kind(GANGS, "PodGroup"), &basic), "cannot have \"all\" disruption mode");
    let mut of_workload = basic;
    of_workload["workloadRef"] = json!({"workloadName": "w", "templateName": "a"});
    assert_eq!(refusals(kind(GANGS, "PodGroup"), &of_workload), NONE);
}

#[test]
fn a_group_that_must_not_preempt_gets_a_warning() {
    for (policy, count) in [("Never", 1), ("PreemptLowerPriority", 0)] {
        let template = json!({"preemptionPolicy": policy});
        let workload = json!({"podGroupTemplates": [template]});
        for (name, spec) in [("PodGroup", template), ("Workload", workload)] {
            let warnings = (kind(GANGS, name).strategy.warnings)(&json!({"spec": spec}), None);
            assert_eq!(warnings.len(), count, "{name} with {policy}");
        }
    }
}

#[test]
fn trust_bundles_and_pod_certificates_have_generations() {
    let stored = json!({"metadata": {"name": "a"}, "spec": {"trustBundle": "a"}});
    for name in ["ClusterTrustBundle", "PodCertificateRequest"] {
        let mut object = stored.clone();
        (kind(CERTIFICATES, name).strategy.prepare_create)(&mut object);
        assert_eq!(object["metadata"]["generation"].as_i64(), Some(1), "{name}");
    }

    // A stored bundle may have no generation.
    for (bundle, expected) in [("a", None), ("b", Some(1))] {
        let mut new = stored.clone();
        new["spec"]["trustBundle"] = bundle.into();
        (kind(CERTIFICATES, "ClusterTrustBundle").strategy.prepare_update)(&mut new, &stored);
        assert_eq!(new["metadata"]["generation"].as_i64(), expected);
    }
}

#[test]
fn a_volume_has_only_the_health_statuses_of_kubernetes() {
    let strategy = &kind("v1", "PersistentVolumeClaim").strategy;
    let gates = FeatureGates::default().with(Gate::CSIVolumeHealth, true);
    for (status, count) in [("Degraded", 0), ("Healthy", 0), ("Unknown", 0), ("Fine", 1)] {
        let conditions = json!([{"status": status, "reason": "Seen"}]);
        let mut claim = json!({"spec": {"accessModes": ["ReadWriteOnce"]},
            "status": {"healthStatus": {"healthConditions": conditions}}});
        (strategy.drop_disabled)(&mut claim, None, &gates);
        assert_eq!((strategy.validate_status)(&claim, &claim).len(), count, "{status}");
    }
}
