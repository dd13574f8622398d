//! Plans for small histories.

use api_json::{Value, json};

use crate::change::{Change, Key, meta};
use crate::last_change;
use crate::plan::{Action, Past, Plan, plan};

const SYSTEM: &str = "system:controller";

/// A cluster that records its writes. Those of `jane` are the ones to undo.
#[derive(Default)]
struct World {
    objects: Vec<(Key, Value)>,
    past: Past,
}

/// `deployments.apps/web`, in the namespace `shop` unless the resource has none.
fn key(text: &str) -> Key {
    let (kind, name) = text.split_once('/').unwrap();
    let (resource, group) = kind.split_once('.').unwrap_or((kind, ""));
    let namespace = if ["namespaces", "customresourcedefinitions"].contains(&resource) { "" } else { "shop" };
    Key { group: group.to_owned(), ..Key::core(resource, namespace, name) }
}

fn owned_by(owner: &str) -> Value {
    json!({"metadata": {"ownerReferences": [{"uid": owner, "controller": true}]}})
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
        world
    }

    fn write(&mut self, user: &str, name: &str, change: impl FnOnce(&mut Value)) -> &mut Self {
        let (key, revision) = (key(name), self.past.log.len() as u64 + 1);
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
        if user == "jane" {
            self.past.chosen.insert((revision, key.clone()));
        }
        self.past.log.push(Change { revision, user: user.to_owned(), key, uid, previous, object, ..Change::default() });
        self
    }

    fn set(&mut self, user: &str, name: &str, spec: Value) -> &mut Self {
        self.write(user, name, |object| object["spec"] = spec)
    }

    fn terminate(&mut self, user: &str, name: &str) -> &mut Self {
        self.write(user, name, |object| object["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into())
    }

    fn remove(&mut self, user: &str, names: &[&str]) -> &mut Self {
        for name in names {
            self.write(user, name, |object| *object = Value::Null);
        }
        self
    }

    #[track_caller]
    fn expect(&self, expected: &[&str]) -> Plan {
        let plan = plan(&self.past);
        let steps = plan.steps.iter().map(|step| {
            let action = format!("{:?}", step.action);
            format!("{} {}", action.split('(').next().unwrap(), step.key)
        });
        let notes = plan.notes.iter().map(|(key, why)| format!("{key}: {why}"));
        let pending = plan.pending.iter().map(|key| format!("Wait {key}"));
        assert_eq!(steps.chain(notes).chain(pending).collect::<Vec<_>>(), expected);
        plan
    }
}

fn body(plan: &Plan, step: usize) -> &Value {
    let Action::Restore(body) = &plan.steps[step].action else { panic!("{:?}", plan.steps[step]) };
    body
}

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
    world.terminate("jane", SHOP).expect(&["Restore namespaces/shop", "Wait namespaces/shop"]);
    world.set(SYSTEM, WEB, json!("changed on the way")).set(SYSTEM, "pods/late", json!({}));
    world.remove(SYSTEM, &[WEB, MAP, POD, SET, "pods/late", SHOP]);
    let plan = world.expect(&[
        "Restore namespaces/shop",
        "Restore configmaps/settings",
        "Restore replicasets.apps/web-1",
        "Restore deployments.apps/web",
    ]);
    assert_eq!(*body(&plan, 2), json!({"metadata": {}}));
    assert_eq!(meta(&plan.steps[2].object).owner_references()[0].uid(), WEB);
    assert_eq!(body(&plan, 3)["spec"], json!({"a": 1, "b": 1}));
}

#[test]
fn a_repeated_undo_does_the_rest() {
    let mut world = workload();
    world.terminate("jane", SHOP).remove(SYSTEM, &[WEB, MAP, POD, SET, SHOP]);
    world.write("bob", SHOP, |_| ()).expect(&[
        "configmaps/settings: another namespace has the name of its own now",
        "deployments.apps/web: another namespace has the name of its own now",
        "replicasets.apps/web-1: another namespace has the name of its own now",
    ]);
    world.past.log.last_mut().unwrap().client = "trireme-undo/1".to_owned();
    world.write("bob", SET, |_| ()).set("bob", MAP, json!(2));
    // What came and went in the new namespace did not go with the old one.
    world.set("bob", "secrets/new", json!(1)).remove("bob", &["secrets/new"]);
    let plan = world.expect(&[
        "Link replicasets.apps/web-1",
        "Restore deployments.apps/web",
        "configmaps/settings: another object has its name now",
    ]);
    assert_eq!(plan.successors[SET], "new-8");
}

#[test]
fn an_owner_brings_back_only_what_went_with_it() {
    let mut world = workload();
    world.remove("jane", &[WEB]).remove("bob", &[MAP]).remove(SYSTEM, &[SET]).terminate(SYSTEM, POD);
    world.expect(&["Restore replicasets.apps/web-1", "Restore deployments.apps/web"]);
    world.terminate("bob", SHOP).expect(&[
        "deployments.apps/web: its namespace is deleted: undo that",
        "replicasets.apps/web-1: its namespace is deleted: undo that",
    ]);

    workload().remove("jane", &[POD]).expect(&["pods/web-1-a: a controller makes it again"]);
    workload()
        .remove("jane", &[SET])
        .remove("bob", &[WEB])
        .expect(&["replicasets.apps/web-1: its owner stays deleted"]);
}

#[test]
fn orphans_get_their_owner_back() {
    let mut world = workload();
    world.terminate("jane", WEB).write(SYSTEM, SET, |set| set["metadata"]["ownerReferences"] = Value::Null);
    world.remove(SYSTEM, &[WEB]).expect(&["Restore deployments.apps/web", "Link replicasets.apps/web-1"]);
}

#[test]
fn custom_objects_go_with_their_definition_and_may_own_each_other() {
    const DEFINITION: &str = "customresourcedefinitions.apiextensions.k8s.io/dbs.example.com";
    let (a, b) = ("dbs.example.com/a", "dbs.example.com/b");
    let mut world =
        World::with(&[(DEFINITION, json!({})), (a, owned_by(b)), (b, owned_by(a)), ("secrets/s", owned_by(a))]);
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
    let plan = world.expect(&[
        "Delete configmaps/settings",
        "Delete secrets/mine",
        "Revert deployments.apps/web",
        "Restore configmaps/settings",
        "secrets/shared: bob has changed it since",
        "deployments.apps/web: changed since: spec.a",
    ]);
    assert_eq!(body(&plan, 3)["spec"], 1);

    let mut world = World::default();
    world.write("jane", SHOP, |_| ()).set(SYSTEM, MAP, json!(1)).expect(&["Delete namespaces/shop"]);
    world.set("bob", WEB, json!(1)).expect(&["namespaces/shop: bob has created deployments.apps/web since"]);
    workload()
        .set("jane", MAP, json!(2))
        .remove("bob", &[MAP])
        .expect(&["configmaps/settings: it has been deleted since"]);
}

#[test]
fn a_claim_gets_its_volume_unless_the_data_are_destroyed() {
    const CLAIM: &str = "persistentvolumeclaims/data";
    const RESTORE: &str = "Restore persistentvolumeclaims/data";
    let volume = |provisioner: &str, policy: &str| json!({"metadata": {"annotations": {"pv.kubernetes.io/provisioned-by": provisioner}}, "spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": "shop", "name": "data"}}});
    let destroyed =
        "persistentvolumes/v: its provisioner deletes the data; persistentvolumeclaims/data gets an empty volume";
    let hidden = "persistentvolumes/v: you may not see its past; persistentvolumeclaims/data stays Pending until an administrator repeats this undo";
    for (volume, expected, name) in [
        (Some(volume("trireme.io/local-path", "Delete")), ["Reserve persistentvolumes/v", RESTORE], json!("v")),
        (Some(volume("csi.example.com", "Retain")), ["Reserve persistentvolumes/v", RESTORE], json!("v")),
        (Some(volume("csi.example.com", "Delete")), [RESTORE, destroyed], Value::Null),
        (None, [RESTORE, hidden], json!("v")),
    ] {
        let claim = json!({"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}, "spec": {"volumeName": "v"}});
        let mut world = World::with(&[(CLAIM, claim)]);
        world.past.volumes.extend(volume.map(|volume| ("v".to_owned(), volume)));
        let plan = world.terminate("jane", CLAIM).remove(SYSTEM, &[CLAIM]).expect(&expected);
        let claim = body(&plan, plan.steps.len() - 1);
        assert_eq!((&claim["spec"]["volumeName"], &claim["metadata"]["annotations"]), (&name, &json!({})));
    }
}

#[test]
fn a_claim_does_not_bring_back_the_volume_of_another() {
    const CLAIM: &str = "persistentvolumeclaims/data";
    let mut world = World::with(&[(CLAIM, json!({"spec": {"volumeName": "v"}}))]);
    world.past.volumes.insert("v".to_owned(), json!({"spec": {"claimRef": {"namespace": "bank", "name": "data"}}}));
    world.remove("jane", &[CLAIM]).expect(&["Restore persistentvolumeclaims/data"]);
}

#[test]
fn finished_work_does_not_run_again() {
    let labels = json!({"labels": {"controller-uid": "old", "app": "a"}});
    let running = json!({"metadata": labels, "spec": {"selector": {}, "template": {"metadata": labels}}});
    let done = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let mut world = World::with(&[("jobs.batch/done", done), ("jobs.batch/running", running)]);
    world.remove("jane", &["jobs.batch/done", "jobs.batch/running"]);
    let plan = world.expect(&["Restore jobs.batch/running", "jobs.batch/done: it had finished, and would run again"]);
    let labels = json!({"labels": {"app": "a"}});
    assert_eq!(*body(&plan, 0), json!({"metadata": labels, "spec": {"template": {"metadata": labels}}}));
}

#[test]
fn a_secret_whose_key_is_gone_is_left_alone() {
    for operation in ["update", "delete"] {
        let item =
            json!({"revision": "1", "resource": "secrets", "name": "s", "operation": operation, "unreadable": true});
        let change = Change::read(&item);
        let past = Past { chosen: [(1, change.key.clone())].into(), log: vec![change], ..Past::default() };
        let plan = plan(&past);
        assert_eq!((plan.steps.len(), &*plan.notes[0].1), (0, "its past is purged, or its encryption key is gone"));
    }
}

#[test]
fn a_name_alone_never_stands_for_a_creation() {
    let chosen =
        |world: &World| last_change(&world.past.log).map(|change| change.revision).map_err(|error| error.to_string());
    let mut world = workload();
    assert_eq!(chosen(world.set("bob", WEB, json!(2)).set(SYSTEM, WEB, json!(3))), Ok(1));
    assert_eq!(chosen(world.terminate(SYSTEM, WEB).remove("bob", &[WEB])), Ok(3));
    let refusal = chosen(world.set("bob", WEB, json!(2))).unwrap_err();
    assert!(refusal.contains("--revision 5 undoes by deleting it; --revision 3 undoes"), "{refusal}");
    assert!(chosen(workload().remove(SYSTEM, &[SET])).unwrap_err().contains("undo the change of its owner"));
}
