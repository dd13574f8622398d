//! A plugin that panics fails its pod, and leaves the cache as it was.

use std::sync::Arc;

use api_json::json;

use super::world::*;
use crate::Resource::PodGroup;
use crate::cache::Cluster;
use crate::framework::{Enabled, Plugin, PreFilterResult};
use crate::model::Pod;

struct Panicking;

impl Plugin for Panicking {
    fn pre_enqueue(&self, pod: &Pod, _: &Cluster) -> bool {
        assert!(pod.name != "gate");
        true
    }

    fn pre_filter(&self, pod: &Arc<Pod>, _: &Cluster) -> PreFilterResult {
        assert!(pod.name != "prepare");
        Ok(None)
    }
}

fn world() -> World {
    let mut config = config(&json!({})).unwrap();
    let plugin = Enabled {
        name: "Panicking",
        plugin: Box::new(Panicking),
        has_pre_enqueue: true,
        has_filter: true,
        has_post_filter: false,
        weight: 0,
    };
    config.profiles[0].plugins.push(plugin);
    World::with_config(config, 7)
}

fn assert_all_nodes_are_free(world: &mut World) {
    let mut nodes = ["a", "b", "c"].map(|name| world.schedule(name, &cpu(1000, 0)));
    nodes.sort();
    assert_eq!(nodes, ["n1", "n2", "n3"]);
}

#[test]
fn pod_fails_with_a_backoff_while_others_get_nodes() {
    for name in ["gate", "prepare"] {
        let (mut world, before) = (world(), panic_boundary::on_this_thread());
        assert!(
            world.schedule(name, &cpu(900, 9)).starts_with("internal error: panic")
                && world.failures[name].is_error
        );
        assert_all_nodes_are_free(&mut world);
        assert_eq!(
            (panic_boundary::on_this_thread() - before, world.scheduler.depths().backoff),
            (1, 1)
        );
        world.later();
        assert_eq!(panic_boundary::on_this_thread() - before, 2);
    }
}

#[test]
fn gang_gives_back_what_it_has_assumed() {
    for name in ["gate", "prepare"] {
        let mut world = world();
        world.put(
            PodGroup,
            "ns/g",
            json!({"spec": {"schedulingPolicy": {"gang": {"minCount": 3}}}}),
        );
        for (member, milli) in [("m1", 900), ("m2", 900), (name, 800)] {
            world.pod(
                member,
                &merged(cpu(milli, 0), &json!({"schedulingGroup": {"podGroupName": "g"}})),
            );
        }
        world.settle();
        assert!(world.failures[name].is_error);
        assert_eq!(world.scheduler.depths().in_flight, 0);
        assert_all_nodes_are_free(&mut world);
    }
}
