//! NodeName: a pod that names a node goes there. Such a pod is placed when it is seen and never
//! enters the queue, so there is nothing to filter; the row lets a configuration name the plugin.

use crate::framework::{Plugin, Registration};

pub const PLUGIN: Registration = Registration {
    name: "NodeName",
    points: &["preFilter", "filter"],
    weight: 0,
    build: |_| Ok(Box::new(NodeName)),
};

struct NodeName;

impl Plugin for NodeName {}
