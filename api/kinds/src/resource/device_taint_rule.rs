//! DeviceTaintRule: a taint on all devices that a selector matches.

use api_json::Value;
use api_types::resource::{
    DeviceTaint, DeviceTaintRule, DeviceTaintRuleSpec as Spec, DeviceTaintRuleStatus,
    DeviceTaintSelector,
};
use api_types::{Field, Time, View};

use super::{BASE, fields};
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::validation::{Cursor, conditions, driver_name, findings_at};
use crate::warnings::Warnings;
use crate::{Cell, Kind, Scope, Strategy, names, strategy, time};

const CONDITIONS_MAX: usize = 8;
/// The fields that narrow a selector.
const FILTERS: [Field<DeviceTaintSelector, String>; 3] =
    [DeviceTaintSelector::DRIVER, DeviceTaintSelector::POOL, DeviceTaintSelector::DEVICE];

pub static DEVICE_TAINT_RULE: Kind = Kind {
    kind: "DeviceTaintRule",
    plural: "devicetaintrules",
    singular: "devicetaintrule",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.DeviceTaintRule",
    subresources: &[status("DeviceTaintRule")],
    strategy: Strategy {
        prepare_status: strategy::take_status_alone,
        validate: |rule| findings_at(rule, DeviceTaintRule::SPEC, validate),
        warnings,
        validate_status: |new, _| {
            findings_at(new, DeviceTaintRule::STATUS, |status, findings| {
                let list = status.field(DeviceTaintRuleStatus::CONDITIONS);
                list.max_items(CONDITIONS_MAX, findings);
                conditions::validate(list, findings);
            })
        },
        unconditional_update: false,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[
        column("Key"),
        column("Value"),
        column("Effect"),
        column("TimeAdded"),
        column("Age"),
    ],
    cells,
    ..BASE
};

/// Sets `timeAdded` of a taint that has none, or whose effect changed while its time did not.
pub fn set_time_added(rule: &mut Value, old: Option<&Value>, now_us: i64) {
    let spec = DeviceTaintRule::of_mut(rule).get_mut(DeviceTaintRule::SPEC);
    let Some(taint) = spec.and_then(|spec| spec.get_mut(Spec::TAINT)) else { return };
    let is_outdated = |before: &DeviceTaint| {
        before.text(DeviceTaint::EFFECT) != taint.text(DeviceTaint::EFFECT)
            && before.time_added() == taint.time_added()
    };
    if !taint.time_added().is_present()
        || old.is_some_and(|old| is_outdated(DeviceTaintRule::of(old).spec().taint()))
    {
        taint.set_time_added(Time::at(now_us));
    }
}

fn validate(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    let selector = spec.field(Spec::DEVICE_SELECTOR);
    if let Some(driver) = selector.find(DeviceTaintSelector::DRIVER) {
        driver_name(driver, findings);
    }
    if let Some(pool) = selector.find(DeviceTaintSelector::POOL) {
        fields::pool_name(pool, findings);
    }
    if let Some(device) = selector.find(DeviceTaintSelector::DEVICE) {
        device.name(names::dns1123_label, findings);
    }
    if let Some(all) = selector.find(DeviceTaintSelector::ALL) {
        for name in FILTERS {
            selector.field(name).forbid("may not be set when all is set", findings);
        }
        if !all.is_true() {
            all.invalid("must not be equal to false", findings);
        }
    }
    fields::taint(spec.field(Spec::TAINT), findings);
}

fn warnings(rule: &Value, _: Option<&Value>) -> Vec<String> {
    let mut warnings = Warnings::default();
    let spec = Cursor::top(rule, DeviceTaintRule::SPEC);
    if let Some(selector) = spec.find(Spec::DEVICE_SELECTOR)
        && !selector.has(DeviceTaintSelector::ALL)
        && !FILTERS.into_iter().any(|name| selector.has(name))
    {
        warnings.at(
            selector.at,
            "an empty selector matches every device from every driver in the cluster; set `all: true` to make this explicit and silence this warning",
        );
    }
    warnings.done()
}

fn cells(rule: &Value, now_us: i64) -> Vec<Cell> {
    let taint = DeviceTaintRule::of(rule).spec().taint();
    vec![
        taint.key().into(),
        taint.value().into(),
        taint.text(DeviceTaint::EFFECT).unwrap_or_default().into(),
        time::age(taint.time_added().as_str(), now_us).into(),
        age(rule, now_us),
    ]
}
