//! ResourceSlice: a part of a pool of devices, as its driver publishes it.

use api_json::Value;
use api_types::resource::{
    CapacityRequestPolicy as Policy, CapacityRequestPolicyRange as Range, Counter,
    CounterRequirement, CounterSet, Device, DeviceAttribute, DeviceCapacity,
    DeviceCounterConsumption as Consumption, ResourcePool, ResourceSlice,
    ResourceSliceSpec as Spec,
};
use api_types::{Time, View};

use super::fields::{non_negative, pool_name, skipped_operations};
use super::{BASE, capacity, device};
use crate::defaults::{Defaults, canonicalize};
use crate::features::Gate;
use crate::features::fields::{AnyKey, Fields, GatedFields, drop_gated, drop_unused, fields};
use crate::findings::Findings;
use crate::kind::{age, bump_generation, column};
use crate::quantity::Quantity;
use crate::validation::{Cursor, driver_name, findings_at};
use crate::{Causes, FeatureGates, Kind, Scope, Strategy, names, strategy};

const DEVICES_MAX: usize = 128;
/// The most devices in a slice with taints, counters or lists in attributes.
const LARGE_DEVICES_MAX: usize = 64;
const COUNTER_SETS_MAX: usize = 8;

/// The pattern of some fields of every device.
macro_rules! of_devices {
    ($($steps:tt)+) => { fields![ResourceSlice::SPEC, Spec::DEVICES, $($steps)+] };
}

const GATED: GatedFields = &[
    (
        Gate::DRAConsumableCapacity,
        &[
            of_devices![Device::ALLOW_MULTIPLE_ALLOCATIONS],
            of_devices![Device::CAPACITY, AnyKey, DeviceCapacity::REQUEST_POLICY],
        ],
    ),
    (
        Gate::DRADeviceCompatibilityGroups,
        &[of_devices![Device::CONSUMES_COUNTERS, Consumption::COMPATIBILITY_GROUPS]],
    ),
    (
        Gate::DRAListTypeAttributes,
        &[of_devices![
            Device::ATTRIBUTES,
            AnyKey,
            DeviceAttribute::BOOLS
                | DeviceAttribute::INTS
                | DeviceAttribute::STRINGS
                | DeviceAttribute::VERSIONS
        ]],
    ),
    (Gate::DRANodeAllocatableResources, &[of_devices![Device::NODE_ALLOCATABLE_RESOURCES]]),
    (Gate::DRAOptionalNodeOperations, &[fields![ResourceSlice::SPEC, Spec::SKIP_NODE_OPERATIONS]]),
    (
        Gate::DRAPartitionableDevicesType,
        &[fields![ResourceSlice::SPEC, Spec::PARTITION_TYPE_ATTRIBUTE]],
    ),
];

/// The fields of DRASharedConsumableCapacity, which Trireme lacks.
const UNSUPPORTED: &[Fields] = &[
    fields![
        ResourceSlice::SPEC,
        Spec::SHARED_COUNTERS,
        CounterSet::COUNTERS,
        AnyKey,
        Counter::CONSUMPTION_POLICY
    ],
    of_devices![
        Device::CONSUMES_COUNTERS,
        Consumption::COUNTERS,
        AnyKey,
        CounterRequirement::VALUE_FROM
    ],
];

pub static RESOURCE_SLICE: Kind = Kind {
    kind: "ResourceSlice",
    plural: "resourceslices",
    singular: "resourceslice",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.ResourceSlice",
    strategy: Strategy {
        default: |slice| set_defaults(ResourceSlice::of_mut(slice).spec_mut()),
        drop_disabled: |new, old, gates| {
            // As in Kubernetes, a field that is then dropped counts as a change.
            if let Some(old) = old {
                bump_generation(new, old);
            }
            drop_gated(new, old, gates, GATED);
            drop_unused(new, None, UNSUPPORTED);
        },
        prepare_update: |_, _| {},
        validate_gated: validate_capacities,
        warnings: |slice, _| {
            let driver = ResourceSlice::of(slice).spec().driver();
            if !driver.contains(char::is_uppercase) {
                return Vec::new();
            }
            vec![format!(
                "spec.driver: driver names should be lowercase; {driver:?} contains uppercase characters"
            )]
        },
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
        vec![
            spec.node_name().into(),
            spec.driver().into(),
            spec.pool().name().into(),
            age(slice, now_us),
        ]
    },
    selectable: &[
        ("spec.nodeName", |slice| ResourceSlice::of(slice).spec().node_name().to_owned()),
        ("spec.driver", |slice| ResourceSlice::of(slice).spec().driver().to_owned()),
        ("spec.pool.name", |slice| ResourceSlice::of(slice).spec().pool().name().to_owned()),
    ],
    ..BASE
};

/// Rewrites every amount as Kubernetes writes it back.
fn set_defaults(spec: &mut Spec) {
    for set in spec.each_mut(Spec::SHARED_COUNTERS) {
        let Some(counters) = set.get_mut(CounterSet::COUNTERS) else { continue };
        for counter in counters.values_mut() {
            counter.set_default(Counter::VALUE, Quantity::default());
            canonicalize(counter.get_mut(Counter::VALUE));
        }
    }
    for device in spec.each_mut(Spec::DEVICES) {
        for consumption in device.each_mut(Device::CONSUMES_COUNTERS) {
            let Some(counters) = consumption.get_mut(Consumption::COUNTERS) else { continue };
            for counter in counters.values_mut() {
                canonicalize(counter.get_mut(CounterRequirement::VALUE));
            }
        }
        if let Some(capacities) = device.get_mut(Device::CAPACITY) {
            capacities.values_mut().for_each(default_capacity);
        }
    }
}

fn default_capacity(capacity: &mut DeviceCapacity) {
    capacity.set_default(DeviceCapacity::VALUE, Quantity::default());
    canonicalize(capacity.get_mut(DeviceCapacity::VALUE));

    let Some(policy) = capacity.get_mut(DeviceCapacity::REQUEST_POLICY) else { return };
    canonicalize(policy.get_mut(Policy::DEFAULT));
    policy.each_mut(Policy::VALID_VALUES).map(Some).for_each(canonicalize);
    if let Some(range) = policy.get_mut(Policy::VALID_RANGE) {
        for name in [Range::MIN, Range::MAX, Range::STEP] {
            canonicalize(range.get_mut(name));
        }
    }
}

/// Sets `timeAdded` of the taints that have none.
pub fn set_time_added(slice: &mut Value, now_us: i64) {
    let Some(spec) = ResourceSlice::of_mut(slice).get_mut(ResourceSlice::SPEC) else { return };
    let taints = spec.each_mut(Spec::DEVICES).flat_map(|device| device.each_mut(Device::TAINTS));
    for taint in taints.filter(|taint| !taint.time_added().is_present()) {
        taint.set_time_added(Time::at(now_us));
    }
}

/// Findings about the request policies of the devices.
fn validate_capacities(new: &Value, _: Option<&Value>, gates: &FeatureGates) -> Causes {
    findings_at(new, ResourceSlice::SPEC, |spec, findings| {
        for device in spec.field(Spec::DEVICES).items().take(DEVICES_MAX) {
            for (_, amount) in device.field(Device::CAPACITY).entries() {
                if device.allow_multiple_allocations() == Some(true) {
                    capacity::validate_policy(
                        amount,
                        gates.enabled(Gate::DRAFractionalCapacityRange),
                        findings,
                    );
                } else {
                    amount
                        .field(DeviceCapacity::REQUEST_POLICY)
                        .forbid("allowMultipleAllocations must be true", findings);
                }
            }
        }
    })
}

fn validate(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    driver_name(spec.field(Spec::DRIVER), findings);
    let pool = spec.field(Spec::POOL);
    pool_name(pool.field(ResourcePool::NAME), findings);
    let slices = pool.field(ResourcePool::RESOURCE_SLICE_COUNT);
    if slices.integer() <= 0 {
        findings.invalid(slices.at, slices.integer(), "must be greater than zero");
    }
    pool.field(ResourcePool::GENERATION).within(
        0..,
        "must be greater than or equal to zero",
        findings,
    );

    let choices = [
        Spec::NODE_NAME.untyped(),
        Spec::NODE_SELECTOR.untyped(),
        Spec::ALL_NODES.untyped(),
        Spec::PER_DEVICE_NODE_SELECTION.untyped(),
    ];
    device::validate_nodes(spec, &choices, findings);
    skipped_operations(spec.field(Spec::SKIP_NODE_OPERATIONS), findings);

    let devices = spec.field(Spec::DEVICES);
    let counter_sets = spec.field(Spec::SHARED_COUNTERS);
    if devices.is_set() && counter_sets.is_set() {
        findings.invalid(spec.at, "", "only one of `sharedCounters` or `devices` is allowed");
    }

    let is_large = |device: &Device| {
        !device.taints().is_empty()
            || !device.consumes_counters().is_empty()
            || device.attributes().iter().any(|(_, attribute)| device::list_len(attribute) > 0)
    };
    let max = if devices.iter().any(is_large) { LARGE_DEVICES_MAX } else { DEVICES_MAX };
    let selects_nodes = spec.per_device_node_selection() == Some(true);
    devices.each_distinct(max, Device::NAME, findings, &|item, findings| {
        device::validate(item, selects_nodes, findings)
    });
    counter_sets.each_distinct(COUNTER_SETS_MAX, CounterSet::NAME, findings, &|set, findings| {
        set.field(CounterSet::NAME).required_name(names::dns1123_label, findings);
        device::validate_counters(
            set.field(CounterSet::COUNTERS),
            findings,
            &|counter, findings| non_negative(counter.field(Counter::VALUE), findings),
        );
    });
}
