//! Pods through their lives, against a runtime that does at once what it is told.

use api_json::{Value, json};
use api_types::View;
use api_types::core::{Pod, PodStatus, Probe};

use super::*;
use crate::spec::containers;
use crate::spec::limits::inherited_limits;

const SECOND_US: i64 = 1_000_000;

struct World {
    pod: Value,
    observed: Observed,
    now_us: i64,
}

impl World {
    fn new(spec: Value) -> Self {
        Self {
            pod: json!({"metadata": {"name": "p"}, "spec": spec}),
            observed: Observed::default(),
            now_us: SECOND_US,
        }
    }

    /// Carries out actions until there are none, and names them.
    fn settle(&mut self) -> String {
        let mut done = Vec::new();
        while let Some(action) =
            step(Pod::of(&self.pod), &self.observed, self.now_us).actions.into_iter().next()
        {
            self.now_us += 1;
            done.push(self.apply(action));
            assert!(done.len() < 20, "{done:?}");
        }
        done.join(" ")
    }

    fn apply(&mut self, action: Action) -> String {
        match action {
            Action::Mount => {
                self.observed.mounted = true;
                "mount".to_owned()
            }
            Action::RunSandbox { attempt } => {
                let id = format!("sandbox{attempt}");
                self.observed.sandboxes.insert(
                    0,
                    Sandbox { id: id.clone(), attempt, ready: true, ..Sandbox::default() },
                );
                id
            }
            Action::Start { name, attempt, backoff_us } => {
                let spec = containers::named(Pod::of(&self.pod), &name).unwrap().spec;
                let instance = Instance {
                    id: format!("{name}{attempt}"),
                    sandbox_id: self.observed.sandboxes[0].id.clone(),
                    state: State::Running,
                    created_us: self.now_us,
                    started_us: self.now_us,
                    image: spec.image().to_owned(),
                    resources: spec.resources().present().cloned(),
                    inherited_limits: Some(inherited_limits(Pod::of(&self.pod), spec)),
                    health: Health { started: true, ready: true, failed: None },
                    name,
                    attempt,
                    backoff_us,
                    ..Instance::default()
                };
                self.observed.instances.insert(0, instance);
                format!("+{}", self.observed.instances[0].id)
            }
            Action::PreStop(id) => {
                self.observed.pre_stopped.insert(id.clone());
                format!("hook:{id}")
            }
            Action::Stop { id, replace, .. } => {
                self.observed.replaced.extend(replace.then(|| id.clone()));
                self.exit(&id, 0);
                format!("-{id}")
            }
            Action::Resize(id) => {
                let pod = Pod::from_json(self.pod.clone());
                let instance = self.instance(&id);
                let spec = containers::named(&pod, &instance.name).unwrap().spec;
                instance.resources = spec.resources().present().cloned();
                instance.inherited_limits = Some(inherited_limits(&pod, spec));
                format!("resize:{id}")
            }
            Action::ResizeVolume { name, bytes } => {
                self.observed.memory_volumes.get_mut(&name).unwrap().size_bytes = bytes;
                format!("{name}={}Mi", bytes >> 20)
            }
            Action::Remove(id) | Action::RemoveSandbox(id) => {
                self.observed.instances.retain(|instance| instance.id != id);
                self.observed.sandboxes.retain(|sandbox| sandbox.id != id);
                format!("remove:{id}")
            }
            Action::Release => {
                self.observed.released = true;
                "release".to_owned()
            }
        }
    }

    fn instance(&mut self, id: &str) -> &mut Instance {
        self.observed.instances.iter_mut().find(|instance| instance.id == id).unwrap()
    }

    fn exit(&mut self, id: &str, exit_code: i32) -> &mut Self {
        *self.instance(id) = Instance {
            state: State::Exited,
            exit_code,
            finished_us: self.now_us,
            ..self.instance(id).clone()
        };
        self
    }

    fn status(&self) -> Value {
        self.status_after(&Value::Null)
    }

    fn status_after(&self, previous: &Value) -> Value {
        let context = report::Context {
            previous: PodStatus::of(previous),
            host_ip: "h",
            runtime: "r",
            resize_pending: None,
            now_us: self.now_us,
        };
        report::status(Pod::of(&self.pod), &self.observed, context).into_json()
    }
}

#[test]
fn sidecars_start_in_order_and_stop_last_in_reverse() {
    let init = json!([{"name": "s", "restartPolicy": "Always"}, {"name": "i"}, {"name": "t", "restartPolicy": "Always"}]);
    let mut world = World::new(json!({
        "restartPolicy": "Never", "terminationGracePeriodSeconds": 30, "initContainers": init, "containers": [{"name": "a"}],
    }));
    assert_eq!(world.settle(), "mount sandbox0 +s0 +i0");
    assert_eq!(world.exit("i0", 0).settle(), "+t0 +a0");
    assert_eq!(world.exit("s0", 1).settle(), "+s1");
    assert_eq!(world.exit("a0", 0).status()["phase"], "Running");
    assert_eq!(world.settle(), "-t0 -s1 release");
    assert_eq!(world.status()["phase"], "Succeeded");
}

#[test]
fn a_suspended_pod_stops_and_runs_again_after_the_boot() {
    let sidecar = json!({"name": "s", "restartPolicy": "Always"});
    let mut world = World::new(json!({
        "restartPolicy": "Always", "terminationGracePeriodSeconds": 30, "initContainers": [sidecar], "containers": [{"name": "a"}],
    }));
    world.settle();
    world.observed.suspend_grace_s = Some(20);
    assert_eq!(grace_s(Pod::of(&world.pod), &world.observed), 20);
    assert_eq!(world.settle(), "-a0 -s0");
    assert_eq!(world.status()["phase"], "Running");
    world.observed.suspend_grace_s = None;
    world.observed.sandboxes[0].ready = false;
    assert_eq!(world.settle(), "sandbox1 +s1 +a1");
}

#[test]
fn a_pod_is_unready_as_soon_as_its_node_stops_it() {
    let mut world = World::new(json!({"restartPolicy": "Always", "containers": [{"name": "a"}]}));
    let is_ready = |world: &World| PodStatus::of(&world.status()).conditions().is_true("Ready");
    world.settle();
    assert!(is_ready(&world));
    world.observed.suspend_grace_s = Some(20);
    assert!(!is_ready(&world));
    world.observed.suspend_grace_s = None;
    world.observed.kill = Some(Kill::new("Terminated", ""));
    assert!(!is_ready(&world));
}

#[test]
fn a_sidecars_pre_stop_hook_runs_while_the_others_end() {
    let sidecar = json!({"name": "s", "restartPolicy": "Always", "lifecycle": {"preStop": {}}});
    let mut world = World::new(
        json!({"terminationGracePeriodSeconds": 30, "initContainers": [sidecar], "containers": [{"name": "a"}]}),
    );
    world.settle();
    world.pod["metadata"]["deletionTimestamp"] = "now".into();
    world.observed.busy.insert(Target::Id("a0".to_owned()));
    assert_eq!(world.settle(), "hook:s0");
    world.observed.busy.clear();
    assert_eq!(world.exit("a0", 0).settle(), "-s0 release");
}

#[test]
fn policy_and_rules_decide_what_follows_an_exit() {
    let rule = |action: &str| {
        json!({"name": "a", "restartPolicy": "Never",
        "restartPolicyRules": [{"action": action, "exitCodes": {"operator": "In", "values": [42]}}]})
    };
    for (policy, container, code, expected, phase) in [
        ("Always", json!({"name": "a"}), 0, "+a1", "Running"),
        ("OnFailure", json!({"name": "a"}), 0, "release", "Succeeded"),
        ("OnFailure", json!({"name": "a"}), 1, "+a1", "Running"),
        ("Never", json!({"name": "a"}), 1, "release", "Failed"),
        ("Always", rule("Restart"), 1, "release", "Failed"),
        ("Never", rule("Restart"), 42, "+a1", "Running"),
        ("Never", rule("RestartAllContainers"), 42, "+i1", "Running"),
    ] {
        let mut world = World::new(
            json!({"restartPolicy": policy, "initContainers": [{"name": "i"}], "containers": [container]}),
        );
        world.settle();
        world.exit("i0", 0).settle();
        assert_eq!(world.exit("a0", code).settle(), expected, "{}", world.pod);
        assert_eq!(world.status()["phase"], phase, "{}", world.pod);
    }
}

#[test]
fn crashes_back_off_until_a_run_is_long() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    world.settle();
    assert_eq!(world.exit("a0", 1).settle(), "+a1");
    assert_eq!(world.exit("a1", 1).settle(), "");
    assert_eq!(
        world.status()["containerStatuses"][0]["state"]["waiting"]["reason"],
        "CrashLoopBackOff"
    );
    assert_eq!(
        step(Pod::of(&world.pod), &world.observed, world.now_us).again_at_us,
        Some(world.now_us + 10 * SECOND_US)
    );
    world.now_us += 10 * SECOND_US;
    assert_eq!(world.settle(), "+a2 remove:a0");
    world.now_us += 600 * SECOND_US;
    assert_eq!(world.exit("a2", 1).settle(), "+a3 remove:a1");
}

#[test]
fn a_dead_sandbox_is_replaced_and_initialized_again() {
    let mut world =
        World::new(json!({"initContainers": [{"name": "i"}], "containers": [{"name": "a"}]}));
    world.settle();
    world.exit("i0", 0).settle();
    world.observed.sandboxes[0].ready = false;
    assert_eq!(world.settle(), "-a0 sandbox1 +i1");
    assert_eq!(world.exit("i1", 0).settle(), "+a1");
}

#[test]
fn a_lost_container_that_runs_once_does_not_run_again() {
    let mut world = World::new(json!({"restartPolicy": "Never", "containers": [{"name": "a"}]}));
    world.settle();
    let status = world.status();
    world.observed = Observed::default();
    world.observed.recall(Pod::of(&world.pod), PodStatus::of(&status));
    assert_eq!(world.settle(), "release");
    assert_eq!(
        world.status()["containerStatuses"][0]["state"]["terminated"]["reason"],
        "ContainerStatusUnknown"
    );
}

#[test]
fn changes_of_the_spec_resize_or_restart() {
    let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"}]);
    let mut world = World::new(json!({"containers": [{"name": "a", "resizePolicy": policy}]}));
    world.settle();
    for (field, value, expected) in [
        ("resources", json!({"limits": {"cpu": "1"}}), "resize:a0"),
        ("resources", json!({"limits": {"cpu": "1", "memory": "1Gi"}}), "-a0 +a1"),
        ("image", json!("new"), "-a1 +a2 remove:a0"),
    ] {
        world.pod["spec"]["containers"][0][field] = value;
        assert_eq!(world.settle(), expected);
    }
}

#[test]
fn a_pods_limit_resizes_the_containers_without_their_own() {
    let containers =
        json!([{"name": "a"}, {"name": "b", "resources": {"limits": {"memory": "1Mi"}}}]);
    let limit = |memory: &str| json!({"limits": {"memory": memory}});
    let mut world = World::new(json!({"resources": limit("1Gi"), "containers": containers}));
    world.settle();
    let before = world.status();
    world.pod["spec"]["resources"] = limit("2Gi");
    assert_eq!(
        resize::in_force(Pod::of(&world.pod), PodStatus::of(&before)).spec().resources().json(),
        &limit("1Gi")
    );
    assert_eq!(world.settle(), "resize:a0");
    assert_eq!(world.status()["resources"], limit("2Gi"));
}

/// A running pod with a limit of 8 MiB and a volume of 4 MiB, on a node with 32 MiB.
fn with_memory_volume() -> World {
    let mut world = World::new(json!({
        "containers": [{"name": "a", "resources": {"limits": {"memory": "8Mi"}}}],
        "volumes": [{"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": "4Mi"}}],
    }));
    world.settle();
    let volume =
        resize::MemoryVolume { size_bytes: 4 << 20, page_bytes: 4096, node_bytes: Some(32 << 20) };
    world.observed.memory_volumes.insert("v".to_owned(), volume);
    world
}

#[test]
fn a_memory_volume_shrinks_before_containers_and_grows_after() {
    for (size, memory, expected) in [
        ("4194303", "8Mi", ""),
        ("6Mi", "8Mi", "v=6Mi"),
        ("2Mi", "6Mi", "v=2Mi resize:a0"),
        ("4Mi", "3Mi", "v=3Mi resize:a0"),
        ("12Mi", "16Mi", "resize:a0 v=12Mi"),
        ("1Gi", "1Gi", "resize:a0 v=32Mi"),
    ] {
        let mut world = with_memory_volume();
        let granted = Pod::from_json(world.pod.clone());
        world.pod["spec"]["volumes"][0]["emptyDir"]["sizeLimit"] = json!(size);
        world.pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = json!(memory);
        assert!(resize::is_requested(&granted, Pod::of(&world.pod)));
        assert_eq!(resize::undone(Pod::of(&world.pod), &granted), granted);
        assert_eq!(world.settle(), expected, "{size} {memory}");
    }
}

#[test]
fn a_memory_volume_that_cannot_shrink_holds_up_the_resize() {
    let mut world = with_memory_volume();
    world.pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = json!("3Mi");
    world.observed.fail(Target::Volume("v".into()), "ResizeError", "full".into(), world.now_us);
    assert_eq!(world.settle(), "");
    let status = PodStatus::from_json(world.status());
    assert_eq!(status.conditions().condition("PodResizeInProgress").unwrap().message(), "full");
}

#[test]
fn a_volume_that_cannot_shrink_holds_up_no_other_resize() {
    for limits in [json!({"memory": "16Mi"}), json!({"memory": "8Mi", "cpu": "1"})] {
        let mut world = with_memory_volume();
        world.pod["spec"]["volumes"][0]["emptyDir"]["sizeLimit"] = json!("1Mi");
        world.observed.fail(Target::Volume("v".into()), "ResizeError", "full".into(), world.now_us);
        world.pod["spec"]["containers"][0]["resources"]["limits"] = limits.clone();
        assert_eq!(world.settle(), "resize:a0", "{limits}");
        let status = PodStatus::from_json(world.status());
        assert_eq!(status.conditions().condition("PodResizeInProgress").unwrap().message(), "full");
    }
}

#[test]
fn the_overhead_is_no_part_of_a_pods_own_resources_in_force() {
    let resources =
        |memory: &str| json!({"requests": {"memory": memory}, "limits": {"memory": memory}});
    let spec = json!({"resources": resources("1Gi"), "overhead": {"memory": "64Mi"}, "containers": [{"name": "a"}]});
    let mut world = World::new(spec);
    world.settle();
    let status = world.status();
    assert_eq!(status["resources"], resources("1088Mi"));
    for desired in ["1Gi", "2Gi"] {
        world.pod["spec"]["resources"] = resources(desired);
        let in_force = resize::in_force(Pod::of(&world.pod), PodStatus::of(&status));
        assert_eq!(in_force.spec().resources().json(), &resources("1Gi"), "{desired}");
    }
}

#[test]
fn a_new_image_restarts_what_runs_whatever_the_policy_but_not_what_has_finished() {
    for policy in ["Never", "OnFailure"] {
        let mut world = World::new(
            json!({"restartPolicy": policy, "containers": [{"name": "a"}, {"name": "b"}]}),
        );
        world.settle();
        world.exit("b0", 0);
        world.pod["spec"]["containers"] =
            json!([{"name": "a", "image": "new"}, {"name": "b", "image": "new"}]);
        assert_eq!(world.settle(), "-a0 +a1", "{policy}");
        assert_eq!(world.exit("a1", 0).settle(), "release", "{policy}");
        assert_eq!(world.status()["phase"], "Succeeded", "{policy}");
    }
}

#[test]
fn a_new_image_spares_init_containers_and_starting_sidecars() {
    let init = |image: &str| json!([{"name": "s", "restartPolicy": "Always", "image": image}, {"name": "i", "image": image}]);
    let mut world =
        World::new(json!({"initContainers": init("old"), "containers": [{"name": "a"}]}));
    assert_eq!(world.settle(), "mount sandbox0 +s0 +i0");
    world.instance("s0").health.started = false;
    world.pod["spec"]["initContainers"] = init("new");
    assert_eq!(world.settle(), "");
    world.instance("s0").health.started = true;
    assert_eq!(world.settle(), "-s0 +s1");
    assert_eq!(world.exit("i0", 0).settle(), "+a0");
}

#[test]
fn a_new_image_outweighs_a_failed_probe() {
    let mut world = World::new(json!({"restartPolicy": "Never", "containers": [{"name": "a"}]}));
    world.settle();
    world.instance("a0").health.failed = Some(probe::Kind::Liveness);
    world.pod["spec"]["containers"][0]["image"] = "new".into();
    assert_eq!(world.settle(), "-a0 +a1");
}

#[test]
fn other_resources_end_a_back_off() {
    let mut world = World::new(
        json!({"containers": [{"name": "a", "resources": {"limits": {"memory": "1Mi"}}}]}),
    );
    world.settle();
    world.exit("a0", 137).settle();
    assert_eq!(world.exit("a1", 137).settle(), "");
    world.pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = "1Gi".into();
    assert_eq!(world.settle(), "+a2 remove:a0");
}

#[test]
fn restarting_all_containers_has_no_grace_and_no_back_off() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}]);
    let containers = json!([{"name": "a", "restartPolicy": "Never", "restartPolicyRules": rules}, {"name": "b"}]);
    let mut world =
        World::new(json!({"terminationGracePeriodSeconds": 30, "containers": containers}));
    let restarting = |world: &World| {
        PodStatus::of(&world.status()).conditions().status_of("AllContainersRestarting")
    };
    world.settle();
    assert_eq!(restarting(&world), Some(false.into()));
    assert_eq!(restarting(world.exit("a0", 42)), Some(true.into()));
    let actions = step(Pod::of(&world.pod), &world.observed, world.now_us).actions;
    assert!(matches!(actions[..], [Action::Stop { grace_s: 0, .. }]), "{actions:?}");
    assert_eq!(world.settle(), "-b0 +a1 +b1");
    assert_eq!(world.exit("a1", 42).settle(), "-b1");
    assert_eq!(
        world.status()["containerStatuses"][1]["state"]["waiting"]["reason"],
        "RestartingAllContainers"
    );
    world.now_us += SECOND_US;
    assert_eq!(world.settle(), "+a2 +b2 remove:b0 remove:a0");
    assert_eq!(restarting(&world), Some(false.into()));
}

#[test]
fn every_container_has_its_first_start_before_all_restart() {
    let rules = json!([{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}}]);
    let containers = json!([{"name": "a", "restartPolicy": "Never", "restartPolicyRules": rules}, {"name": "b"}]);
    let b = Target::Container("b".to_owned());
    for (b_fails, expected) in [(false, "+b0 -b0 +a1 +b1"), (true, "+a1")] {
        let mut world = World::new(json!({"containers": containers}));
        world.observed.busy.insert(b.clone());
        assert_eq!(world.settle(), "mount sandbox0 +a0");
        world.observed.busy.clear();
        if b_fails {
            world.observed.fail(b.clone(), "ErrImagePull", String::new(), world.now_us);
        }
        assert_eq!(world.exit("a0", 42).settle(), expected);
        world.observed.failures.clear();
        assert_eq!(world.settle(), if b_fails { "+b0" } else { "" });
    }
}

#[test]
fn stops_without_an_effect_back_off() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    world.settle();
    world.pod["spec"]["containers"][0]["image"] = "other".into();
    for expected_us in [None, Some(250_000), Some(500_000)] {
        let plan = step(Pod::of(&world.pod), &world.observed, world.now_us);
        assert!(matches!(plan.actions[..], [Action::Stop { .. }]), "{plan:?}");
        world.observed.confirm_stop("a0".to_owned(), world.now_us);
        let next = step(Pod::of(&world.pod), &world.observed, world.now_us);
        assert_eq!(next.again_at_us.map(|at_us| at_us - world.now_us), expected_us);
        assert_eq!(next.actions.is_empty(), expected_us.is_some());
        world.now_us += expected_us.unwrap_or(0);
    }
}

#[test]
fn each_end_of_a_container_is_new_once() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    world.settle();
    let mut statuses = vec![world.status(), world.exit("a0", 1).status()];
    world.settle();
    statuses.extend([world.status(), world.exit("a1", 2).status(), world.status()]);
    let codes = statuses.windows(2).map(|pair| {
        let mut ended = report::newly_ended(
            Pod::of(&world.pod),
            PodStatus::of(&pair[0]),
            PodStatus::of(&pair[1]),
        );
        ended.next().and_then(|(_, end)| end.exit_code())
    });
    assert_eq!(codes.collect::<Vec<_>>(), [Some(1), None, Some(2), None]);
}

#[test]
fn the_status_has_the_user_and_the_back_off_in_minutes() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    world.settle();
    assert!(world.status()["containerStatuses"][0]["user"].is_null());
    let user = json!({"linux": {"uid": 1, "gid": 2, "supplementalGroups": [2, 3]}});
    world.instance("a0").user = Some(View::from_json(user.clone()));
    assert_eq!(world.status()["containerStatuses"][0]["user"], user);
    for (backoff_s, shown) in [(40, "40s"), (80, "1m20s"), (300, "5m0s")] {
        world.instance("a0").backoff_us = backoff_s * SECOND_US;
        let status = world.exit("a0", 1).status();
        let message = PodStatus::of(&status).container_statuses()[0].state().waiting().message();
        assert!(message.starts_with(&format!("back-off {shown} restarting")), "{message}");
    }
}

#[test]
fn a_failed_probe_restarts_despite_a_clean_exit() {
    let (probe, mut streak) =
        (json!({"failureThreshold": 2, "successThreshold": 1}), probe::Streak::default());
    assert_eq!(
        [false, true, false, false].map(|result| streak.record(Probe::of(&probe), result)),
        [None, Some(true), None, Some(false)]
    );
    let mut world =
        World::new(json!({"restartPolicy": "OnFailure", "containers": [{"name": "a"}]}));
    world.settle();
    world.instance("a0").health.failed = Some(probe::Kind::Liveness);
    assert_eq!(world.settle(), "-a0 +a1");
}

#[test]
fn no_order_of_crashes_runs_a_container_twice_or_too_early() {
    for seed in 0..300_u64 {
        let mut state = seed;
        // Knuth's linear congruential generator.
        let mut below = |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % limit
        };
        let policy = ["Always", "OnFailure", "Never"][below(3)];
        let init = json!([{"name": "s", "restartPolicy": "Always"}, {"name": "i"}]);
        let mut world = World::new(
            json!({"restartPolicy": policy, "initContainers": init, "containers": [{"name": "a"}, {"name": "b"}]}),
        );
        for _ in 0..40 {
            world.settle();
            let alive: Vec<_> = world
                .observed
                .instances
                .iter()
                .filter(|instance| instance.alive())
                .cloned()
                .collect();
            let count = |name: &str| alive.iter().filter(|instance| instance.name == name).count();
            assert!(
                count("s") <= 1 && count("i") + count("a") <= 1 && count("i") + count("b") <= 1,
                "seed {seed}"
            );
            assert!(
                policy != "Never"
                    || world.observed.history("a").all(|instance| instance.attempt == 0),
                "seed {seed}"
            );
            match (below(8), alive.get(below(3))) {
                (0, _) => world.observed.sandboxes[0].ready = false,
                (1, _) => world.observed.mounted = false,
                (2, _) => world.now_us -= SECOND_US,
                (_, Some(instance)) => _ = world.exit(&instance.id, below(2) as i32),
                (_, None) => world.now_us += 60 * SECOND_US,
            }
        }
        world.pod["metadata"]["deletionTimestamp"] = "1970-01-01T00:00:00Z".into();
        world.settle();
        assert!(
            world.observed.released && !world.observed.instances.iter().any(Instance::alive),
            "seed {seed}"
        );
    }
}

#[test]
fn pod_starts_only_after_the_api_shows_the_fencing() {
    for (fencing, stale) in
        [(Fencing::Promised, "False"), (Fencing::Refused("No watchdog"), "True")]
    {
        let mut world = World::new(json!({"containers": [{"name": "a"}]}));
        world.observed.fencing = Some(fencing);
        assert_eq!(world.settle(), "");
        world.pod["status"] =
            json!({"conditions": [{"type": "trireme.io/SelfFencing", "status": stale}]});
        assert_eq!(world.settle(), "");
        world.pod["status"] = world.status();
        assert_eq!(world.settle(), "mount sandbox0 +a0");
    }
}

#[test]
fn a_container_waits_until_its_start_is_complete() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    let state = |world: &World| world.status()["containerStatuses"][0]["state"].clone();
    world.settle();
    world.observed.starting = Some("a".to_owned());
    assert_eq!(state(&world), json!({"waiting": {"reason": "ContainerCreating"}}));
    assert_eq!(world.status()["phase"], "Pending");

    world.pod["metadata"]["deletionTimestamp"] = "now".into();
    assert!(state(&world)["running"].is_object());
    assert!(state(world.exit("a0", 0))["terminated"].is_object());
}

#[test]
fn a_stop_for_a_dead_sandbox_is_no_success() {
    for (policy, expected) in [("OnFailure", "-a0 sandbox1 +a1"), ("Never", "-a0 release")] {
        let mut world = World::new(
            json!({"restartPolicy": policy, "containers": [{"name": "a"}, {"name": "b"}]}),
        );
        world.settle();
        world.exit("b0", 0).observed.sandboxes[0].ready = false;
        assert_eq!(world.settle(), expected);
    }
}

#[test]
fn a_stop_for_a_dead_sandbox_outlasts_the_agent() {
    let mut world = World::new(json!({
        "restartPolicy": "OnFailure",
        "initContainers": [{"name": "i"}],
        "containers": [{"name": "a"}],
    }));
    world.settle();
    world.exit("i0", 0).settle();
    world.observed.sandboxes[0].ready = false;
    world.settle();
    world.instance("a0").exit_code = 0;
    let status = world.status();

    world.observed.replaced.clear();
    world.observed.recall(Pod::of(&world.pod), PodStatus::of(&status));
    assert!(world.exit("i1", 0).settle().contains("+a1"));
}

#[test]
fn a_failed_start_shows_its_reason_and_then_the_back_off() {
    for (reason, later) in [
        (report::RUN_ERROR, "CrashLoopBackOff"),
        (report::POST_START_ERROR, "CrashLoopBackOff"),
        ("ErrImagePull", "ImagePullBackOff"),
        ("CreateContainerConfigError", "CreateContainerConfigError"),
    ] {
        let mut world = World::new(json!({"containers": [{"name": "a"}]}));
        world.settle();
        world.exit("a0", 128).settle();
        world.exit("a1", 128);
        world.observed.fail(Target::Container("a".to_owned()), reason, String::new(), world.now_us);
        for expected in [reason, later] {
            assert_eq!(
                world.status()["containerStatuses"][0]["state"]["waiting"]["reason"],
                expected
            );
            world.now_us += report::ERROR_SHOWN_US;
        }
    }
}

#[test]
fn containers_share_the_limit_of_termination_messages() {
    for (count, expected_bytes) in [(3, 4096), (4, 3072), (5, 2456)] {
        let containers: Value = (0..count).map(|i| json!({"name": format!("c{i}")})).collect();
        let mut world = World::new(json!({"restartPolicy": "Never", "containers": containers}));
        world.settle();
        world.exit("c00", 1).instance("c00").message = "é".repeat(2048);
        let status = world.status();
        let message = PodStatus::of(&status).container_statuses()[0].state().terminated().message();
        assert_eq!(message.len(), expected_bytes);
    }
}

#[test]
fn a_pod_that_ends_before_its_start_fails_its_first_container() {
    let init = json!([{"name": "i"}, {"name": "j"}]);
    let mut world = World::new(json!({"initContainers": init, "containers": [{"name": "a"}]}));
    world.observed.kill = Some(Kill::deadline_exceeded());
    assert_eq!(world.settle(), "release");
    let status = world.status();
    assert_eq!(status["initContainerStatuses"][0]["state"]["terminated"]["exitCode"], 137);
    assert!(status["initContainerStatuses"][1]["state"]["waiting"].is_object());
    assert!(status["containerStatuses"][0]["state"]["waiting"].is_object());
}

#[test]
fn a_rejected_pod_has_no_container_statuses() {
    let mut world = World::new(json!({"containers": [{"name": "a"}]}));
    world.observed.kill = Some(Kill::rejection("OutOfcpu", ""));
    assert_eq!(world.settle(), "release");
    let status = world.status();
    assert_eq!(status["reason"], "OutOfcpu");
    assert!(status["containerStatuses"].is_null());

    // The next agent knows only the stored status.
    world.pod["status"] = status.clone();
    world.observed = Observed::default();
    assert!(world.status_after(&status)["containerStatuses"].is_null());
}

#[test]
fn an_initialized_pod_stays_so_in_a_new_sandbox() {
    let mut world =
        World::new(json!({"initContainers": [{"name": "i"}], "containers": [{"name": "a"}]}));
    world.settle();
    let initialized = world.exit("i0", 0).status();
    world.observed.sandboxes[0].ready = false;
    assert_eq!(world.settle(), "sandbox1 +i1");
    assert!(PodStatus::of(&world.status_after(&initialized)).conditions().is_true("Initialized"));
}

#[test]
fn a_startup_probe_gives_whole_periods() {
    for (kind, delay_s, expected) in [
        (probe::Kind::Startup, 0, false),
        (probe::Kind::Startup, 3, true),
        (probe::Kind::Readiness, 0, true),
    ] {
        let probe = json!({"initialDelaySeconds": delay_s});
        assert_eq!(kind.counts_first_failure(Probe::of(&probe)), expected, "{kind:?} {delay_s}");
    }
}

#[test]
fn a_container_that_restarts_beyond_its_policy_is_never_terminated() {
    type Cause = fn(&mut World);
    let causes: [(&str, Cause); 3] = [
        ("OnFailure", |world| world.instance("a0").health.failed = Some(probe::Kind::Liveness)),
        ("OnFailure", |world| world.observed.sandboxes[0].ready = false),
        ("Never", |world| world.pod["spec"]["containers"][0]["image"] = "new".into()),
    ];
    for (policy, cause) in causes {
        let mut world = World::new(json!({"restartPolicy": policy, "containers": [{"name": "a"}]}));
        world.settle();
        cause(&mut world);
        let stop = step(Pod::of(&world.pod), &world.observed, world.now_us).actions.remove(0);
        assert_eq!(world.apply(stop), "-a0");
        let entry = &world.status()["containerStatuses"][0];
        assert_eq!(entry["state"], json!({"waiting": {"reason": "ContainerCreating"}}));
        assert_eq!(entry["lastState"]["terminated"]["exitCode"], 0);
    }
}

#[test]
fn an_init_container_stays_terminated_where_the_api_demands_it() {
    for (policy, expected) in [("Always", "running"), ("OnFailure", "terminated")] {
        let mut world = World::new(json!({
            "restartPolicy": policy, "initContainers": [{"name": "i"}], "containers": [{"name": "a"}],
        }));
        world.settle();
        world.exit("i0", 0).settle();
        let before = world.status();
        world.observed.sandboxes[0].ready = false;
        assert_eq!(world.settle(), "-a0 sandbox1 +i1");
        let status = world.status_after(&before);
        assert!(status["initContainerStatuses"][0]["state"][expected].is_object(), "{status}");
    }
}
