//! The ResourceQuota controller.

use api_json::json;

use crate::cluster::Cluster;

const QUOTA: &str = "resourcequotas/few";

#[test]
fn usage_follows_pods_the_spec_and_a_new_leader() {
    let mut cluster = Cluster::new();
    cluster.add_node("n", "z");
    cluster.add_pod("before", "n", json!({}));
    cluster.create(QUOTA, json!({"spec": {"hard": {"pods": "5", "count/pods": "5"}}}));
    cluster.add_pod("after", "n", json!({}));
    assert_eq!(cluster.get(QUOTA)["status"]["used"], json!({"pods": "2", "count/pods": "2"}));
    cluster.set_status("pods/before", json!({"phase": "Succeeded"}));
    assert_eq!(cluster.get(QUOTA)["status"]["used"], json!({"pods": "1", "count/pods": "2"}));
    cluster.fail_over();
    cluster.delete("pods/after");
    cluster.patch(QUOTA, json!({"spec": {"hard": {"count/pods": null, "secrets": "1"}}}));
    let status =
        json!({"hard": {"pods": "5", "secrets": "1"}, "used": {"pods": "0", "secrets": "0"}});
    assert_eq!(cluster.get(QUOTA)["status"], status);
    // That looks like a charge, which is checked later.
    cluster.set_status(QUOTA, json!({"used": {"pods": "3"}}));
    cluster.pass(5);
    assert_eq!(cluster.get(QUOTA)["status"], status);
}

#[test]
fn room_is_freed_at_once_also_while_a_check_waits() {
    let cluster = Cluster::new();
    cluster.create(QUOTA, json!({"spec": {"hard": {"secrets": "2"}}}));
    for name in ["secrets/a", "secrets/b"] {
        cluster.create(name, json!({}));
    }
    cluster.delete("secrets/b");
    assert_eq!(cluster.get(QUOTA)["status"]["used"]["secrets"], "1");
    cluster.set_status(QUOTA, json!({"used": {"secrets": "0"}}));
    assert_eq!(cluster.get(QUOTA)["status"]["used"]["secrets"], "1");
}

#[test]
fn new_limits_of_the_same_resources_take_effect() {
    let cluster = Cluster::new();
    cluster.create(QUOTA, json!({"spec": {"hard": {"pods": "5", "secrets": "5"}}}));
    cluster.create("secrets/a", json!({}));
    cluster.patch(QUOTA, json!({"spec": {"hard": {"secrets": "1"}}}));
    let status =
        json!({"hard": {"pods": "5", "secrets": "1"}, "used": {"pods": "0", "secrets": "1"}});
    assert_eq!(cluster.get(QUOTA)["status"], status);
}

#[test]
fn a_controller_gets_as_many_pods_as_fit() {
    let cluster = Cluster::new();
    cluster.create(QUOTA, json!({"spec": {"hard": {"pods": "2"}}}));
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    cluster.create(
        "replicationcontrollers/web",
        json!({"spec": {"replicas": 5, "template": template}}),
    );
    cluster.pass(10);
    assert_eq!(cluster.names("pods").len(), 2);
    cluster.patch(QUOTA, json!({"spec": {"hard": {"pods": "4"}}}));
    cluster.pass(60);
    assert_eq!(cluster.names("pods").len(), 4);
}
