//! The protocol of scheduler extenders (`k8s.io/kube-scheduler/extender/v1`).

use std::collections::{BTreeMap, BTreeSet};

use api_json::{Text, Value, json};
use api_kinds::path::text;
use server_scheduler::{Advice, Consultation, Extender, Pod, Preemption, Question, Resource};

use crate::options::Options;

/// Asks the extenders in order: each judges what the earlier ones have left.
pub(super) async fn consult(
    options: &Options,
    Consultation { pod, extenders, question }: Consultation,
) -> Result<Advice, String> {
    let pod = read_pod(options, &pod);
    let clients: Vec<_> = extenders.into_iter().map(|position| Client::new(options, position)).collect();
    match question {
        Question::Nodes(nodes) => judge_nodes(&clients, &pod, nodes).await,
        Question::Preemptions(candidates) => judge_preemptions(&clients, &pod, candidates).await,
    }
}

async fn judge_nodes(clients: &[Client<'_>], pod: &Value, mut nodes: Vec<Text>) -> Result<Advice, String> {
    let mut rejected = BTreeMap::new();
    for client in clients.iter().filter(|client| !client.config.filter_verb.is_empty()) {
        let Some(answer) = client.ask(&client.config.filter_verb, client.node_args(pod, &nodes)).await? else {
            continue;
        };
        let objects = list(field(field(&answer, "Nodes"), "items")).map(|node| text(&node["metadata"], "name"));
        let passed: BTreeSet<&str> =
            list(field(&answer, "NodeNames")).filter_map(Value::as_str).chain(objects).collect();
        for node in nodes.extract_if(.., |node| !passed.contains(node.as_str())) {
            let reason = |name| field(&answer, name)[node.as_str()].as_str();
            let reason = reason("FailedAndUnresolvableNodes").or_else(|| reason("FailedNodes"));
            rejected.insert(node, reason.unwrap_or("node(s) were filtered out by an extender").to_owned());
        }
        if nodes.is_empty() {
            break;
        }
    }
    let mut scores: BTreeMap<Text, i64> = nodes.iter().map(|node| (node.clone(), 0)).collect();
    for client in clients.iter().filter(|client| !client.config.prioritize_verb.is_empty() && nodes.len() > 1) {
        // A pod can do without scores.
        let answer =
            client.post(&client.config.prioritize_verb, client.node_args(pod, &nodes)).await.unwrap_or_default();
        for entry in list(&answer) {
            if let Some(sum) = field(entry, "Host").as_str().and_then(|node| scores.get_mut(node)) {
                *sum += client.config.weight * field(entry, "Score").as_i64().unwrap_or(0).clamp(0, SCORE_LIMIT);
            }
        }
    }
    Ok(Advice::Nodes { scores, rejected })
}

/// The protocol's scores end at 10, but kube-scheduler takes more and extenders send more. This keeps the sums from overflowing.
const SCORE_LIMIT: i64 = 1000;

async fn judge_preemptions(
    clients: &[Client<'_>],
    pod: &Value,
    mut candidates: Vec<Preemption>,
) -> Result<Advice, String> {
    let uids = |candidate: &Preemption| candidate.victims.iter().map(|victim| victim.uid.clone()).collect();
    let mut approved: BTreeMap<Text, Vec<Text>> = candidates.iter().map(|one| (one.node.clone(), uids(one))).collect();
    for client in clients {
        let Some(answer) = client.ask(&client.config.preempt_verb, client.preemption_args(pod, &candidates)).await?
        else {
            continue;
        };
        for candidate in &mut candidates {
            let pods = list(field(&field(&answer, "NodeNameToMetaVictims")[candidate.node.as_str()], "Pods"));
            let uids: Vec<Text> = pods.filter_map(|victim| field(victim, "UID").as_str()).map(Text::from).collect();
            candidate.victims.retain(|victim| uids.contains(&victim.uid));
            approved.insert(candidate.node.clone(), uids);
        }
        candidates.retain(|candidate| !approved[&candidate.node].is_empty());
    }
    Ok(Advice::Victims(approved))
}

/// Lets an extender bind a pod.
pub(super) async fn bind(options: &Options, position: usize, pod: &Pod, node: &str) -> Result<(), String> {
    let client = Client::new(options, position);
    let args = json!({"PodName": pod.name, "PodNamespace": pod.namespace(), "PodUID": pod.uid, "Node": node});
    client.post(&client.config.bind_verb, args).await.map(drop)
}

struct Client<'a> {
    options: &'a Options,
    position: usize,
    config: &'a Extender,
}

impl<'a> Client<'a> {
    fn new(options: &'a Options, position: usize) -> Self {
        Self { options, position, config: &options.scheduler.config.extenders[position] }
    }

    /// `None` when an ignorable extender fails.
    async fn ask(&self, verb: &str, args: Value) -> Result<Option<Value>, String> {
        match self.post(verb, args).await {
            Err(_) if self.config.ignorable => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn post(&self, verb: &str, args: Value) -> Result<Value, String> {
        let failed = |why: &dyn std::fmt::Display| {
            tracing::warn!(url = self.config.url_prefix, verb, %why, "a scheduler extender failed");
            format!("failed {verb} with extender at URL {}: {why}", self.config.url_prefix)
        };
        let endpoint = self.options.scheduler.endpoint(self.position, verb);
        let body = endpoint.post_json(&self.options.api, args.to_string().into_bytes(), self.config.timeout).await;
        let answer: Value =
            api_json::from_slice(&body.map_err(|error| failed(&error))?).map_err(|error| failed(&error))?;
        match field(&answer, "Error").as_str() {
            None | Some("") => Ok(answer),
            Some(error) => Err(failed(&error)),
        }
    }

    fn node_args(&self, pod: &Value, nodes: &[Text]) -> Value {
        if self.config.node_cache_capable {
            return json!({"Pod": pod, "Nodes": null, "NodeNames": nodes});
        }
        let objects: Value = nodes.iter().filter_map(|name| read(self.options, Resource::Node, name)).collect();
        json!({"Pod": pod, "Nodes": {"metadata": {}, "items": objects}, "NodeNames": null})
    }

    fn preemption_args(&self, pod: &Value, candidates: &[Preemption]) -> Value {
        let has_cache = self.config.node_cache_capable;
        let describe =
            |victim: &Pod| if has_cache { json!({"UID": victim.uid}) } else { read_pod(self.options, victim) };
        let by_node = candidates.iter().map(|candidate| {
            let pods: Value = candidate.victims.iter().map(|victim| describe(victim)).collect();
            (candidate.node.clone(), json!({"Pods": pods, "NumPDBViolations": candidate.violations}))
        });
        let mut args = json!({"Pod": pod});
        args[if has_cache { "NodeNameToMetaVictims" } else { "NodeNameToVictims" }] = by_node.collect();
        args
    }
}

/// The current form of an object.
pub(super) fn read(options: &Options, resource: Resource, key: &str) -> Option<Value> {
    api_json::from_slice(&options.store.snapshot().get(format!("{}{key}", resource.prefix()).as_bytes())?.value).ok()
}

/// Of a pod that is gone by now, its names: extenders do not expect null.
fn read_pod(options: &Options, pod: &Pod) -> Value {
    let stored = read(options, Resource::Pod, &format!("{}/{}", pod.namespace(), pod.name));
    stored.unwrap_or_else(|| json!({"metadata": {"name": pod.name, "namespace": pod.namespace(), "uid": pod.uid}}))
}

/// A field in any case: Go reads JSON so, and extenders rely on it.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut fields = object.as_object().into_iter().flatten();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value).unwrap_or_default()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
