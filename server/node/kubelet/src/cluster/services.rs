//! The cluster's services, for the environment variables of containers.

use std::collections::BTreeMap;

use api_json::{Value, json};
use api_kinds::path::text;
use api_kube::{Change, Client, Reflector};
use server_pod_planner::spec::limits::is_static;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Services by namespace and name; `None` before the first list.
type Known = Option<BTreeMap<(String, String), Value>>;

pub struct Services(watch::Receiver<Known>);

impl Services {
    pub fn new(client: &Client, tasks: &mut JoinSet<()>) -> Self {
        let (sender, receiver) = watch::channel(Known::None);
        let mut reflector = Reflector::new(client, "/api/v1/services");
        tasks.spawn(async move {
            loop {
                let change = reflector.next().await;
                sender.send_modify(|known| match change {
                    Change::Replaced(all) => *known = Some(all.iter().map(entry).collect()),
                    Change::Applied(service) => known.get_or_insert_default().extend([entry(&service)]),
                    Change::Deleted(service) => drop(known.get_or_insert_default().remove(&entry(&service).0)),
                });
            }
        });
        Self(receiver)
    }

    /// The services that a pod gets variables for. Only a static pod does not wait for the first list.
    pub async fn linked_to(&self, pod: &Value) -> Vec<Value> {
        let mut receiver = self.0.clone();
        let Ok(known) = receiver.wait_for(|known| known.is_some() || is_static(pod)).await else { return Vec::new() };
        let Some(known) = known.as_ref() else { return Vec::new() };
        let (namespace, links) =
            (text(&pod["metadata"], "namespace"), pod["spec"]["enableServiceLinks"].as_bool().unwrap_or(true));
        let own =
            known.range((namespace.to_owned(), String::new())..).take_while(|(key, _)| links && key.0 == namespace);
        let api = known.get(&("default".to_owned(), "kubernetes".to_owned()));
        api.into_iter().chain(own.map(|(_, service)| service)).cloned().collect()
    }
}

fn entry(service: &Value) -> ((String, String), Value) {
    let ([namespace, name], spec) =
        (["namespace", "name"].map(|field| text(&service["metadata"], field)), &service["spec"]);
    let needed = json!({"metadata": {"name": name}, "spec": {"clusterIP": spec["clusterIP"], "ports": spec["ports"]}});
    ((namespace.to_owned(), name.to_owned()), needed)
}
