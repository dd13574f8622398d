//! Attaching and detaching CSI volumes.

use api_json::{Value, json};

use crate::cluster::Cluster;
use crate::volumes::{claim, mounting, volume};

const UNIQUE_NAME: &str = "kubernetes.io/csi/csi.example.com^handle";

fn attached_to(cluster: &Cluster) -> Vec<Value> {
    cluster.list("volumeattachments").iter().map(|one| one["spec"]["nodeName"].clone()).collect()
}

/// A volume that node `a` still has mounted, while its pod has moved to `b`.
fn moved_pod() -> Cluster {
    let cluster = Cluster::new();
    for node in ["a", "b"] {
        cluster.add_node(node, "east");
        let annotations = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
        cluster.patch(&format!("nodes/{node}"), json!({"metadata": {"annotations": annotations}}));
    }
    cluster.create("persistentvolumes/disk", volume("1Gi"));
    cluster.create("persistentvolumeclaims/data", claim("1Gi"));
    cluster.add_pod("old", "a", mounting());
    cluster.set_status(
        &format!("volumeattachments/{}", cluster.names("volumeattachments")[0]),
        json!({"attached": true}),
    );
    assert_eq!(cluster.get("nodes/a")["status"]["volumesAttached"][0]["name"], UNIQUE_NAME);
    cluster.set_status("nodes/a", json!({"volumesInUse": [UNIQUE_NAME]}));
    cluster.add_pod("new", "b", mounting());
    let refusal = "Multi-Attach error for volume \"disk\" Volume is already used by pod(s) old";
    assert_eq!(cluster.events("FailedAttachVolume"), [refusal]);
    cluster.delete("pods/old");
    cluster
}

#[test]
fn volume_leaves_a_healthy_node_only_when_unmounted() {
    let cluster = moved_pod();
    cluster.pass(400);
    assert_eq!(attached_to(&cluster), ["a"]);
    cluster.set_status("nodes/a", json!({"volumesInUse": null}));
    assert_eq!(attached_to(&cluster), ["b"]);
}

#[test]
fn volume_leaves_a_silent_node_after_six_minutes() {
    let cluster = moved_pod();
    cluster.set_ready("a", "Unknown");
    cluster.pass(350);
    assert_eq!(attached_to(&cluster), ["a"]);
    cluster.pass(20);
    assert_eq!(attached_to(&cluster), ["b"]);
}

#[test]
fn volume_leaves_a_node_out_of_service_at_once() {
    let cluster = moved_pod();
    cluster.set_out_of_service("a");
    assert_eq!(attached_to(&cluster), ["b"]);
}
