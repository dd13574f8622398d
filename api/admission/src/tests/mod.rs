//! Tables of requests, and what the chain makes of them.

mod nodes;
mod optional;
mod plugins;
mod pod_security;
mod quota;

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::registry::KINDS;

use crate::settings::PluginSettings;
use crate::{Chain, ChainError, Cluster, Operation, Outcome, Refusal, Review};

/// A cluster with the namespace `ns`. Objects are named `plural/name`, requests
/// `plural/name[/subresource]`.
#[derive(Default)]
struct Scene {
    objects: Vec<(String, Value)>,
    chain: Chain,
    settings: PluginSettings,
    node: Option<&'static str>,
}

impl Cluster for Scene {
    fn get(&self, kind: &Kind, _: &str, name: &str) -> Option<Value> {
        self.list(kind, "", usize::MAX).filter(|object| object["metadata"]["name"] == name).last()
    }

    fn list(&self, kind: &Kind, _: &str, max: usize) -> Box<dyn ExactSizeIterator<Item = Value>> {
        let objects: Vec<_> = self
            .objects
            .iter()
            .filter(|(plural, _)| plural == kind.plural)
            .take(max)
            .map(|(_, object)| object.clone())
            .collect();
        Box::new(objects.into_iter())
    }
}

impl Scene {
    fn new() -> Self {
        Self::default().with("namespaces/ns", json!({})).with("serviceaccounts/default", json!({}))
    }

    fn with(mut self, path: &str, mut object: Value) -> Self {
        let (plural, name) = path.split_once('/').unwrap();
        object["metadata"]["name"] = name.into();
        self.objects.push((plural.to_owned(), object));
        self
    }

    /// Creates the object, or updates one that exists. Checks that a second pass changes nothing.
    fn send(&self, path: &str, mut object: Value) -> Result<(Value, Outcome), Refusal> {
        let mut parts = path.split('/');
        let [plural, name, subresource] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let kind = kind(plural);
        let old = self
            .get(kind, "", name)
            .filter(|_| !matches!(subresource, "token" | "eviction" | "binding"));
        let operation = if old.is_some() { Operation::Update } else { Operation::Create };
        let (old, node, outcome) = (&old.unwrap_or_default(), self.node, Outcome::default());
        let mut review = Review {
            kind,
            operation,
            subresource,
            namespace: "ns",
            name,
            old,
            user: "jane",
            node,
            cluster: self,
            settings: &self.settings,
            outcome,
        };
        object["metadata"]["name"] = name.into();
        self.chain.mutate(&mut review, &mut object)?;
        let once = object.clone();
        self.chain.mutate(&mut review, &mut object)?;
        assert_eq!(object, once);
        self.chain.validate(&mut review, &object)?;
        Ok((object, review.outcome))
    }

    #[track_caller]
    fn admitted(&self, path: &str, object: Value) -> Value {
        self.send(path, object).unwrap().0
    }

    /// Checks the refusal for a user without further permissions; an empty text expects admission.
    #[track_caller]
    fn expect(&self, path: &str, object: Value, expected: &str) {
        let message = match self.send(path, object) {
            Ok((_, mut outcome)) => {
                outcome.permissions.pop().map(|permission| permission.refusal).unwrap_or_default()
            }
            Err(
                Refusal::Forbidden(message)
                | Refusal::ForbiddenWithCause(_, message)
                | Refusal::Failed(message),
            ) => message,
            Err(other) => format!("{other:?}"),
        };
        assert!(
            message.contains(expected) && message.is_empty() == expected.is_empty(),
            "{path}: {message:?}, not {expected:?}"
        );
    }
}

fn kind(plural: &str) -> &'static Kind {
    KINDS.iter().find(|kind| kind.plural == plural).unwrap()
}

/// A pod with the one container `c`.
fn pod(mut spec: Value, mut container: Value) -> Value {
    container["name"] = "c".into();
    spec["containers"] = json!([container]);
    json!({"spec": spec})
}

#[test]
fn flags_switch_plugins_on_and_off() {
    let chain = |on: &str, off: &str| Chain::new(&[on.to_owned()], &[off.to_owned()]);
    let scene =
        Scene { chain: chain("AlwaysPullImages", "ServiceAccount").unwrap(), ..Scene::new() };
    let admitted = scene.admitted("pods/p", pod(json!({}), json!({"image": "i"})));
    assert_eq!(
        admitted["spec"]["containers"],
        json!([{"name": "c", "image": "i", "imagePullPolicy": "Always"}])
    );
    assert_eq!(
        chain("Priority", "Priority").unwrap_err(),
        ChainError::Contradiction("Priority".to_owned())
    );
    assert_eq!(
        chain("Priority", "DeviceAdminAccess").unwrap_err(),
        ChainError::Unknown("DeviceAdminAccess".to_owned())
    );
}

#[test]
fn always_pull_images_refuses_a_volume_that_a_webhook_changed() {
    let scene =
        Scene { chain: Chain::new(&["AlwaysPullImages".to_owned()], &[]).unwrap(), ..Scene::new() };
    let volumes = json!({"volumes": [{"name": "v", "image": {"reference": "private", "pullPolicy": "Never"}}]});
    let mut admitted = scene.admitted("pods/p", pod(volumes, json!({"image": "i"})));
    assert_eq!(admitted["spec"]["volumes"][0]["image"]["pullPolicy"], "Always");
    admitted["spec"]["volumes"][0]["image"]["pullPolicy"] = "Never".into();
    let mut review = Review {
        kind: kind("pods"),
        operation: Operation::Create,
        subresource: "",
        namespace: "ns",
        name: "p",
        old: &Value::Null,
        user: "jane",
        node: None,
        cluster: &scene,
        settings: &scene.settings,
        outcome: Outcome::default(),
    };
    let refusal = format!("{:?}", scene.chain.validate(&mut review, &admitted).unwrap_err());
    assert!(refusal.contains("spec.volumes[0].image.pullPolicy: Unsupported value"), "{refusal}");
}
