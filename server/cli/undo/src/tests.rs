//! Plans for small histories.

use std::time::Duration;

use api_json::{Value, json};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use crate::api::{Api, Changes, Error, Request, Resource};
use crate::change::{Change, Key, meta};
use crate::target::Target;
use crate::wanted::{Goal, Wanted};
use crate::{Choice, Undo, kinds, last_change, managers, other_candidate};

const SYSTEM: &str = "system:serviceaccount:kube-system:generic-garbage-collector";

/// A cluster that records its writes. Those of `jane` are the ones to undo, and `admin` undoes
/// them.
#[derive(Default)]
struct World {
    initial: Vec<(Key, Value)>,
    objects: Vec<(Key, Value)>,
    log: Vec<Change>,
}

impl Api for World {
    fn send<'a>(
        &'a self,
        path: &'a str,
        request: Request<'a>,
    ) -> BoxFuture<'a, Result<Value, Error>> {
        assert!(matches!(request, Request::Get), "a write to {path}");
        let objects = if path.starts_with("/trireme/at/") { &self.initial } else { &self.objects };
        let items: Vec<_> = objects
            .iter()
            .filter(|(key, _)| key.collection("v1") == path)
            .map(|(_, it)| it.clone())
            .collect();
        let answer = match objects.iter().find(|(key, _)| path.ends_with(&key.path("v1"))) {
            Some((_, object)) => Ok(object.clone()),
            None if path.ends_with("claims") => Ok(json!({"items": items})),
            None => Err(Error { code: 404, message: path.to_owned() }),
        };
        ready(answer).boxed()
    }

    fn changes_since<'a>(
        &'a self,
        key: &'a Key,
        user: &'a str,
        since: u64,
    ) -> BoxFuture<'a, Result<Changes, Error>> {
        let changes = self.log.iter().filter(|it| {
            it.revision >= since && key.covers(&it.key) && ["", &it.user].contains(&user)
        });
        ready(Ok((changes.cloned().collect(), self.log.len() as u64))).boxed()
    }

    fn resources(&self) -> BoxFuture<'_, Result<Vec<Resource>, Error>> {
        ready(Ok(Vec::new())).boxed()
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'_, ()> {
        futures::future::pending().boxed()
    }

    fn report(&self, _: &str) {}
}

/// `deployments.apps/web`, in the namespace `shop` unless the resource has none.
fn key(text: &str) -> Key {
    let (kind, name) = text.split_once('/').unwrap();
    let (resource, group) = kind.split_once('.').unwrap_or((kind, ""));
    let namespace = if ["namespaces", "customresourcedefinitions", "persistentvolumes", "nodes"]
        .contains(&resource)
    {
        ""
    } else {
        "shop"
    };
    Key { group: group.to_owned(), ..Key::core(resource, namespace, name) }
}

fn owned_by(owner: &str) -> Value {
    json!({"metadata": {"ownerReferences": [{"uid": owner, "kind": "Owner", "name": "o", "controller": true}]}})
}

impl World {
    /// A cluster whose objects have their keys as UIDs.
    fn with(objects: &[(&str, Value)]) -> Self {
        let mut world = Self::default();
        for (name, object) in objects {
            let mut object = object.clone();
            object["metadata"]["uid"] = (*name).into();
            world.objects.push((key(name), object));
        }
        world.initial.clone_from(&world.objects);
        world
    }

    fn write(&mut self, user: &str, name: &str, change: impl FnOnce(&mut Value)) -> &mut Self {
        let (key, revision) = (key(name), self.log.len() as u64 + 1);
        let place = self.objects.iter().position(|(known, _)| *known == key);
        let previous = place.map(|place| self.objects.remove(place).1).unwrap_or_default();
        let mut object = previous.clone();
        change(&mut object);
        if previous.is_null() {
            object["metadata"]["uid"] = format!("new-{revision}").into();
        }
        let uid = meta(if object.is_null() { &previous } else { &object }).uid().to_owned();
        if !object.is_null() {
            self.objects.push((key.clone(), object.clone()));
        }
        self.log.push(Change {
            revision,
            user: user.to_owned(),
            key,
            uid,
            previous,
            object,
            ..Change::default()
        });
        self
    }

    fn set(&mut self, user: &str, name: &str, spec: Value) -> &mut Self {
        self.write(user, name, |object| object["spec"] = spec)
    }

    fn terminate(&mut self, user: &str, name: &str) -> &mut Self {
        self.write(user, name, |object| {
            object["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into()
        })
    }

    fn remove(&mut self, user: &str, names: &[&str]) -> &mut Self {
        for name in names {
            self.write(user, name, |object| *object = Value::Null);
        }
        self
    }

    fn undo(&self) -> Undo<'_> {
        let changes = self.log.iter().filter(|change| change.user == "jane").cloned().collect();
        Undo::new(self, Choice { changes, caller: "admin".to_owned(), ..Choice::default() })
    }

    /// Compares the steps, and the notes without their advice.
    #[track_caller]
    fn expect(&self, expected: &[&str]) -> Target {
        let mut undo = self.undo();
        let plan = undo.plan().now_or_never().unwrap().unwrap();
        let steps = plan.steps.iter().map(|step| format!("{:?} {}", step.action, step.key));
        let notes = [
            ("Fail", &plan.problems),
            ("Note", &plan.warnings),
            ("Wait", &plan.deleting),
            ("Held", &plan.held),
        ];
        let notes = notes.iter().flat_map(|(title, notes)| {
            notes
                .iter()
                .map(move |(key, why)| format!("{title} {key}: {}", why.split(';').next().unwrap()))
        });
        assert_eq!(steps.chain(notes).collect::<Vec<_>>(), expected);
        undo.target
    }
}

fn body(target: &Target, name: &str) -> Value {
    kinds::fresh(&key(name), &target[&key(name)].object)
}

const CLAIM: &str = "persistentvolumeclaims/data";
const VOLUME: &str = "persistentvolumes/v";
const SHOP: &str = "namespaces/shop";
const WEB: &str = "deployments.apps/web";
const SET: &str = "replicasets.apps/web-1";
const POD: &str = "pods/web-1-a";
const MAP: &str = "configmaps/settings";

fn workload() -> World {
    World::with(&[
        (SHOP, json!({})),
        (MAP, json!({"spec": 1})),
        (WEB, json!({"spec": {"a": 1, "b": 1}})),
        (SET, owned_by(WEB)),
        (POD, owned_by(SET)),
    ])
}

#[test]
fn a_namespace_comes_back_with_dependents_before_owners() {
    let mut world = workload();
    world
        .terminate("jane", SHOP)
        .expect(&["Restore namespaces/shop", "Wait namespaces/shop: it is still being deleted"]);
    world.set(SYSTEM, WEB, json!("changed on the way")).set(SYSTEM, "pods/late", json!({}));
    world.remove(SYSTEM, &[WEB, MAP, POD, SET, "pods/late", SHOP]);
    let target = world.expect(&[
        "Restore namespaces/shop",
        "Restore configmaps/settings",
        "Restore replicasets.apps/web-1",
        "Restore deployments.apps/web",
    ]);
    assert_eq!(body(&target, SET), json!({"metadata": {}}));
    assert_eq!(meta(&target[&key(SET)].object).owner_references()[0].uid(), WEB);
    assert_eq!(body(&target, WEB)["spec"], json!({"a": 1, "b": 1}));
}

#[test]
fn only_the_callers_undo_makes_a_newer_namespace_trusted() {
    let mut world = World::with(&[(SHOP, json!({})), (MAP, json!({"spec": 1}))]);
    world.terminate("jane", SHOP).remove(SYSTEM, &[MAP, SHOP]).write("bob", SHOP, |_| ());
    world.log[3].client = "trireme-undo/1".to_owned();
    world.expect(&[
        "Fail namespaces/shop: the namespace shop has been created again since",
        "Fail configmaps/settings: the namespace shop has been created again since",
    ]);
    world.log[3].user = "admin".to_owned();
    // What came and went in the new namespace did not go with the old one.
    world
        .set("bob", "secrets/new", json!(1))
        .remove("bob", &["secrets/new"])
        .expect(&["Restore configmaps/settings"]);
    world.set("bob", MAP, json!(2)).expect(&["Revert configmaps/settings"]);
    world.set("admin", MAP, json!(1)).log[7].client = "trireme-undo/1".to_owned();
    world.expect(&[]);
}

#[test]
fn an_owner_brings_back_only_what_went_with_it() {
    let mut world = workload();
    world
        .remove("jane", &[WEB])
        .remove("bob", &[MAP])
        .remove(SYSTEM, &[SET])
        .terminate(SYSTEM, POD);
    world.expect(&["Restore replicasets.apps/web-1", "Restore deployments.apps/web"]);
    world.terminate("bob", SHOP).expect(&[
        "Fail replicasets.apps/web-1: its namespace is deleted",
        "Fail deployments.apps/web: its namespace is deleted",
    ]);

    workload()
        .remove("jane", &[POD])
        .expect(&["Note pods/web-1-a: not restored: a controller creates it again"]);
    workload()
        .remove("jane", &[SET])
        .remove("bob", &[WEB])
        .expect(&["Fail replicasets.apps/web-1: not restored: its owner owner/o is deleted"]);
}

#[test]
fn orphans_get_their_owner_back() {
    let mut world = workload();
    world
        .terminate("jane", WEB)
        .write(SYSTEM, SET, |set| set["metadata"]["ownerReferences"] = Value::Null);
    let target = world.remove(SYSTEM, &[WEB]).expect(&["Restore deployments.apps/web"]);
    assert_eq!(meta(&target[&key(SET)].object).owner_references()[0].uid(), WEB);
}

#[test]
fn custom_objects_go_with_their_definition_and_may_own_each_other() {
    const DEFINITION: &str = "customresourcedefinitions.apiextensions.k8s.io/dbs.example.com";
    let (a, b) = ("dbs.example.com/a", "dbs.example.com/b");
    let mut world = World::with(&[
        (DEFINITION, json!({})),
        (a, owned_by(b)),
        (b, owned_by(a)),
        ("secrets/s", owned_by(a)),
    ]);
    world.terminate("jane", DEFINITION).remove(SYSTEM, &[a, b, DEFINITION, "secrets/s"]);
    world.expect(&[
        &format!("Restore {DEFINITION}"),
        "Restore secrets/s",
        "Restore dbs.example.com/a",
        "Restore dbs.example.com/b",
    ]);
}

#[test]
fn a_users_changes_are_taken_back_around_those_of_others() {
    let mut world = workload();
    world.set("jane", WEB, json!({"a": 2, "b": 2})).set("bob", WEB, json!({"a": 3, "b": 2}));
    world.set("jane", "secrets/mine", json!(1)).set("jane", "secrets/shared", json!(1)).set(
        "bob",
        "secrets/shared",
        json!(2),
    );
    world.set("jane", "secrets/brief", json!(1)).remove("jane", &["secrets/brief"]);
    world.set("jane", MAP, json!(2)).remove("jane", &[MAP]).set("jane", MAP, json!(3));
    let target = world.expect(&[
        "Delete secrets/mine",
        "Revert configmaps/settings",
        "Revert deployments.apps/web",
        "Fail secrets/shared: not deleted: bob has changed secrets/shared since",
        "Fail deployments.apps/web: changed since: spec.a",
    ]);
    assert_eq!(body(&target, MAP)["spec"], 1);

    let mut world = World::default();
    world
        .write("jane", SHOP, |_| ())
        .set(SYSTEM, MAP, json!(1))
        .expect(&["Delete namespaces/shop"]);
    world
        .set("bob", WEB, json!(1))
        .expect(&["Fail namespaces/shop: not deleted: bob has created deployments.apps/web since"]);
    workload()
        .set("jane", MAP, json!(2))
        .remove("bob", &[MAP])
        .expect(&["Fail configmaps/settings: it has been deleted since"]);
}

fn bound_claim() -> Value {
    json!({"metadata": {"name": "data", "namespace": "shop"}, "spec": {"volumeName": "v"}, "status": {"phase": "Bound"}})
}

fn storage(provisioner: &str, policy: &str, namespace: &str) -> World {
    let volume = json!({
        "metadata": {"name": "v", "annotations": {"pv.kubernetes.io/provisioned-by": provisioner}},
        "spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": namespace, "name": "data", "uid": CLAIM}},
        "status": {"phase": "Bound"},
    });
    World::with(&[(SHOP, json!({})), (CLAIM, bound_claim()), (VOLUME, volume)])
}

#[test]
fn a_claim_gets_its_volume_or_stays_pending() {
    for (mut world, why) in [
        (storage("trireme.io/local-path", "Delete", "shop"), None),
        (storage("csi.example.com", "Retain", "shop"), None),
        (
            storage("csi.example.com", "Delete", "shop"),
            Some("its volume v is lost: its provisioner deletes the data with the claim"),
        ),
        (
            storage("csi.example.com", "Retain", "bank"),
            Some("its volume v is lost: it was another claim's"),
        ),
        (World::with(&[(CLAIM, bound_claim())]), Some("you may not see the past of its volume")),
    ] {
        world.terminate("jane", CLAIM).remove(SYSTEM, &[CLAIM]);
        let target = match why {
            None => world.expect(&[&format!("Bind {CLAIM}")]),
            Some(why) => {
                world.expect(&[&format!("Restore {CLAIM}"), &format!("Fail {CLAIM}: {why}")])
            }
        };
        assert_eq!(body(&target, CLAIM)["spec"]["volumeName"], "v");
    }
}

#[test]
fn an_erased_volume_returns_with_a_warning() {
    let mut world = storage("trireme.io/local-path", "Delete", "shop");
    world.initial[2].1["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] =
        "n".into();
    let node = json!({"metadata": {"annotations": {"trireme.io/local-volumes": "/v"}}});
    world.objects.push((key("nodes/n"), node));
    world.terminate("jane", CLAIM).remove(SYSTEM, &[CLAIM, VOLUME]);

    let warning = format!("Note {VOLUME}: n no longer has its data, unless you have put it back");
    world.expect(&[&format!("Bind {CLAIM}"), &warning]);
    let volume = kinds::fresh(&key(VOLUME), &world.initial[2].1);
    assert_eq!(meta(&volume).annotations().get("trireme.io/mounted"), Some("true"));

    let refusal = format!("Fail {CLAIM}: its volume v is lost: n no longer has its data");
    world.set(SYSTEM, CLAIM, json!({"volumeName": "newer"})).expect(&[&refusal]);
}

#[test]
fn a_volume_is_retained_while_its_namespace_terminates() {
    storage("csi.example.com", "Delete", "shop").terminate("jane", SHOP).expect(&[
        "Retain persistentvolumes/v",
        "Restore namespaces/shop",
        "Wait namespaces/shop: it is still being deleted",
    ]);
}

#[test]
fn a_deletion_spares_data_and_changes_after_the_plan() {
    let mut world = World::default();
    world.write("jane", SHOP, |_| ()).write(SYSTEM, CLAIM, |claim| *claim = bound_claim());
    world.expect(&[
        "Fail namespaces/shop: not deleted: undo never deletes the data of persistentvolumeclaims/data in shop",
    ]);

    let mut world = World::default();
    world.set("jane", MAP, json!(1));
    world.objects[0].1["spec"] = 2.into();
    world.objects[0].1["metadata"]["resourceVersion"] = "2".into();
    let result = world.undo().converge(Duration::ZERO).now_or_never().unwrap().unwrap();
    assert_eq!(
        result.problems,
        [(key(MAP), "delete failed: it has changed in between".to_owned())]
    );
}

#[test]
fn managers_get_back_only_what_the_undo_wrote() {
    let entry =
        |manager: &str, fields: Value| json!({"manager": manager, "fieldsV1": {"f:data": fields}});
    let object = |b: u8, entries: &[Value]| json!({"metadata": {"managedFields": entries}, "data": {"a": 1, "b": b}});
    let bob = entry("bob", json!({"f:b": {}}));
    let mut live = object(2, &[entry("trireme-undo", json!({"f:a": {}})), bob.clone()]);
    managers::hand_back(&mut live, &object(1, &[entry("helm", json!({"f:a": {}, "f:b": {}}))]));
    assert_eq!(live, object(2, &[bob, entry("helm", json!({"f:a": {}}))]));
}

#[test]
fn finished_work_does_not_run_again() {
    let labels = json!({"labels": {"controller-uid": "old", "app": "a"}});
    let running =
        json!({"metadata": labels, "spec": {"selector": {}, "template": {"metadata": labels}}});
    let done = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let mut world = World::with(&[("jobs.batch/done", done), ("jobs.batch/running", running)]);
    world.remove("jane", &["jobs.batch/done", "jobs.batch/running"]);
    let target = world.expect(&[
        "Restore jobs.batch/running",
        "Note jobs.batch/done: not restored: it had finished, and would run again",
    ]);
    let labels = json!({"labels": {"app": "a"}});
    assert_eq!(
        body(&target, "jobs.batch/running"),
        json!({"metadata": labels, "spec": {"template": {"metadata": labels}}})
    );
}

#[test]
fn a_secret_whose_key_is_gone_is_left_alone() {
    for operation in ["update", "delete"] {
        let item = json!({"revision": "1", "resource": "secrets", "name": "s", "operation": operation, "unreadable": true});
        let change = Change { user: "jane".to_owned(), ..Change::read(&item) };
        World { log: vec![change], ..World::default() }.expect(&[
            "Fail secrets/s: its past cannot be read: its encryption key is gone, or its API version is not served",
        ]);
    }
}

#[test]
fn a_name_stands_for_the_last_accident() {
    let chosen = |world: &World| last_change(&world.log).map(|change| change.revision);
    let mut world = workload();
    assert_eq!(chosen(world.set("bob", WEB, json!(2)).set(SYSTEM, WEB, json!(3))), Some(1));
    assert_eq!(
        chosen(world.set("system:serviceaccount:kube-system:deployer", WEB, json!(4))),
        Some(3)
    );
    assert_eq!(chosen(world.set("system:admin", WEB, json!(5))), Some(4));
    world.set("bob", WEB, json!(4)).log[4].client = "trireme-undo/1".to_owned();
    assert_eq!(chosen(&world), Some(4));
    assert_eq!(
        chosen(world.terminate(SYSTEM, WEB).remove("bob", &[WEB]).set("bob", WEB, json!(2))),
        Some(6)
    );
}

#[test]
fn what_an_operator_cleaned_up_by_label_comes_back() {
    let labelled = |name: &str| json!({"metadata": {"labels": {"cluster": name}}});
    let mut world = World::with(&[
        ("dbs.example.com/a", json!({})),
        ("secrets/x", labelled("a")),
        ("secrets/y", labelled("b")),
    ]);
    world
        .remove("jane", &["dbs.example.com/a"])
        .remove("system:serviceaccount:db:operator", &["secrets/x", "secrets/y"]);
    world.expect(&["Restore secrets/x", "Restore dbs.example.com/a"]);
}

const OPERATOR: &str = "system:serviceaccount:db:operator";
const DATABASE: &str = "dbs.example.com/a";

#[test]
fn an_operators_annotation_does_not_hide_a_mistake() {
    let mut world = World::with(&[(DATABASE, json!({"spec": 16}))]);
    world
        .set("jane", DATABASE, json!(61))
        .write(OPERATOR, DATABASE, |it| it["metadata"]["annotations"]["seen"] = "1".into());
    let last = last_change(&world.log).unwrap();
    assert_eq!(other_candidate(&world.log, last).unwrap().user, "jane");

    world.write(OPERATOR, DATABASE, |it| it["status"] = "ready".into());
    let last = last_change(&world.log).unwrap();
    assert!(last.user == "jane" && other_candidate(&world.log, last).is_none());
}

#[test]
fn a_claim_returns_with_the_edit_that_caused_its_deletion() {
    let scaled_down = || {
        let mut world = storage("trireme.io/local-path", "Delete", "shop");
        world.set("bob", DATABASE, json!({"shards": 2}));
        world.write(OPERATOR, CLAIM, |claim| claim["metadata"]["labels"]["cluster"] = "a".into());
        world.set("jane", DATABASE, json!({"shards": 1}));
        world
    };
    scaled_down()
        .remove(OPERATOR, &[CLAIM])
        .expect(&["Bind persistentvolumeclaims/data", "Revert dbs.example.com/a"]);
    scaled_down().remove("bob", &[CLAIM]).expect(&["Revert dbs.example.com/a"]);
    scaled_down().set("bob", DATABASE, json!({"shards": 1, "version": 2})).remove(OPERATOR, &[CLAIM]).expect(&[
        "Revert dbs.example.com/a",
        "Fail persistentvolumeclaims/data: it was deleted after bob had changed dbs.example.com/a too",
    ]);
}

#[test]
fn a_newer_default_of_a_restored_pod_is_not_reverted() {
    let pod = |uid: &str, get: Value| {
        let container = json!({"name": "c", "readinessProbe": {"httpGet": get}});
        json!({"metadata": {"uid": uid}, "spec": {"containers": [container]}})
    };
    let without = json!({"port": 80});
    let with = json!({"port": 80, "protocol": "HTTP1"});
    // The second is an undo after the feature level was lowered.
    for (deleted, restored) in [(&without, &with), (&with, &without)] {
        let live = pod("new", restored.clone());
        let wanted =
            Wanted { is_exact: true, ..Wanted::new(Goal::Whole, pod("old", deleted.clone()), 1) };
        assert_eq!(wanted.applied_to(&key("pods/p"), &live), (live, Vec::new()));
    }
}
