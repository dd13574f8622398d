//! VolumeAttributesClass (storage.k8s.io/v1): parameters that a volume can change to.

use super::CSI_BASE;
use super::storage_class::validate_driver_and_parameters;
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{age, column};
use crate::path::{Path, count, text};
use crate::{Kind, Strategy};

/// VolumeAttributesClass.
pub static VOLUME_ATTRIBUTES_CLASS: Kind = Kind {
    kind: "VolumeAttributesClass",
    plural: "volumeattributesclasses",
    singular: "volumeattributesclass",
    short_names: &["vac"],
    schema: "io.k8s.api.storage.v1.VolumeAttributesClass",
    strategy: Strategy {
        validate: |class| {
            let mut findings = Findings::default();
            validate_driver_and_parameters(class, "driverName", &mut findings);
            if count(class, "parameters") == 0 {
                findings.required(Path::root("parameters"), "must contain at least one key/value pair");
            }
            findings.done()
        },
        validate_update: |new, old| {
            let mut findings = Findings::default();
            for field in ["driverName", "parameters"].into_iter().filter(|field| !same(&new[*field], &old[*field])) {
                findings.forbidden(Path::root(field), &format!("updates to {field} are forbidden."));
            }
            findings.done()
        },
        ..Strategy::PLAIN
    },
    columns: &[column("DriverName"), column("Age")],
    cells: |class, now_us| vec![text(class, "driverName").into(), age(class, now_us)],
    ..CSI_BASE
};
