//! CSINode (storage.k8s.io/v1): the CSI drivers of a node.

use std::collections::BTreeMap;

use api_json::Value;
use api_types::View;
use api_types::storage::{CSINode, CSINodeDriver, CSINodeSpec, VolumeNodeResources};

use super::CSI_BASE;
use crate::equality::same;
use crate::findings::{Findings, IMMUTABLE};
use crate::kind::{age, column, drop_status, integer, keep_status};
use crate::validation::{Cursor, driver_name, findings_at};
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
        validate: |node| findings_at(node, CSINode::SPEC, validate),
        validate_update,
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    columns: &[integer("Drivers"), column("Age")],
    cells: |node, now_us| vec![CSINode::of(node).spec().drivers().len().into(), age(node, now_us)],
    ..CSI_BASE
};

fn validate(spec: Cursor<'_, CSINodeSpec>, findings: &mut Findings) {
    let drivers = spec.field(CSINodeSpec::DRIVERS);
    for driver in drivers.items() {
        driver_name(driver.field(CSINodeDriver::NAME), findings);
        let id = driver.field(CSINodeDriver::NODE_ID);
        if id.require("", findings) && id.text().len() > NODE_ID_BYTES_MAX {
            id.invalid(&format!("must be {NODE_ID_BYTES_MAX} characters or less"), findings);
        }
        driver.field(CSINodeDriver::ALLOCATABLE).field(VolumeNodeResources::COUNT).non_negative(findings);
        let keys = driver.field(CSINodeDriver::TOPOLOGY_KEYS);
        keys.items().for_each(|key| key.required_name(names::qualified_name, findings));
        keys.unique(findings);
    }
    drivers.unique_field(CSINodeDriver::NAME, findings);
}

/// Drivers come and go. Of one that stays, only `allocatable` changes.
fn validate_update(new: &Value, old: &Value) -> Causes {
    let before: BTreeMap<_, _> = CSINode::of(old).spec().drivers().iter().map(|old| (old.name(), old)).collect();
    findings_at(new, CSINode::SPEC, |spec, findings| {
        for driver in spec.drivers() {
            let Some(old) = before.get(driver.name()) else { continue };
            if old.node_id() != driver.node_id() || !same(old.topology_keys().json(), driver.topology_keys().json()) {
                findings.invalid(spec.at.child(CSINodeSpec::DRIVERS), driver.json(), IMMUTABLE);
            }
        }
    })
}
