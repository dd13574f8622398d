//! A fast reader of stored pods. One pass finds the fields that matter as raw JSON, and their hash
//! identifies the class. Only the first pod of a class is decoded. A field that a plugin reads must
//! be listed here.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use api_json::RawJson;
use api_types::core::{self, PodPhase};
use api_types::{View, typed};
use memchr::memmem::Finder;
use panic_boundary::{Part, contain};
use raft_state::Entry;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{ClassId, Pod, PodClass};

/// The type of the condition which says that a deferred resize fits, and needs no preemption.
pub const RESIZE_EVALUATED: &str = "SchedulerEvaluationCompleted";
/// The reason of that condition.
pub const RESIZE_EVALUATED_REASON: &str = "DeferredPodResize";

type Raw<'a> = Option<RawJson<'a>>;

/// Declares a part of a pod: the `raw` and `nested` fields make the class, the `own` strings do
/// not.
macro_rules! part {
    ($name:ident { raw: [$($(#[$rename:meta])? $raw:ident),*] $(, own: [$($own:ident),*])? $(, nested: {$($field:ident: $type:ty),*})? }) => {
        #[derive(Default, Deserialize, Serialize)]
        #[serde(default, rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
        struct $name<'a> {
            $($(#[$rename])? #[serde(skip_serializing_if = "Option::is_none")] $raw: Raw<'a>,)*
            $($(#[serde(skip_serializing)] $own: Raw<'a>,)*)?
            $($($field: $type,)*)?
        }
    };
}

part!(PodJson { raw: [], nested: {metadata: Metadata<'a>, spec: Spec<'a>, status: Status<'a>} });
part!(Metadata {
    raw: [namespace, labels, owner_references],
    own: [name, uid, generation, deletion_timestamp]
});
part!(Spec {
    raw: [
        scheduler_name, scheduling_gates, scheduling_group, priority, preemption_policy, overhead, resources, node_selector,
        tolerations, affinity, topology_spread_constraints, resource_claims, host_network, host_users
    ],
    own: [node_name],
    nested: {containers: Vec<Container<'a>>, init_containers: Vec<Container<'a>>, volumes: Vec<Volume<'a>>}
});
part!(Container {
    raw: [
        name,
        image,
        resources,
        ports,
        restart_policy,
        restart_policy_rules,
        liveness_probe,
        readiness_probe,
        startup_probe,
        lifecycle
    ]
});
part!(Volume {
    raw: [
        name,
        persistent_volume_claim,
        ephemeral,
        gce_persistent_disk,
        aws_elastic_block_store,
        iscsi,
        rbd,
        empty_dir,
        secret,
        config_map,
        #[serde(rename = "downwardAPI")]
        downward_api,
        projected
    ]
});
part!(Status {
    raw: [resource_claim_statuses, resources, allocated_resources],
    own: [phase, nominated_node_name],
    nested: {
        conditions: Vec<Condition<'a>>,
        container_statuses: Vec<ContainerStatus<'a>>,
        init_container_statuses: Vec<ContainerStatus<'a>>
    }
});
part!(Condition { raw: [r#type, reason], own: [status, observed_generation] });
part!(ContainerStatus { raw: [name, resources, allocated_resources] });

/// A string that needs no escapes, such as a name or a phase; empty when it is absent.
fn word(raw: Raw<'_>) -> &str {
    raw.map_or("", |raw| raw.get().trim_matches('"'))
}

/// Whether raw JSON has a text anywhere.
fn mentions(raw: Raw<'_>, text: &str) -> bool {
    raw.is_some_and(|raw| raw.get().contains(text))
}

impl Volume<'_> {
    /// Whether it is a claim or a disk, or may set a mode or an owner. The class looks closer.
    fn is_relevant(&self) -> bool {
        let disk =
            self.gce_persistent_disk.or(self.aws_elastic_block_store).or(self.iscsi).or(self.rbd);
        let files = self.secret.or(self.config_map).or(self.downward_api).or(self.projected);
        self.persistent_volume_claim.or(self.ephemeral).or(disk).is_some()
            || mentions(self.empty_dir, "\"mode\"")
            || mentions(files, "\"user\"")
            || mentions(files, "\"defaultUser\"")
    }
}

impl PodJson<'_> {
    /// Whether the pod says that the resize of its generation has been found to fit.
    fn is_resize_evaluated(&self) -> bool {
        self.status.conditions.iter().any(|condition| {
            word(condition.r#type) == RESIZE_EVALUATED
                && word(condition.status) == "True"
                && word(condition.reason) == RESIZE_EVALUATED_REASON
                && word(condition.observed_generation) == word(self.metadata.generation)
        })
    }

    /// Drops the items that differ among the pods of a template and do not matter, such as the
    /// token's volume with its random name.
    fn drop_irrelevant(&mut self) {
        self.spec.volumes.retain(Volume::is_relevant);
        self.status
            .conditions
            .retain(|condition| matches!(word(condition.reason), "Infeasible" | "Deferred"));
        let status_lists =
            [&mut self.status.container_statuses, &mut self.status.init_container_statuses];
        for statuses in status_lists {
            statuses.retain(|status| status.resources.or(status.allocated_resources).is_some());
        }
    }
}

/// Reads pods, and interns their classes.
pub struct PodReader {
    seed: u64,
    /// A pod with none of these in its bytes waits for another scheduler.
    marks: Vec<Finder<'static>>,
    classes: HashMap<ClassId, Weak<PodClass>>,
    /// The number of classes at which those without pods are dropped.
    sweep_at: usize,
    buffer: Vec<u8>,
}

impl PodReader {
    pub fn new<'a>(scheduler_names: impl Iterator<Item = &'a str>, seed: u64) -> Self {
        let marks = scheduler_names
            .chain(["nodeName"])
            .map(|word| Finder::new(&format!("\"{word}\"")).into_owned());
        Self {
            seed,
            marks: marks.collect(),
            classes: HashMap::new(),
            sweep_at: 0,
            buffer: Vec::new(),
        }
    }

    /// `None` for a pod that is plainly of no concern: it has finished, or waits for another
    /// scheduler.
    pub fn read(&mut self, entry: &Entry) -> Option<Pod> {
        let value = entry.value_without_managed_fields();
        if !self.marks.iter().any(|mark| mark.find(&value).is_some()) {
            return None;
        }
        let mut json: PodJson<'_> = api_json::from_slice(&value).ok()?;
        if PodPhase::parse(word(json.status.phase)).is_some_and(PodPhase::is_terminal) {
            return None;
        }

        let is_evaluated = json.is_resize_evaluated();
        json.drop_irrelevant();
        let class = self.class_of(&json)?;
        let node_name = word(json.spec.node_name);
        let is_resizing = class.granted_request.is_some() && !node_name.is_empty() && !is_evaluated;
        let nominated = word(json.status.nominated_node_name);
        Some(Pod {
            key: entry.key.clone(),
            name: word(json.metadata.name).into(),
            uid: word(json.metadata.uid).into(),
            class,
            node_name: node_name.into(),
            nominated_node_name: (!nominated.is_empty()).then(|| nominated.into()),
            is_deleting: json.metadata.deletion_timestamp.is_some(),
            deferred_resize: is_resizing
                .then(|| word(json.metadata.generation).parse().unwrap_or(0)),
            created: entry.create_revision,
        })
    }

    fn class_of(&mut self, json: &PodJson<'_>) -> Option<Arc<PodClass>> {
        self.buffer.clear();
        api_json::to_writer(&mut self.buffer, json).ok()?;
        let id = xxh3_128_with_seed(&self.buffer, self.seed);
        if let Some(known) = self.classes.get(&id).and_then(Weak::upgrade) {
            return Some(known);
        }

        if self.classes.len() >= self.sweep_at {
            self.classes.retain(|_, class| class.strong_count() > 0);
            self.sweep_at = 2 * self.classes.len();
        }

        let fields = core::Pod::from_json(api_json::from_slice(&self.buffer).ok()?);
        let class = contain(Part::View, || PodClass::of(id, &fields)).unwrap_or_else(|panic| {
            let namespace = word(json.metadata.namespace);
            let scheduler_name = word(json.spec.scheduler_name);
            let bare = typed!(core::Pod { metadata: { namespace }, spec: { scheduler_name } });
            PodClass { decoding_panic: Some(panic), ..PodClass::of(id, &bare) }
        });
        let class = Arc::new(class);
        self.classes.insert(id, Arc::downgrade(&class));
        Some(class)
    }
}

#[cfg(test)]
mod tests {
    use api_json::Value;
    use api_types::core::PreemptionPolicy;
    use api_types::fill;

    use super::*;

    #[test]
    fn every_field_is_read_under_its_name_in_the_api() {
        let container = typed!(core::Container {
            name: "c",
            image: "i",
            resources: {},
            ports: [],
            restart_policy: "Always",
            restart_policy_rules: [],
            liveness_probe: {},
            readiness_probe: {},
            startup_probe: {},
            lifecycle: {},
        });
        let status =
            typed!(core::ContainerStatus { name: "c", resources: {}, allocated_resources: {} });
        let shared = typed!(core::Pod {
            metadata: { namespace: "ns", labels: {}, owner_references: [] },
            spec: {
                scheduler_name: "s", scheduling_gates: [], scheduling_group: {}, priority: 1,
                preemption_policy: PreemptionPolicy::Never, overhead: {}, resources: {}, node_selector: {}, tolerations: [],
                affinity: {}, topology_spread_constraints: [], resource_claims: [], host_network: true, host_users: true,
                containers: [container], init_containers: [container],
                volumes: [{
                    name: "v", persistent_volume_claim: {}, ephemeral: {}, gce_persistent_disk: {},
                    aws_elastic_block_store: {}, iscsi: {}, rbd: {}, empty_dir: {}, secret: {},
                    config_map: {}, downward_api: {}, projected: {},
                }],
            },
            status: {
                resource_claim_statuses: [], resources: {}, allocated_resources: {},
                conditions: [{ type: "PodResizePending", reason: "Infeasible" }],
                container_statuses: [status], init_container_statuses: [status],
            },
        });
        let mut pod = shared.clone();
        fill!(pod,
            metadata: { name: "p", uid: "u", deletion_timestamp: "t" },
            spec: { node_name: "n1" },
            status: { phase: PodPhase::Running, nominated_node_name: "n2" },
        );
        let bytes = pod.json().to_string();
        let mut read: PodJson<'_> = api_json::from_slice(bytes.as_bytes()).unwrap();
        read.drop_irrelevant();
        let mut of_class = Vec::new();
        api_json::to_writer(&mut of_class, &read).unwrap();
        assert_eq!(&api_json::from_slice::<Value>(&of_class).unwrap(), shared.json());
        let PodJson { metadata, spec, status } = read;
        let own = [
            metadata.name,
            metadata.uid,
            metadata.deletion_timestamp,
            spec.node_name,
            status.phase,
            status.nominated_node_name,
        ];
        assert_eq!(own.map(word), ["p", "u", "t", "n1", "Running", "n2"]);
    }
}
