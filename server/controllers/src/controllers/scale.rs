//! The subresource `scale` of a workload of any kind, read from the view.

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::path::{integer, text};

use crate::{Key, View};

/// The size of a workload.
pub(super) struct Scale {
    pub(super) kind: &'static Kind,
    pub(super) uid: String,
    /// `spec.replicas`
    pub(super) desired: i64,
    /// `status.replicas`
    pub(super) actual: i64,
    /// The selector of its pods, as text; empty when it states none.
    pub(super) selector: String,
}

/// `deployments.apps`, as messages and the custom metrics API name a resource.
pub(super) fn resource_name(kind: &Kind) -> String {
    if kind.group.is_empty() { kind.plural.to_owned() } else { format!("{}.{}", kind.plural, kind.group) }
}

impl Scale {
    /// The scale of an object; `None` when it does not exist, an error when its kind has none.
    pub(super) fn read(view: &View, kind: &'static Kind, key: &Key) -> Result<Option<Self>, String> {
        if !kind.has_subresource("scale") {
            return Err(format!("{} does not implement the scale subresource", resource_name(kind)));
        }
        let Some(object) = view.read_object(kind, key) else { return Ok(None) };
        let scale = custom_scale(view, kind, &object).unwrap_or_else(|| api_kinds::scale::of(&object));
        // The fields of a custom object can hold any integer.
        let replicas = |part: &str| integer(&scale[part], "replicas").clamp(0, i32::MAX.into());
        Ok(Some(Self {
            kind,
            uid: text(&object["metadata"], "uid").to_owned(),
            desired: replicas("spec"),
            actual: replicas("status"),
            selector: text(&scale["status"], "selector").to_owned(),
        }))
    }
}

/// The Scale of a custom object, from the fields that its definition names.
fn custom_scale(view: &View, kind: &Kind, object: &Value) -> Option<Value> {
    let versions = &view.definitions.get(&resource_name(kind))?.spec.versions;
    let paths = versions.iter().find(|version| version.name == kind.version)?.subresources.scale.as_ref()?;
    let at = |path: &str| path.split('.').skip(1).fold(object, |value, field| &value[field]);
    Some(json!({
        "spec": {"replicas": at(&paths.spec_replicas_path)},
        "status": {"replicas": at(&paths.status_replicas_path), "selector": at(&paths.label_selector_path).as_str()},
    }))
}
