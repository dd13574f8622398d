//! VolumeRestrictions: a `ReadWriteOncePod` claim serves one pod, and some disks cannot be mounted twice on a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_json::Value;
use api_kinds::path::{has, is_true, items};

use super::{claims_of, is_about_own_claim};
use crate::cache::{Cluster, NodeIndex, NodeInfo};
use crate::framework::{Check, ClusterEvent, Plugin, Prepared, Registration, Rejection, Scope};
use crate::model::{Pod, PodClass, strings};

pub const PLUGIN: Registration = Registration {
    name: "VolumeRestrictions",
    points: &["preFilter", "filter"],
    weight: 0,
    build: |_| Ok(Box::new(VolumeRestrictions)),
};

struct VolumeRestrictions;

const IN_USE: Rejection = Rejection::resolvable(
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod",
);

/// Volume sources: the fields that identify a disk, and whether readers may share it.
const DISKS: [(&str, &[&str], bool); 4] = [
    ("gcePersistentDisk", &["pdName"], true),
    ("awsElasticBlockStore", &["volumeID"], false),
    ("iscsi", &["iqn"], true),
    ("rbd", &["pool", "image"], true),
];

impl Plugin for VolumeRestrictions {
    fn prepare(&self, pod: &Arc<Pod>, cluster: &Cluster) -> Prepared {
        let mut claims = claims_of(pod, &cluster.objects)?;
        claims.retain(|_, claim| strings(&claim["spec"], "accessModes").any(|mode| mode == "ReadWriteOncePod"));
        let disks = pod.class.volumes.iter().filter(|volume| DISKS.iter().any(|(source, ..)| has(volume, source)));
        let check = Exclusive {
            disks: disks.cloned().collect(),
            users: claims.keys().flat_map(|key| cluster.placements.by_claim.get(key)).collect::<BTreeSet<_>>().len()
                as i64,
            claims: claims.into_keys().collect(),
        };
        Ok(if check.disks.is_empty() && check.claims.is_empty() { None } else { Some(Box::new(check)) })
    }

    fn may_help(&self, class: &PodClass, event: ClusterEvent<'_>) -> bool {
        matches!(event, ClusterEvent::PodLeft(other) if !other.volumes.is_empty()) || is_about_own_claim(class, event)
    }
}

struct Exclusive {
    disks: Vec<Value>,
    claims: Vec<String>,
    /// The placed pods that use one of the claims.
    users: i64,
}

impl Check for Exclusive {
    fn scope(&self) -> Scope {
        Scope::Pod
    }

    fn filter(&self, info: &NodeInfo, _: &Cluster) -> Result<(), Rejection> {
        let mounted = || info.pods.iter().flat_map(|other| &other.class.volumes);
        let is_taken = self.disks.iter().any(|own| mounted().any(|other| conflict(own, other)));
        Rejection::resolvable("node(s) had no available disk").unless(!is_taken)?;
        IN_USE.unless(self.users == 0)
    }

    fn count(&mut self, pod: &Pod, _: NodeIndex, delta: i64, _: &Cluster) {
        self.users += delta * i64::from(pod.volume_claims().any(|claim| self.claims.contains(&claim.key)));
    }
}

fn conflict(one: &Value, other: &Value) -> bool {
    DISKS.into_iter().any(|(source, identity, readers_share)| {
        let (a, b) = (&one[source], &other[source]);
        let is_same_server =
            !has(a, "monitors") || items(a, "monitors").iter().any(|monitor| items(b, "monitors").contains(monitor));
        let is_same = a.is_object() && is_same_server && identity.iter().all(|field| a[*field] == b[*field]);
        is_same && !(readers_share && is_true(a, "readOnly") && is_true(b, "readOnly"))
    })
}
