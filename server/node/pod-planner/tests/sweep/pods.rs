//! Pods, through all that the agent decides about them.

use api_json::{Value, json};
use api_kinds::path::{items, text};
use api_kinds::pod::POD;
use server_pod_planner::policy::admission::Allocations;
use server_pod_planner::policy::eviction::{self, Signal, StorageUsage};
use server_pod_planner::spec::dns::{ClusterDns, Resolver};
use server_pod_planner::spec::downward::Downward;
use server_pod_planner::spec::limits::{self, CgroupVersion, Limits};
use server_pod_planner::spec::projection::{Projection, Sources};
use server_pod_planner::spec::{containers, env};
use server_pod_planner::sync::probe::{Kind, Streak};
use server_pod_planner::sync::{self, Action, Health, Instance, Observed, Sandbox, State, report, resize};
use server_pod_planner::{Observation, Pod, PodRun, status};

use crate::extremes::sweep;

const NOW_US: i64 = 1_800_000_000_000_000;

fn pod() -> Value {
    let resources = json!({"requests": {"cpu": "1", "memory": "1Mi"}, "limits": {"cpu": "2", "memory": "2Mi"}});
    let limit = json!({"name": "A", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}});
    let container = |name: &str| json!({"name": name, "image": "i", "resources": resources, "env": [limit]});
    let ended = json!({"terminated": {"exitCode": 1, "startedAt": "2027-01-01T00:00:00Z"}});
    json!({
        "metadata": {"namespace": "n", "name": "p", "uid": "u"},
        "spec": {
            "restartPolicy": "Always", "activeDeadlineSeconds": 1, "initContainers": [container("i")],
            "containers": [container("a"), container("b")], "volumes": [{"name": "v", "emptyDir": {}}],
        },
        "status": {"startTime": "2027-01-01T00:00:00Z", "containerStatuses": [{"name": "b", "containerID": "r://b", "state": ended}]},
    })
}

/// What the spec means on a node, and whether the node takes and keeps the pod.
fn interpret(pod: &Value) {
    let node = json!({"status": {"allocatable": {"cpu": "4", "memory": "8Ei", "pods": "9"}}});
    let downward = Downward { pod, pod_ips: &[], host_ip: "", allocatable: &node["status"]["allocatable"] };
    let mut allocations = Allocations::default();
    allocations.insert(pod);
    let mut twin = pod.clone();
    twin["metadata"]["uid"] = "twin".into();
    drop(allocations.admit(&twin, &node, &[]));
    Limits::new(&allocations.burstable(), &limits::pod_amounts(pod, "limits")).files(CgroupVersion::V1);
    Limits::of_pod(&resize::in_force(pod, &pod["status"])).files(CgroupVersion::V2);
    eviction::victim(Signal::Memory, &[(pod.clone(), 1)]);
    StorageUsage { volumes: [("v".to_owned(), 1)].into(), containers: [("a".to_owned(), 1)].into() }.violation(pod);
    let dns = ClusterDns { servers: vec!["10.0.0.1".to_owned()], domain: "d".to_owned() };
    drop((dns.resolver(pod, Resolver::default()), dns.hostname(pod), dns.hosts(pod, &[], "")));
    for container in containers::all(pod) {
        let env = env::build(container.spec, &downward, &Sources::new(), &[], |_| None).unwrap_or_default();
        drop(env::expand(container.spec, "args", &env));
        items(container.spec, "volumeMounts").iter().for_each(|mount| drop(env::sub_path(mount, &env)));
        limits::oom_score_adj(pod, container.spec, 1 << 30);
        for probe in Kind::ALL.map(|kind| &container.spec[kind.field()]) {
            container.port(&probe["httpGet"]["port"]);
            Streak::default().record(probe, false);
        }
    }
    for projection in items(&pod["spec"], "volumes").iter().filter_map(Projection::of) {
        drop(projection.files(&downward, &Sources::new(), &[]));
    }
}

/// Starts the containers, lets their liveness probes fail, and deletes the pod.
fn run(pod: &Value) {
    let (mut pod, sandbox) = (pod.clone(), Sandbox { id: "s".to_owned(), ready: true, ..Sandbox::default() });
    let mut observed = Observed { mounted: true, sandboxes: vec![sandbox], ..Observed::default() };
    observed.recall(&pod, &pod["status"]);
    sync::active_deadline_us(&pod, &pod["status"]);
    for round in 0..5 {
        if round == 4 {
            pod["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z".into();
        }
        for action in sync::step(&pod, &observed, NOW_US).actions {
            match action {
                Action::Start { name, attempt, backoff_us } => {
                    let container = containers::named(&pod, &name).unwrap();
                    let instance = Instance {
                        id: format!("{name}{attempt}"),
                        sandbox_id: "s".to_owned(),
                        state: if name == "i" { State::Exited } else { State::Running },
                        image: text(container.spec, "image").to_owned(),
                        health: Health { started: true, ready: false, failed: Some(Kind::Liveness) },
                        name,
                        attempt,
                        backoff_us,
                        ..Instance::default()
                    };
                    observed.instances.insert(0, instance);
                }
                // The kubelet adds it to the time.
                Action::Stop { grace_s, .. } => assert!((0..=i64::from(i32::MAX)).contains(&grace_s)),
                _ => {}
            }
        }
    }
    let context =
        report::Context { previous: &pod["status"], host_ip: "", runtime: "r", resize_pending: None, now_us: NOW_US };
    report::merge(&pod["status"], &report::status(&pod, &observed, context));
}

/// The same on a simulated node.
fn simulate(pod: &Value) {
    let Ok(pod) = api_json::from_value::<Pod>(pod.clone()) else { return };
    let mut run = PodRun::new(&pod, NOW_US);
    run.observe(Observation::Networked { ip: "10.0.0.2".to_owned() }, NOW_US);
    for _ in 0..3 {
        for action in run.step(&pod, NOW_US).actions {
            if let server_pod_planner::Action::Start { container, .. } = action {
                run.observe(Observation::Exited { container, exit_code: 0 }, NOW_US);
            }
        }
    }
    status::report(&pod, &run, "", NOW_US);
}

#[test]
fn no_field_of_a_pod_panics() {
    sweep(&POD, &pod(), |pod| {
        interpret(pod);
        run(pod);
        simulate(pod);
    });
}
