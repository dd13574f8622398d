//! The fields of a node that scheduling depends on.

use std::collections::BTreeMap;

use api_json::{Text, Value};
use api_kinds::path::{integer, is_true, items, text};

use super::{Resources, strings};

/// A node. A heartbeat changes none of these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// `metadata.name`
    pub name: Text,
    pub(crate) labels: Value,
    pub(crate) is_cordoned: bool,
    /// Whether its agent only pretends to run containers.
    pub(crate) is_simulated: bool,
    pub(crate) taints: Vec<Taint>,
    pub(crate) allocatable: Resources,
    /// Bytes, by each name of an image.
    pub(crate) images: BTreeMap<Text, i64>,
    pub(crate) declared_features: Vec<Text>,
}

/// A taint of a node or a device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taint {
    pub key: Text,
    pub value: Text,
    pub effect: Text,
}

impl Node {
    /// Reads a Node object.
    pub fn of(object: &Value) -> Self {
        let (spec, status) = (&object["spec"], &object["status"]);
        let sizes = |image| strings(image, "names").map(move |name| (name.into(), integer(image, "sizeBytes")));
        Self {
            name: text(&object["metadata"], "name").into(),
            labels: object["metadata"]["labels"].clone(),
            is_cordoned: is_true(spec, "unschedulable"),
            is_simulated: text(&status["nodeInfo"], "containerRuntimeVersion").starts_with("simulated://"),
            taints: items(spec, "taints").iter().map(Taint::of).collect(),
            allocatable: Resources::of(&status["allocatable"]),
            images: items(status, "images").iter().flat_map(sizes).collect(),
            declared_features: strings(status, "declaredFeatures").map(Text::from).collect(),
        }
    }

    /// The value of a label.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels[key].as_str()
    }
}

impl Taint {
    pub fn of(json: &Value) -> Self {
        let [key, value, effect] = ["key", "value", "effect"].map(|field| text(json, field).into());
        Self { key, value, effect }
    }

    /// Whether it keeps away new pods that do not tolerate it.
    pub fn is_hard(&self) -> bool {
        matches!(&*self.effect, "NoSchedule" | "NoExecute")
    }
}
