//! ResourceSlice: a part of a pool of devices, as its driver publishes it.

use api_json::Value;

use super::{BASE, device, fields};
use crate::findings::Findings;
use crate::kind::{age, column};
use crate::path::{count, default, each_mut, is_true, part, text};
use crate::validation::{Field, check, driver_name, immutable};
use crate::{Kind, Scope, Strategy, names, strategy, time};

const DEVICES_MAX: usize = 128;
/// For a slice with taints or counters.
const LARGE_DEVICES_MAX: usize = 64;
const COUNTER_SETS_MAX: usize = 8;

/// ResourceSlice.
pub static RESOURCE_SLICE: Kind = Kind {
    kind: "ResourceSlice",
    plural: "resourceslices",
    singular: "resourceslice",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.ResourceSlice",
    strategy: Strategy {
        validate: |slice| check(slice, "spec", validate),
        validate_update: |new, old| immutable(new, old, &["spec.pool.name", "spec.driver", "spec.nodeName"]),
        ..strategy::SPEC_ONLY
    },
    columns: &[column("Node"), column("Driver"), column("Pool"), column("Age")],
    cells: |slice, now_us| {
        let spec = &slice["spec"];
        vec![
            text(spec, "nodeName").into(),
            text(spec, "driver").into(),
            text(&spec["pool"], "name").into(),
            age(slice, now_us),
        ]
    },
    selectable: &[
        ("spec.nodeName", |slice| text(&slice["spec"], "nodeName").to_owned()),
        ("spec.driver", |slice| text(&slice["spec"], "driver").to_owned()),
        ("spec.pool.name", |slice| text(&slice["spec"]["pool"], "name").to_owned()),
    ],
    ..BASE
};

/// Dates the taints that have no time.
pub fn set_time_added(slice: &mut Value, now_us: i64) {
    let devices = part(slice, "spec").into_iter().flat_map(|spec| each_mut(spec, "devices"));
    for taint in devices.flat_map(|device| each_mut(device, "taints")) {
        default(taint, "timeAdded", || time::rfc3339(now_us).into());
    }
}

fn validate(spec: Field<'_>, findings: &mut Findings) {
    driver_name(spec.get("driver"), findings);
    fields::pool_name(spec.get("pool.name"), findings);
    let slices = spec.get("pool.resourceSliceCount");
    if slices.integer() <= 0 {
        findings.invalid(slices.at, slices.integer(), "must be greater than zero");
    }
    spec.get("pool.generation").within(0.., "must be greater than or equal to zero", findings);
    device::validate_nodes(spec, &["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"], findings);
    let (devices, counter_sets) = (spec.get("devices"), spec.get("sharedCounters"));
    if !devices.is_empty() && !counter_sets.is_empty() {
        findings.invalid(spec.at, "", "only one of `sharedCounters` or `devices` is allowed");
    }
    let is_large = |device: Field<'_>| count(device.value, "taints") + count(device.value, "consumesCounters") > 0;
    let max = if devices.items().any(is_large) { LARGE_DEVICES_MAX } else { DEVICES_MAX };
    let selects_nodes = is_true(spec.value, "perDeviceNodeSelection");
    devices.each(max, findings, &|item, findings| device::validate(item, selects_nodes, findings));
    devices.unique_by("name", findings);
    counter_sets.each(COUNTER_SETS_MAX, findings, &|set, findings| {
        set.get("name").required_name(names::dns1123_label, findings);
        device::validate_counters(set.get("counters"), findings);
    });
    counter_sets.unique_by("name", findings);
}
