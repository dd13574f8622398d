//! The fields of a node that scheduling depends on.

use std::collections::BTreeMap;

use api_json::{Text, Value};
use api_kinds::pod::tolerations::{AnyTaint, TaintFields};
use api_types::View;
use api_types::core::{self, ContainerImage, TaintEffect};

use super::{Labels, Resources};

/// The major and minor version of the release before this one. An older agent would silently ignore
/// fields of its pods, such as the owners of files.
const OLDEST_AGENT_RELEASE: (u32, u32) = (0, 6);

/// A node. A heartbeat changes none of these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub name: Text,
    pub(crate) labels: Labels,
    pub(crate) is_cordoned: bool,
    /// Whether its agent only pretends to run containers.
    pub(crate) is_simulated: bool,
    /// Whether its agent is Trireme's, runs real containers, and is older than
    /// [`OLDEST_AGENT_RELEASE`].
    pub(crate) has_old_agent: bool,
    pub(crate) forbids_resize_preemption: bool,
    pub(crate) taints: Vec<Taint>,
    pub(crate) allocatable: Resources,
    /// The size of each image in bytes, under each of its names.
    pub(crate) images: BTreeMap<Text, i64>,
    pub(crate) declared_features: Vec<Text>,
}

/// A taint of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taint {
    pub key: Text,
    pub value: Text,
    pub effect: Text,
}

impl Node {
    /// Reads a Node object.
    pub fn of(object: &Value) -> Self {
        let node = core::Node::of(object);
        let spec = node.spec();
        let status = node.status();
        let info = status.node_info();
        let is_simulated = info.container_runtime_version().starts_with("simulated://");
        Self {
            name: node.metadata().name().into(),
            labels: node.metadata().labels().clone(),
            is_cordoned: spec.unschedulable() == Some(true),
            is_simulated,
            has_old_agent: !is_simulated
                && agent_release(info.kubelet_version())
                    .is_some_and(|release| release < OLDEST_AGENT_RELEASE),
            forbids_resize_preemption: !spec
                .pod_preemption_policy()
                .disable_resize_preemption()
                .is_empty(),
            taints: spec.taints().iter().map(|taint| taint.fields().into()).collect(),
            allocatable: Resources::of(status.allocatable()),
            images: status.images().iter().flat_map(sizes).collect(),
            declared_features: status.declared_features().iter().map(Text::from).collect(),
        }
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key)
    }
}

/// The 0 and 6 of `v1.38.0-trireme-0.6.0`; `None` for a kubelet, and for a node without a version.
fn agent_release(kubelet_version: &str) -> Option<(u32, u32)> {
    let (_, release) = kubelet_version.split_once("-trireme-")?;
    let mut numbers = release.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn sizes(image: &ContainerImage) -> impl Iterator<Item = (Text, i64)> {
    image.names().iter().map(|name| (name.into(), image.size_bytes().unwrap_or(0)))
}

impl Taint {
    /// Whether it keeps away new pods that do not tolerate it.
    pub fn is_hard(&self) -> bool {
        matches!(
            TaintEffect::parse(&self.effect),
            Some(TaintEffect::NoSchedule | TaintEffect::NoExecute)
        )
    }
}

impl From<TaintFields<'_>> for Taint {
    fn from(TaintFields { key, value, effect }: TaintFields<'_>) -> Self {
        Self { key: key.into(), value: value.into(), effect: effect.into() }
    }
}

impl AnyTaint for Taint {
    fn fields(&self) -> TaintFields<'_> {
        TaintFields { key: &self.key, value: &self.value, effect: &self.effect }
    }
}
