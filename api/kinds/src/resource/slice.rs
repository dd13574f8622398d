//! ResourceSlice: a part of a pool of devices, as its driver publishes it.

use api_json::Value;
use api_types::resource::{CounterSet, Device, ResourcePool, ResourceSlice, ResourceSliceSpec as Spec};
use api_types::{Time, View};

use super::{BASE, device, fields};
use crate::defaults::Defaults;
use crate::findings::Findings;
use crate::kind::{age, column};
use crate::validation::{Cursor, driver_name, findings_at};
use crate::{Kind, Scope, Strategy, names, strategy};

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
        validate: |slice| findings_at(slice, ResourceSlice::SPEC, validate),
        validate_update: |new, old| {
            findings_at(new, ResourceSlice::SPEC, |spec, findings| {
                let old = ResourceSlice::of(old).spec();
                spec.field(Spec::POOL).immutable(ResourcePool::NAME, old.pool(), findings);
                spec.immutable(Spec::DRIVER, old, findings);
                spec.immutable(Spec::NODE_NAME, old, findings);
            })
        },
        ..strategy::SPEC_ONLY
    },
    columns: &[column("Node"), column("Driver"), column("Pool"), column("Age")],
    cells: |slice, now_us| {
        let spec = ResourceSlice::of(slice).spec();
        vec![spec.node_name().into(), spec.driver().into(), spec.pool().name().into(), age(slice, now_us)]
    },
    selectable: &[
        ("spec.nodeName", |slice| ResourceSlice::of(slice).spec().node_name().to_owned()),
        ("spec.driver", |slice| ResourceSlice::of(slice).spec().driver().to_owned()),
        ("spec.pool.name", |slice| ResourceSlice::of(slice).spec().pool().name().to_owned()),
    ],
    ..BASE
};

/// Dates the taints that have no time.
pub fn set_time_added(slice: &mut Value, now_us: i64) {
    let Some(spec) = ResourceSlice::of_mut(slice).get_mut(ResourceSlice::SPEC) else { return };
    let taints = spec.each_mut(Spec::DEVICES).flat_map(|device| device.each_mut(Device::TAINTS));
    for taint in taints.filter(|taint| !taint.time_added().is_present()) {
        taint.set_time_added(Time::at(now_us));
    }
}

fn validate(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    driver_name(spec.field(Spec::DRIVER), findings);
    let pool = spec.field(Spec::POOL);
    fields::pool_name(pool.field(ResourcePool::NAME), findings);
    let slices = pool.field(ResourcePool::RESOURCE_SLICE_COUNT);
    if slices.integer() <= 0 {
        findings.invalid(slices.at, slices.integer(), "must be greater than zero");
    }
    pool.field(ResourcePool::GENERATION).within(0.., "must be greater than or equal to zero", findings);
    let choices = [
        Spec::NODE_NAME.untyped(),
        Spec::NODE_SELECTOR.untyped(),
        Spec::ALL_NODES.untyped(),
        Spec::PER_DEVICE_NODE_SELECTION.untyped(),
    ];
    device::validate_nodes(spec, &choices, findings);
    let (devices, counter_sets) = (spec.field(Spec::DEVICES), spec.field(Spec::SHARED_COUNTERS));
    if !devices.is_empty() && !counter_sets.is_empty() {
        findings.invalid(spec.at, "", "only one of `sharedCounters` or `devices` is allowed");
    }
    let is_large = |device: &Device| !device.taints().is_empty() || !device.consumes_counters().is_empty();
    let max = if devices.iter().any(is_large) { LARGE_DEVICES_MAX } else { DEVICES_MAX };
    let selects_nodes = spec.per_device_node_selection() == Some(true);
    devices.each(max, findings, &|item, findings| device::validate(item, selects_nodes, findings));
    devices.unique_by(Device::NAME, findings);
    counter_sets.each(COUNTER_SETS_MAX, findings, &|set, findings| {
        set.field(CounterSet::NAME).required_name(names::dns1123_label, findings);
        device::validate_counters(set.field(CounterSet::COUNTERS), findings);
    });
    counter_sets.unique_by(CounterSet::NAME, findings);
}
