//! DeviceClass: selectors and configuration that claims refer to by name.

use super::BASE;
use super::fields::{self, ITEMS_MAX};
use crate::findings::Findings;
use crate::validation::{Field, check};
use crate::{Kind, Scope, Strategy, names, pod, strategy};

/// DeviceClass.
pub static DEVICE_CLASS: Kind = Kind {
    kind: "DeviceClass",
    plural: "deviceclasses",
    singular: "deviceclass",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.DeviceClass",
    strategy: Strategy { validate: |class| check(class, "spec", validate), ..strategy::SPEC_ONLY },
    ..BASE
};

fn validate(spec: Field<'_>, findings: &mut Findings) {
    fields::selectors(spec.get("selectors"), findings);
    spec.get("config").each(ITEMS_MAX, findings, &fields::configuration);
    if let Some(name) = spec.find("extendedResourceName")
        && !(pod::is_extended_resource(name.text()) && names::qualified_name(name.text()).is_empty())
    {
        name.invalid("must be a valid extended resource name", findings);
    }
}
