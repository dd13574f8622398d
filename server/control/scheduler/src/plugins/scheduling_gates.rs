//! SchedulingGates: a pod waits until its gates are removed (KEP-3521).

use crate::cache::Cluster;
use crate::framework::{Plugin, Registration};
use crate::model::Pod;

pub const PLUGIN: Registration = Registration {
    name: "SchedulingGates",
    points: &["preEnqueue"],
    weight: 0,
    build: |_| Ok(Box::new(SchedulingGates)),
};

struct SchedulingGates;

impl Plugin for SchedulingGates {
    fn pre_enqueue(&self, pod: &Pod, _: &Cluster) -> bool {
        !pod.class.is_gated
    }
}
