//! Which objects the view caches, and how much of each.

use std::sync::LazyLock;

use api_json::Value;
use api_kinds::Kind;
use api_types::{View, apps, batch, core};
use memchr::memmem;

/// The kinds whose complete objects are cached: those with few objects, or that controllers read
/// often. One row each. `raft_state::store::derived_size` must count them.
static COMPLETE: &[&Kind] = &[
    &api_kinds::api_registration::API_SERVICE,
    &api_kinds::apps::controller_revision::CONTROLLER_REVISION,
    &api_kinds::apps::daemon_set::DAEMON_SET,
    &api_kinds::apps::stateful_set::STATEFUL_SET,
    &api_kinds::autoscaling::HORIZONTAL_POD_AUTOSCALER,
    &api_kinds::batch::cron_job::CRON_JOB,
    &api_kinds::batch::job::JOB,
    &api_kinds::certificates::pod_request::POD_CERTIFICATE_REQUEST,
    &api_kinds::certificates::signing_request::CERTIFICATE_SIGNING_REQUEST,
    &api_kinds::core::lease::LEASE,
    &api_kinds::core::namespace::NAMESPACE,
    &api_kinds::core::node::NODE,
    &api_kinds::core::replication_controller::REPLICATION_CONTROLLER,
    &api_kinds::core::resource_quota::RESOURCE_QUOTA,
    &api_kinds::core::service::SERVICE,
    &api_kinds::networking::service_cidr::SERVICE_CIDR,
    &api_kinds::policy::POD_DISRUPTION_BUDGET,
    &api_kinds::resource::claim::RESOURCE_CLAIM,
    &api_kinds::resource::device_taint_rule::DEVICE_TAINT_RULE,
    &api_kinds::resource::slice::RESOURCE_SLICE,
    &api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM,
    &api_kinds::storage::csi_driver::CSI_DRIVER,
    &api_kinds::storage::storage_class::STORAGE_CLASS,
    &api_kinds::storage::version_migration::STORAGE_VERSION_MIGRATION,
    &api_kinds::storage::volume::PERSISTENT_VOLUME,
    &api_kinds::storage::volume_attachment::VOLUME_ATTACHMENT,
    &api_kinds::storage::volume_attributes_class::VOLUME_ATTRIBUTES_CLASS,
];

/// The kinds that are cached as types of their own.
static TYPED: &[&Kind] = &[
    &api_kinds::pod::POD,
    &api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION,
    &api_kinds::apps::replica_set::REPLICA_SET,
    &api_kinds::apps::deployment::DEPLOYMENT,
];

/// The kinds that are cached as their stored bytes, which the state holds anyway: parsed, they
/// would take more than the pods that they list.
static UNPARSED: &[&Kind] = &[
    &api_kinds::core::endpoints::ENDPOINTS,
    &api_kinds::networking::endpoint_slice::ENDPOINT_SLICE,
];

/// Whether more than the metadata of a kind is cached.
pub(super) fn is_cached(kind: &Kind) -> bool {
    TYPED.iter().chain(COMPLETE).chain(UNPARSED).any(|cached| cached.is(kind))
}

pub(super) fn is_unparsed(kind: &Kind) -> bool {
    UNPARSED.iter().any(|cached| cached.is(kind))
}

/// An object without its template of pods; `None` for a kind without one. A template is most of a
/// workload, and only the workload's own reconciliation reads it.
pub(super) fn without_template(kind: &Kind, object: &Value) -> Option<Value> {
    let mut reduced = object.clone();
    let object = &mut reduced;
    match kind.kind {
        "ControllerRevision" => {
            _ = apps::ControllerRevision::of_mut(object).remove(apps::ControllerRevision::DATA)
        }
        "CronJob" => {
            _ = batch::CronJob::of_mut(object).spec_mut().remove(batch::CronJobSpec::JOB_TEMPLATE)
        }
        "DaemonSet" => {
            _ = apps::DaemonSet::of_mut(object).spec_mut().remove(apps::DaemonSetSpec::TEMPLATE)
        }
        "Job" => _ = batch::Job::of_mut(object).spec_mut().remove(batch::JobSpec::TEMPLATE),
        "ReplicationController" => {
            _ = core::ReplicationController::of_mut(object)
                .spec_mut()
                .remove(core::ReplicationControllerSpec::TEMPLATE);
        }
        "StatefulSet" => {
            _ = apps::StatefulSet::of_mut(object).spec_mut().remove(apps::StatefulSetSpec::TEMPLATE)
        }
        _ => return None,
    }
    Some(reduced)
}

/// Whether an object may have owners, finalizers or a deletion timestamp. The words may also occur
/// elsewhere in it: then its metadata is cached needlessly.
pub(super) fn has_relevant_metadata(bytes: &[u8]) -> bool {
    static WORDS: LazyLock<[memmem::Finder<'static>; 3]> = LazyLock::new(|| {
        ["\"ownerReferences\"", "\"finalizers\"", "\"deletionTimestamp\""].map(memmem::Finder::new)
    });
    WORDS.iter().any(|word| word.find(bytes).is_some())
}

#[cfg(test)]
mod tests {
    use api_json::json;
    use raft_state::store::derived_size::derived_bytes;

    use super::*;

    #[test]
    fn the_budget_counts_what_stays_decoded() {
        let items = vec![json!({"type": "a", "status": "b"}); 1000];
        let shapes = [
            json!({"status": {"conditions": items}}),
            json!({"spec": {"other": items}}),
            json!({"metadata": {"ownerReferences": items}}),
        ];
        for (kind, shape) in
            COMPLETE.iter().flat_map(|kind| shapes.iter().map(move |shape| (kind, shape)))
        {
            let counted =
                derived_bytes(kind.key("n", "a").as_bytes(), shape.to_string().as_bytes());
            let decoded = api_cache::decoded_bytes(shape) as u64;
            // Both are estimates, and that of the cache is high for small maps.
            assert!(counted >= decoded * 4 / 5, "{}: {counted} of {decoded}", kind.kind);
        }
    }
}
