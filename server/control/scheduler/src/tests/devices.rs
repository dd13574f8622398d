//! Dynamic resource allocation.

use api_json::{Value, json};
use api_kinds::accessors::text;
use api_types::View;

use super::world::*;
use crate::Resource::{DeviceClass, DeviceTaintRule, Node, Pod, ResourceClaim, ResourceSlice};

fn results(claim: &Value) -> &[api_types::resource::DeviceRequestAllocationResult] {
    crate::devices::inventory::results(View::of(claim))
}

fn slice(world: &mut World, node: &str, spec: &Value) {
    let common = json!({"driver": "d.io", "nodeName": node, "pool": {"name": node, "resourceSliceCount": 1}});
    world.put(ResourceSlice, node, json!({"spec": merged(common, spec)}));
}

/// A world in which `n2` has these devices.
fn with_devices(devices: Value) -> World {
    let mut world = World::new();
    let selectors = json!([{"cel": {"expression": "device.driver == 'd.io'"}}]);
    world.put(
        DeviceClass,
        "gpu",
        json!({"spec": {"selectors": selectors, "extendedResourceName": "d.io/gpu"}}),
    );
    slice(&mut world, "n2", &json!({"devices": devices}));
    world
}

fn exactly(fields: Value) -> Value {
    json!({"requests": [{"name": "r", "exactly": merged(json!({"deviceClassName": "gpu"}), &fields)}]})
}

fn uses(claim: &str) -> Value {
    json!({"resourceClaims": [{"name": "c", "resourceClaimName": claim}]})
}

/// Schedules a pod for each claim, all at once. Returns the names of the devices that each claim
/// gets.
fn allocate<const N: usize>(world: &mut World, claims: [Value; N]) -> [String; N] {
    for (i, devices) in claims.iter().enumerate() {
        world.put(ResourceClaim, &format!("ns/c{i}"), json!({"spec": {"devices": devices}}));
        world.pod(&format!("p{i}"), &uses(&format!("c{i}")));
    }
    world.settle();
    std::array::from_fn(|i| {
        results(world.get(ResourceClaim, &format!("ns/c{i}")))
            .iter()
            .map(|one| one.device())
            .collect()
    })
}

#[test]
fn a_selector_that_fails_on_one_node_keeps_the_pod_from_all() {
    let device = |name, attribute: &str| {
        let mut device = json!({"name": name});
        device["attributes"][attribute] = json!({"bool": true});
        json!([device])
    };
    let selectors = json!([{"cel": {"expression": "device.attributes['d.io'].wanted"}}]);
    for (attribute, expected) in [("wanted", 1), ("other", 0)] {
        let mut world = with_devices(device("a", "wanted"));
        slice(&mut world, "n1", &json!({"devices": device("b", attribute)}));
        let [devices] = allocate(&mut world, [exactly(json!({"selectors": selectors}))]);
        assert_eq!(devices.len(), expected, "{attribute}");
    }
}

#[test]
fn selectors_constraints_and_alternatives() {
    let device = |name, numa| json!({"name": name, "attributes": {"numa": {"int": numa}}});
    let constrained = |count, kind: &str| {
        merged(exactly(json!({"count": count})), &json!({"constraints": [{kind: "d.io/numa"}]}))
    };
    let alternative =
        |count| json!({"name": format!("s{count}"), "deviceClassName": "gpu", "count": count});
    for (claim, expected) in [
        (
            exactly(
                json!({"selectors": [{"cel": {"expression": "device.attributes['d.io'].numa == 1"}}]}),
            ),
            "b",
        ),
        (exactly(json!({"allocationMode": "All"})), "abc"),
        (exactly(json!({"count": 4})), ""),
        (constrained(2, "matchAttribute"), "bc"),
        (constrained(2, "distinctAttribute"), "ab"),
        (constrained(3, "distinctAttribute"), ""),
        (
            json!({"requests": [{"name": "r", "firstAvailable": [alternative(4), alternative(2), alternative(1)]}]}),
            "ab",
        ),
    ] {
        let mut world = with_devices(json!([device("a", 0), device("b", 1), device("c", 1)]));
        assert_eq!(allocate(&mut world, [claim.clone()]), [expected], "{claim}");
        assert_eq!(
            world.fate("p0"),
            if expected.is_empty() { "3 cannot allocate all claims" } else { "n2" }
        );
    }
}

#[test]
fn a_device_serves_one_claim_and_a_claim_many_pods() {
    let mut world = with_devices(json!([{"name": "a"}]));
    let claims = [json!({}), json!({}), json!({"adminAccess": true})].map(exactly);
    assert_eq!(allocate(&mut world, claims), ["a", "", "a"]);
    assert_eq!(world.schedule("second", &uses("c0")), "n2");
    assert_eq!(world.get(ResourceClaim, "ns/c0")["status"]["reservedFor"][1]["name"], "second");
    world.delete(ResourceClaim, "ns/c0");
    world.later();
    assert_eq!(world.fate("p1"), "n2");
}

#[test]
fn taints_counters_and_capacity() {
    let mut world = with_devices(json!([{"name": "a"}]));
    world.put(
        DeviceTaintRule,
        "t",
        json!({"spec": {"deviceSelector": {"pool": "n2"}, "taint": {"key": "k", "effect": "NoSchedule"}}}),
    );
    assert_eq!(
        allocate(
            &mut world,
            [json!({}), json!({"tolerations": [{"operator": "Exists"}]})].map(exactly)
        ),
        ["", "a"]
    );

    let part = |name, size| json!({"name": name, "consumesCounters": [{"counterSet": "s", "counters": {"m": {"value": size}}}]});
    let mut world = with_devices(json!([part("a", "4"), part("b", "8"), part("c", "4")]));
    slice(
        &mut world,
        "n2",
        &json!({"sharedCounters": [{"name": "s", "counters": {"m": {"value": "8"}}}]}),
    );
    assert_eq!(allocate(&mut world, [(); 3].map(|()| exactly(json!({})))), ["a", "c", ""]);

    let capacity =
        json!({"m": {"value": "10", "requestPolicy": {"validRange": {"min": "2", "step": "2"}}}});
    let mut world = with_devices(
        json!([{"name": "a", "allowMultipleAllocations": true, "capacity": capacity}]),
    );
    let claims =
        ["5", "5", "3"].map(|amount| exactly(json!({"capacity": {"requests": {"m": amount}}})));
    assert_eq!(allocate(&mut world, claims), ["a", "", "a"]);
}

#[test]
fn binding_conditions_hold_the_pod_until_the_driver_reports() {
    for (reported, expected) in [("Attached", "n2"), ("Failed", "n3")] {
        let mut world = with_devices(
            json!([{"name": "a", "bindingConditions": ["Attached"], "bindingFailureConditions": ["Failed"]}]),
        );
        assert_eq!(allocate(&mut world, [exactly(json!({}))]), ["a"]);
        assert_eq!(world.fate("p0"), "");
        slice(&mut world, "n3", &json!({"devices": [{"name": "b"}]}));
        world.put(Node, "n2", json!({"spec": {"unschedulable": true}}));
        let status = json!({"driver": "d.io", "pool": "n2", "device": "a", "conditions": [{"type": reported, "status": "True"}]});
        world.put(ResourceClaim, "ns/c0", json!({"status": {"devices": [status]}}));
        world.settle();
        world.later();
        assert_eq!(world.fate("p0"), expected);
    }
}

#[test]
fn an_extended_resource_gets_a_claim() {
    let mut world = with_devices(json!([{"name": "a"}, {"name": "b"}]));
    let mut spec = asks(json!({"d.io/gpu": "2"}));
    spec["initContainers"] = spec["containers"].clone();
    assert_eq!(world.schedule("p", &spec), "n2");
    let claim =
        text(&world.get(Pod, "ns/p")["status"]["extendedResourceClaimStatus"], "resourceClaimName");
    assert_eq!(results(world.get(ResourceClaim, &format!("ns/{claim}"))).len(), 2);
    assert_eq!(world.schedule("q", &spec), "3 cannot allocate all claims");
    world.put(Node, "n1", json!({"status": {"allocatable": {"d.io/gpu": "2"}}}));
    world.settle();
    assert_eq!(world.fate("q"), "n1");
}

#[test]
fn constraints_compare_sets_of_values() {
    let ints = |values: &[i64]| json!({"ints": values.iter().copied().map(Value::from).collect::<Value>()});
    let version = |text: &str| json!({"version": text});
    for (kind, count, values, expected) in [
        ("matchAttribute", 2, [ints(&[0]), ints(&[1, 2]), json!({"int": 2})], "bc"),
        ("matchAttribute", 3, [ints(&[0, 1]), ints(&[1, 2]), ints(&[2, 0])], ""),
        ("matchAttribute", 3, [ints(&[0, 1]), ints(&[1, 2]), ints(&[1])], "abc"),
        ("distinctAttribute", 2, [ints(&[0, 1]), ints(&[1, 2]), ints(&[2, 3])], "ac"),
        (
            "matchAttribute",
            2,
            [json!({"string": "1.0.0"}), version("1.0.0+a"), version("1.0.0+b")],
            "bc",
        ),
        ("distinctAttribute", 2, [version("1.0.0+a"), version("1.0.0"), version("1.0.0-a")], "ac"),
    ] {
        let devices = ["a", "b", "c"].into_iter().zip(values);
        let devices =
            devices.map(|(name, value)| json!({"name": name, "attributes": {"x": value}}));
        let mut world = with_devices(devices.collect());
        let claim =
            merged(exactly(json!({"count": count})), &json!({"constraints": [{kind: "d.io/x"}]}));
        assert_eq!(allocate(&mut world, [claim]), [expected], "{kind}");
    }
}

/// A world with the shareable device `a`.
fn with_capacity(capacity: Value) -> World {
    with_devices(json!([{"name": "a", "allowMultipleAllocations": true, "capacity": capacity}]))
}

fn consumes(requests: Value) -> Value {
    exactly(json!({"capacity": {"requests": requests}}))
}

#[test]
fn the_domain_of_a_capacity_is_optional() {
    let mut world = with_capacity(json!({"m": {"value": "10"}}));
    let claims = [
        json!({"d.io/m": "6"}),
        json!({"other.io/m": "1"}),
        json!({"m": "1", "d.io/m": "1"}),
        json!({"m": "5"}),
    ];
    assert_eq!(allocate(&mut world, claims.map(consumes)), ["a", "", "", ""]);

    // The allocation still counts after the driver has added the domain.
    let renamed = json!({"name": "a", "allowMultipleAllocations": true, "capacity": {"d.io/m": {"value": "10"}}});
    slice(&mut world, "n2", &json!({"devices": [renamed]}));
    world.later();
    assert_eq!(world.fate("p3"), "3 cannot allocate all claims");
    world.delete(ResourceClaim, "ns/c0");
    world.later();
    assert_eq!(world.fate("p3"), "n2");
}

#[test]
fn a_range_of_capacity_may_be_fractional() {
    let policy = json!({"validRange": {"min": "200m", "step": "100m"}});
    let mut world = with_capacity(json!({"m": {"value": "1", "requestPolicy": policy}}));
    let claims = ["650m", "310m", "250m"].map(|amount| consumes(json!({"m": amount})));
    assert_eq!(allocate(&mut world, claims), ["a", "", "a"]);
}

#[test]
fn administrative_access_takes_no_share() {
    let mut world =
        with_capacity(json!({"m": {"value": "4", "requestPolicy": {"validValues": ["1"]}}}));
    let claim = exactly(json!({"adminAccess": true, "capacity": {"requests": {"m": "2"}}}));
    assert_eq!(allocate(&mut world, [claim]), ["a"]);
    let result = results(world.get(ResourceClaim, "ns/c0"))[0].json();
    assert!(result["shareID"].is_null() && result["consumedCapacity"].is_null(), "{result}");
}

#[test]
fn a_rule_for_all_taints_every_device() {
    let mut world = with_devices(json!([{"name": "a"}]));
    let spec =
        json!({"deviceSelector": {"all": true}, "taint": {"key": "k", "effect": "NoSchedule"}});
    world.put(DeviceTaintRule, "t", json!({"spec": spec}));
    assert_eq!(allocate(&mut world, [exactly(json!({}))]), [""]);
}

#[test]
fn skipped_node_operations_need_the_declared_feature() {
    let mut world = with_devices(json!([{"name": "a"}]));
    let spec = json!({"nodeName": null, "allNodes": true, "skipNodeOperations": ["*"]});
    world.put(ResourceSlice, "n2", json!({"spec": spec}));
    assert_eq!(allocate(&mut world, [exactly(json!({}))]), [""]);
    assert_eq!(world.fate("p0"), "3 cannot allocate all claims");

    world.put(Node, "n3", json!({"status": {"declaredFeatures": ["DRAOptionalNodeOperations"]}}));
    world.settle();
    assert_eq!(world.fate("p0"), "n3");
    let result = results(world.get(ResourceClaim, "ns/c0"))[0].json();
    assert_eq!(result["skipNodeOperations"], json!(["*"]));

    let second = merged(uses("c0"), &json!({"nodeSelector": {"host": "n1"}}));
    let fate = world.schedule("second", &second);
    assert!(fate.starts_with("1 resourceclaim not available on the node"), "{fate}");
}
