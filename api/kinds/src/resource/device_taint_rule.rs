//! DeviceTaintRule: a taint on all devices that a selector matches.

use api_json::Value;

use super::{BASE, fields};
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::path::{has, part, set, text};
use crate::validation::{Field, check, conditions, driver_name};
use crate::{Cell, Kind, Scope, Strategy, names, strategy, time};

const CONDITIONS_MAX: usize = 8;

/// DeviceTaintRule.
pub static DEVICE_TAINT_RULE: Kind = Kind {
    kind: "DeviceTaintRule",
    plural: "devicetaintrules",
    singular: "devicetaintrule",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.DeviceTaintRule",
    subresources: &[status("DeviceTaintRule")],
    strategy: Strategy {
        prepare_status: strategy::take_status_alone,
        validate: |rule| check(rule, "spec", validate),
        validate_status: |new, _| {
            check(new, "status.conditions", |list, findings| {
                list.each(CONDITIONS_MAX, findings, &conditions::validate_one);
                list.unique_field("type", findings);
            })
        },
        unconditional_update: false,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[column("Key"), column("Value"), column("Effect"), column("TimeAdded"), column("Age")],
    cells,
    ..BASE
};

/// Dates a taint that has no time, or that got another effect and no other time.
pub fn set_time_added(rule: &mut Value, old: Option<&Value>, now_us: i64) {
    let Some(taint) = part(rule, "spec").and_then(|spec| part(spec, "taint")) else { return };
    let is_outdated = |before: &Value| before["effect"] != taint["effect"] && before["timeAdded"] == taint["timeAdded"];
    if !has(taint, "timeAdded") || old.is_some_and(|old| is_outdated(&old["spec"]["taint"])) {
        set(taint, "timeAdded", time::rfc3339(now_us).into());
    }
}

fn validate(spec: Field<'_>, findings: &mut Findings) {
    if let Some(driver) = spec.find("deviceSelector.driver") {
        driver_name(driver, findings);
    }
    if let Some(pool) = spec.find("deviceSelector.pool") {
        fields::pool_name(pool, findings);
    }
    if let Some(device) = spec.find("deviceSelector.device") {
        device.name(names::dns1123_label, findings);
    }
    fields::taint(spec.get("taint"), findings);
}

fn cells(rule: &Value, now_us: i64) -> Vec<Cell> {
    let taint = &rule["spec"]["taint"];
    let [key, value, effect] = ["key", "value", "effect"].map(|name| text(taint, name).into());
    vec![key, value, effect, time::age(taint["timeAdded"].as_str(), now_us).into(), age(rule, now_us)]
}
