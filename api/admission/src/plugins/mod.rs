//! The plugins, one row in [`ALL`] each.

mod certificates;
mod claim_resize;
mod default_class;
mod deny_external_ips;
mod in_use_protection;
mod lease_silence;
mod limit_ranger;
mod limited_resources;
mod namespace_lifecycle;
mod node_restriction;
mod node_taint;
mod pods;
mod service_traffic;

pub use self::service_traffic::SERVICE_TRAFFIC;
use crate::review::Plugin;

/// The plugins that flags may name, in kube-apiserver's order.
pub(crate) static ALL: &[Plugin] = &[
    Plugin::optional("AlwaysAdmit", &[]),
    namespace_lifecycle::PLUGIN,
    namespace_lifecycle::EXISTS,
    pods::anti_affinity::PLUGIN,
    limit_ranger::PLUGIN,
    pods::service_account::PLUGIN,
    node_restriction::PLUGIN,
    node_taint::PLUGIN,
    pods::always_pull_images::PLUGIN,
    pods::security::PLUGIN,
    pods::node_selector::PLUGIN,
    pods::priority::PLUGIN,
    pods::tolerations::DEFAULT_SECONDS,
    pods::toleration_restriction::PLUGIN,
    pods::tolerations::EXTENDED_RESOURCES,
    default_class::STORAGE,
    in_use_protection::STORAGE,
    in_use_protection::POD_GROUPS,
    claim_resize::PLUGIN,
    pods::runtime_class::PLUGIN,
    certificates::APPROVAL,
    certificates::SIGNING,
    certificates::ATTESTATION,
    certificates::SUBJECT_RESTRICTION,
    default_class::INGRESS,
    deny_external_ips::PLUGIN,
    pods::topology_labels::PLUGIN,
    pods::resize::DECLARED_FEATURES,
    pods::resize::CAPACITY,
    // `api/rest` implements these. Their rows only switch them on and off.
    Plugin::optional("NamespaceAutoProvision", &[]),
    Plugin::optional("ImagePolicyWebhook", &[]),
    Plugin::optional("EventRateLimit", &[]),
    Plugin::optional("OwnerReferencesPermissionEnforcement", &[]),
    Plugin::optional("AlwaysDeny", &[]),
    Plugin::new("MutatingAdmissionPolicy", &[]),
    Plugin::new("MutatingAdmissionWebhook", &[]),
    Plugin::new("ValidatingAdmissionPolicy", &[]),
    Plugin::new("ValidatingAdmissionWebhook", &[]),
    limited_resources::RESOURCE_QUOTA_PLUGIN,
];

/// Rules of a kind that need the user or other objects. No flag turns them off.
pub(crate) static MANDATORY: &[Plugin] =
    &[certificates::POD_SIGNING, lease_silence::PLUGIN, service_traffic::PLUGIN];
