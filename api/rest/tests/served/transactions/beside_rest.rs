//! Seeded transactions of independent writes, beside the same writes made one by one in REST. They
//! give the same objects and answers, or else the first refusal and nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use api_json::{Value, json};
use api_rest::transaction::Transaction;
use http::Method;
use raft_state::store::Store;
use raft_state::{Action, Command, Expect, ObjectCommand, Snapshot};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};
use tests_solo::TestKeyring;

use super::{Ended, JSON, MERGE, of, write};
use crate::custom_resources::establish;
use crate::server::Server;

const SEEDS: u64 = 12;
const TRANSACTIONS_PER_SEED: usize = 50;
const NAMES: [&str; 2] = ["a", "b"];
const APPLY: &str = "application/apply-patch+yaml";

/// A kind, with the field that writes change. Its third value is invalid.
struct Shape {
    api_version: &'static str,
    kind: &'static str,
    plural: &'static str,
    body: fn(usize) -> Value,
    status: Option<fn(usize) -> Value>,
}

fn pod_spec(choice: usize) -> Value {
    json!({"containers": [{"name": "c", "image": (["one", "two", ""][choice])}]})
}

const SHAPES: [Shape; 7] = [
    Shape {
        api_version: "v1",
        kind: "ConfigMap",
        plural: "configmaps",
        body: |choice| json!({"data": {(["a", "b", "no key"][choice]): "v"}}),
        status: None,
    },
    Shape {
        api_version: "v1",
        kind: "Secret",
        plural: "secrets",
        body: |choice| json!({"stringData": {(["a", "b", "no key"][choice]): "v"}}),
        status: None,
    },
    Shape {
        api_version: "coordination.k8s.io/v1",
        kind: "Lease",
        plural: "leases",
        body: |choice| json!({"spec": {"leaseDurationSeconds": ([1, 2, -1][choice])}}),
        status: None,
    },
    Shape {
        api_version: "v1",
        kind: "Pod",
        plural: "pods",
        body: |choice| json!({"spec": pod_spec(choice)}),
        status: Some(|choice| json!({"message": choice.to_string()})),
    },
    Shape {
        api_version: "apps/v1",
        kind: "Deployment",
        plural: "deployments",
        body: |choice| {
            let labels = json!({"app": "a"});
            let template = json!({"metadata": {"labels": labels}, "spec": pod_spec(choice)});
            json!({"spec": {"selector": {"matchLabels": labels}, "template": template}})
        },
        status: Some(|choice| json!({"replicas": ([1, 2, -1][choice])})),
    },
    Shape {
        api_version: "example.com/v1",
        kind: "Service",
        plural: "services",
        body: |choice| json!({"spec": {"size": ([1, 2, 10][choice])}}),
        status: Some(|choice| json!({"size": choice})),
    },
    // This one is converted for storage. It has names of its own.
    Shape {
        api_version: "example.com/v2",
        kind: "Service",
        plural: "services",
        body: |choice| json!({"spec": {"color": choice.to_string()}}),
        status: None,
    },
];

struct RestWrite {
    verb: &'static str,
    method: Method,
    path: String,
    media_type: &'static str,
    body: Value,
}

fn random_write(rng: &mut StdRng, shape: &Shape, name: &str, is_dry: bool) -> RestWrite {
    let root = if shape.api_version == "v1" { "api" } else { "apis" };
    let collection = format!("/{root}/{}/namespaces/default/{}", shape.api_version, shape.plural);
    let name = format!("{name}-{}", shape.api_version.rsplit('/').next().unwrap());
    let path = format!("{collection}/{name}");
    let choice = *[0, 0, 0, 0, 0, 1, 1, 1, 1, 2].choose(rng).unwrap();
    let mut object = (shape.body)(choice);
    object["apiVersion"] = shape.api_version.into();
    object["kind"] = shape.kind.into();
    object["metadata"] = json!({"name": name});
    let finalizers = |names: &[&str]| json!({"metadata": {"finalizers": names}});
    let options = json!({"dryRun": is_dry.then_some(["All"])});

    let (verb, method, path, media_type, body) = match (rng.random_range(0..12), shape.status) {
        (0, _) => ("create", Method::POST, collection, JSON, object),
        (1, _) => ("update", Method::PUT, path, JSON, object),
        (2, _) => ("patch", Method::PATCH, path, MERGE, (shape.body)(choice)),
        (3, _) => ("keep", Method::PATCH, path, MERGE, finalizers(&["example.com/a"])),
        (4, _) => ("release", Method::PATCH, path, MERGE, finalizers(&[])),
        (5 | 6, _) => ("delete", Method::DELETE, path, JSON, options),
        (7, Some(status)) => {
            let patch = json!({"status": status(choice)});
            ("status", Method::PATCH, format!("{path}/status"), MERGE, patch)
        }
        (8, Some(_)) if shape.kind != "Pod" => {
            let patch = json!({"spec": {"replicas": choice + 3}});
            ("scale", Method::PATCH, format!("{path}/scale"), MERGE, patch)
        }
        _ => ("apply", Method::PATCH, path, APPLY, object),
    };
    let dry_run = if is_dry { "&dryRun=All" } else { "" };
    RestWrite { verb, method, path: format!("{path}?fieldManager=m{dry_run}"), media_type, body }
}

/// A server whose times, UIDs and names do not depend on what it has served.
async fn server() -> Server {
    let first = establish(Server::new().await).await;
    let fixed = |config: &mut api_rest::Config| {
        config.now_us = || 1_700_000_000_000_000;
        config.random = || 7;
    };
    let server = first.member(first.store.clone(), fixed).await;
    let account = json!({"metadata": {"name": "default"}});
    server.post("/api/v1/namespaces/default/serviceaccounts", &account).await;
    server
}

fn without_version(mut object: Value) -> Value {
    object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    object
}

/// The objects that the writes can have made.
fn objects(snapshot: &Snapshot) -> BTreeMap<String, Value> {
    let own = snapshot.range(b"/registry/", None).filter(|entry| {
        let name = entry.key.rsplit(|byte| *byte == b'/').next().unwrap();
        name.starts_with(b"a-v") || name.starts_with(b"b-v")
    });
    let parsed = own.map(|entry| {
        let object = api_json::from_slice(&entry.value()).unwrap();
        (String::from_utf8_lossy(&entry.key).into_owned(), without_version(object))
    });
    parsed.collect()
}

/// Takes back the writes since a snapshot.
async fn reset(server: &Server, to: &Snapshot) {
    let keys = objects(to).into_keys().chain(objects(&server.store.snapshot()).into_keys());
    for key in BTreeSet::from_iter(keys) {
        let action = match to.get(key.as_bytes()) {
            Some(entry) => Action::Put(entry.to_record(&TestKeyring).unwrap().payload.unwrap()),
            None => Action::Delete,
        };
        let command = ObjectCommand { key: key.into(), epoch: None, expect: Expect::Any, action };
        server.store.propose(vec![Command::Object(command)], Instant::now()).await.unwrap();
    }
}

async fn one_by_one(server: &Server, writes: &[RestWrite]) -> Ended {
    let before = server.store.snapshot();
    let mut results = Vec::new();
    for (index, RestWrite { method, path, media_type, body, .. }) in writes.iter().enumerate() {
        let headers = [("content-type", *media_type)];
        let answer = server.send(method.clone(), path, &headers, body.to_string()).await;
        if !answer.code.is_success() {
            reset(server, &before).await;
            let (code, _, message) = answer.refusal();
            return Ended::Failed(Some(index), code.into(), message);
        }
        results.push(answer.json());
    }
    Ended::Done(results)
}

/// The answer to an update that completes a deletion is built from the last stored version, so only
/// its name is compared.
fn comparable(ended: Ended) -> Ended {
    let Ended::Done(results) = ended else { return ended };
    let reduce = |object: Value| {
        let metadata = &object["metadata"];
        let is_kept = metadata["finalizers"].as_array().is_some_and(|names| !names.is_empty());
        let is_gone = metadata["deletionTimestamp"].is_string() && !is_kept;
        if is_gone { metadata["name"].clone() } else { without_version(object) }
    };
    Ended::Done(results.into_iter().map(reduce).collect())
}

#[tokio::test]
async fn a_transaction_does_what_its_writes_do_one_by_one_or_nothing() {
    let mut seen = BTreeSet::new();
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let (atomic, rest) = (server().await, server().await);
        for step in 0..TRANSACTIONS_PER_SEED {
            let dry_run = rng.random_bool(0.15);
            let count = rng.random_range(1..=4);
            let all = SHAPES.iter().flat_map(|shape| NAMES.map(|name| (shape, name)));
            let targets = all.choose_multiple(&mut rng, count).into_iter();
            let writes = Vec::from_iter(
                targets.map(|(shape, name)| random_write(&mut rng, shape, name, dry_run)),
            );
            let at = Vec::from_iter(writes.iter().map(|it| (it.verb, &it.path)));
            let at = format!("seed {seed}, step {step}: {at:?}");

            let before = atomic.revision();
            let sent =
                writes.iter().map(|it| write(it.method.clone(), &it.path, it.media_type, &it.body));
            let ended = atomic.transact(Transaction { dry_run, ..of(sent.collect()) }).await;
            match &ended {
                Ended::Done(_) => seen.extend(writes.iter().map(|write| (write.verb, true))),
                Ended::Failed(index, ..) => drop(seen.insert((writes[index.unwrap()].verb, false))),
                Ended::Unmet => {}
            }
            if dry_run || !matches!(ended, Ended::Done(_)) {
                assert_eq!(atomic.revision(), before, "{at}");
            }
            assert_eq!(comparable(ended), comparable(one_by_one(&rest, &writes).await), "{at}");
            assert_eq!(objects(&atomic.store.snapshot()), objects(&rest.store.snapshot()), "{at}");
        }
    }
    assert_eq!(seen.len(), 2 * 9, "each verb was done and refused: {seen:?}");
}
