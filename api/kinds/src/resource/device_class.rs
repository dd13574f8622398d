//! DeviceClass: selectors and configuration that claims refer to by name.

use api_types::resource::{DeviceClass, DeviceClassConfiguration, DeviceClassSpec};

use super::BASE;
use super::fields::{self, ITEMS_MAX};
use crate::findings::Findings;
use crate::validation::{Cursor, findings_at};
use crate::{Kind, Scope, Strategy, names, pod, strategy};

/// DeviceClass.
pub static DEVICE_CLASS: Kind = Kind {
    kind: "DeviceClass",
    plural: "deviceclasses",
    singular: "deviceclass",
    scope: Scope::Cluster,
    schema: "io.k8s.api.resource.v1.DeviceClass",
    strategy: Strategy { validate: |class| findings_at(class, DeviceClass::SPEC, validate), ..strategy::SPEC_ONLY },
    ..BASE
};

fn validate(spec: Cursor<'_, DeviceClassSpec>, findings: &mut Findings) {
    fields::selectors(spec.field(DeviceClassSpec::SELECTORS), findings);
    spec.field(DeviceClassSpec::CONFIG).each(ITEMS_MAX, findings, &|config, findings| {
        fields::configuration(config.field(DeviceClassConfiguration::OPAQUE), findings);
    });
    if let Some(name) = spec.find(DeviceClassSpec::EXTENDED_RESOURCE_NAME)
        && !(pod::is_extended_resource(name.text()) && names::qualified_name(name.text()).is_empty())
    {
        name.invalid("must be a valid extended resource name", findings);
    }
}
