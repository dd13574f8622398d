//! Pod, and what everything with a pod template shares with it.

pub(crate) mod annotations;
pub mod binding;
mod containers;
mod defaults;
mod dns;
mod env;
pub mod ephemeral;
mod field_formats;
pub(crate) mod gated;
mod image;
mod overlaps;
mod printing;
mod probes;
mod qos;
pub mod requests;
pub mod resize;
mod resources;
mod scheduling;
mod security;
mod spec;
mod status;
pub mod tolerations;
mod update;
mod volumes;
mod warnings;

use api_json::Value;
use api_types::core::{Pod, PodCondition, PodPhase, PodSpec, PodStatus};
use api_types::{AnyCondition, ConditionStatus, View, fill, typed};

pub(crate) use defaults::pod_spec as default_spec;
pub(crate) use field_formats::{
    port_number as check_port_number, port_number_or_name as check_port,
};
pub use qos::class as qos_class;
pub use resources::is_extended as is_extended_resource;
pub(crate) use resources::{container_resource, may_overcommit};
pub(crate) use resources::{
    is_standard as is_standard_resource, quantity as check_quantity, resource_name,
    validate as check_resources,
};
pub(crate) use scheduling::{TAINT_EFFECTS, validate_tolerations};
pub(crate) use spec::validate as validate_spec;
pub(crate) use warnings::template as warn_of_template;

use crate::kind::{
    Subresource, bump_generation, column, keep_status, set_generation, status, wide,
};
use crate::validation::findings_at;
use crate::{Kind, Strategy};

pub static POD: Kind = Kind {
    kind: "Pod",
    plural: "pods",
    singular: "pod",
    short_names: &["po"],
    categories: &["all"],
    schema: "io.k8s.api.core.v1.Pod",
    subresources: &[
        Subresource {
            name: "attach",
            kind: "PodAttachOptions",
            group_version: None,
            verbs: &["create", "get"],
        },
        Subresource { name: "binding", kind: "Binding", group_version: None, verbs: &["create"] },
        Subresource {
            name: "ephemeralcontainers",
            kind: "Pod",
            group_version: None,
            verbs: &["get", "patch", "update"],
        },
        Subresource {
            name: "eviction",
            kind: "Eviction",
            group_version: Some(("policy", "v1")),
            verbs: &["create"],
        },
        Subresource {
            name: "exec",
            kind: "PodExecOptions",
            group_version: None,
            verbs: &["create", "get"],
        },
        Subresource { name: "log", kind: "Pod", group_version: None, verbs: &["get"] },
        Subresource {
            name: "portforward",
            kind: "PodPortForwardOptions",
            group_version: None,
            verbs: &["create", "get"],
        },
        Subresource {
            name: "proxy",
            kind: "PodProxyOptions",
            group_version: None,
            verbs: &["create", "delete", "get", "patch", "update"],
        },
        Subresource { name: "resize", ..status("Pod") },
        status("Pod"),
    ],
    strategy: Strategy {
        default: defaults::pod,
        default_gated: defaults::http_protocols,
        drop_disabled: gated::drop_from_pod,
        validate_gated: |new, old, gates| {
            let old = old.map_or(Pod::absent(), Pod::of).spec();
            findings_at(new, Pod::SPEC, |spec, findings| {
                gated::validate(spec, old, &gated::gates_for(new, gates), findings)
            })
        },
        prepare_create,
        prepare_update: |new, old| {
            keep_status(new, old);
            // An older client does not know `spec.resources`, and would drop it.
            if let Some(spec) =
                Pod::of_mut(new).get_mut(Pod::SPEC).filter(|spec| !spec.has(PodSpec::RESOURCES))
            {
                spec.copy_from(Pod::of(old).spec(), PodSpec::RESOURCES);
            }
            bump_generation(new, old);
        },
        prepare_status: status::prepare,
        validate: spec::validate_pod,
        validate_create: spec::validate_create,
        validate_update: update::validate,
        validate_status: status::validate,
        warnings: warnings::pod,
        status_warnings: warnings::status,
        unprepared_warnings: warnings::unprepared,
        grace_period_s: |pod| Some(grace_period_s(Pod::of(pod))),
        ..Strategy::PLAIN
    },
    columns: &[
        column("Ready"),
        column("Status"),
        column("Restarts"),
        column("Age"),
        wide("IP"),
        wide("Node"),
        wide("Nominated Node"),
        wide("Readiness Gates"),
    ],
    cells: printing::cells,
    cell_fields: printing::FIELDS,
    selectable: &[
        ("spec.nodeName", |pod| Pod::of(pod).spec().node_name().to_owned()),
        ("spec.restartPolicy", |pod| {
            Pod::of(pod).spec().text(PodSpec::RESTART_POLICY).unwrap_or_default().to_owned()
        }),
        ("spec.schedulerName", |pod| Pod::of(pod).spec().scheduler_name().to_owned()),
        ("spec.serviceAccountName", |pod| Pod::of(pod).spec().service_account_name().to_owned()),
        ("spec.hostNetwork", |pod| (Pod::of(pod).spec().host_network() == Some(true)).to_string()),
        ("status.phase", |pod| {
            Pod::of(pod).status().text(PodStatus::PHASE).unwrap_or_default().to_owned()
        }),
        ("status.podIP", |pod| Pod::of(pod).status().pod_ip().to_owned()),
        ("status.nominatedNodeName", |pod| Pod::of(pod).status().nominated_node_name().to_owned()),
    ],
    returns_deleted: true,
    ..Kind::BASE
};

/// A new pod is Pending. Its QoS class is decided here, once.
fn prepare_create(pod: &mut Value) {
    set_generation(pod, 1);
    let pod = Pod::of_mut(pod);
    scheduling::merge_label_keys(pod);
    annotations::migrate_app_armor(pod);
    if let Some(spec) = pod.get_mut(Pod::SPEC) {
        resources::default_pod(spec);
    }

    let mut status =
        typed!(PodStatus { phase: PodPhase::Pending, qos_class: qos::class_of(pod.spec()) });
    if !pod.spec().scheduling_gates().is_empty() {
        let mut gated = typed!(PodCondition {
            type: "PodScheduled",
            status: ConditionStatus::False,
            last_probe_time: null,
        });
        if let Some(created_us) = pod.metadata().creation_timestamp().us() {
            gated.stamp_transition(None, created_us);
        }
        fill!(gated, reason: "SchedulingGated", message: "Scheduling is blocked due to non-empty scheduling gates");
        status.conditions_mut().push(gated);
    }
    pod.set_status(status);
}

/// The default grace period of a deletion. A pod that has no node or has finished needs none.
fn grace_period_s(pod: &Pod) -> i64 {
    if pod.spec().node_name().is_empty() || pod.status().is_finished() {
        return 0;
    }
    match pod.spec().termination_grace_period_seconds().unwrap_or(0) {
        ..0 => 1,
        seconds => seconds,
    }
}
