//! CSINode (storage.k8s.io/v1): the CSI drivers of a node.

use std::collections::BTreeMap;

use api_json::Value;

use super::CSI_BASE;
use crate::equality::same;
use crate::findings::{Findings, IMMUTABLE, NEGATIVE};
use crate::kind::{age, column, drop_status, integer, keep_status};
use crate::path::{count, items, text};
use crate::validation::{Field, check, driver_name};
use crate::{Causes, Kind, Strategy, names};

/// The limit of the CSI specification.
const NODE_ID_BYTES_MAX: usize = 256;

/// CSINode.
pub static CSI_NODE: Kind = Kind {
    kind: "CSINode",
    plural: "csinodes",
    singular: "csinode",
    schema: "io.k8s.api.storage.v1.CSINode",
    strategy: Strategy {
        prepare_create: drop_status,
        prepare_update: keep_status,
        validate: |node| check(node, "spec.drivers", validate),
        validate_update,
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    columns: &[integer("Drivers"), column("Age")],
    cells: |node, now_us| vec![count(&node["spec"], "drivers").into(), age(node, now_us)],
    ..CSI_BASE
};

fn validate(drivers: Field<'_>, findings: &mut Findings) {
    for driver in drivers.items() {
        driver_name(driver.get("name"), findings);
        let id = driver.get("nodeID");
        if id.require("", findings) && id.text().len() > NODE_ID_BYTES_MAX {
            id.invalid(&format!("must be {NODE_ID_BYTES_MAX} characters or less"), findings);
        }
        driver.get("allocatable.count").within(0.., NEGATIVE, findings);
        let keys = driver.get("topologyKeys");
        keys.items().for_each(|key| key.required_name(names::qualified_name, findings));
        keys.unique(findings);
    }
    drivers.unique_field("name", findings);
}

/// Drivers come and go. Of one that stays, only `allocatable` changes.
fn validate_update(new: &Value, old: &Value) -> Causes {
    let before: BTreeMap<_, _> = items(&old["spec"], "drivers").iter().map(|old| (text(old, "name"), old)).collect();
    check(new, "spec.drivers", |drivers, findings| {
        for Field { value: driver, .. } in drivers.items() {
            let differs =
                |old: &&Value| ["nodeID", "topologyKeys"].iter().any(|name| !same(&old[*name], &driver[*name]));
            if before.get(text(driver, "name")).is_some_and(differs) {
                findings.invalid(drivers.at, driver, IMMUTABLE);
            }
        }
    })
}
