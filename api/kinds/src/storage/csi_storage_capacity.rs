//! CSIStorageCapacity (storage.k8s.io/v1): the room that a class has in a part of the cluster.

use api_json::Value;

use crate::findings::{Findings, NEGATIVE};
use crate::kind::column;
use crate::path::{Path, part, text};
use crate::quantity::{Quantity, canonicalize};
use crate::validation::{Field, immutable};
use crate::{Causes, Kind, Strategy, names, selector};

/// CSIStorageCapacity.
pub static CSI_STORAGE_CAPACITY: Kind = Kind {
    group: "storage.k8s.io",
    kind: "CSIStorageCapacity",
    plural: "csistoragecapacities",
    singular: "csistoragecapacity",
    schema: "io.k8s.api.storage.v1.CSIStorageCapacity",
    strategy: Strategy {
        default: |object| {
            for name in ["capacity", "maximumVolumeSize"] {
                part(object, name).into_iter().for_each(canonicalize);
            }
        },
        validate,
        validate_update: |new, old| immutable(new, old, &["nodeTopology", "storageClassName"]),
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    columns: &[column("StorageClassName"), column("Capacity")],
    cells: |object, _| {
        vec![text(object, "storageClassName").into(), object["capacity"].as_str().unwrap_or("<unset>").into()]
    },
    ..Kind::BASE
};

fn validate(object: &Value) -> Causes {
    let mut findings = Findings::default();
    selector::validate(&object["nodeTopology"], Path::root("nodeTopology"), &mut findings);
    Field::of(object, "storageClassName").name(names::dns1123_subdomain, &mut findings);
    let capacity = Field::of(object, "capacity");
    if Quantity::of(capacity.text()).sign().is_lt() {
        capacity.invalid(NEGATIVE, &mut findings);
    }
    findings.done()
}
