//! The annotations by which the binder, the scheduler and provisioners hand volumes and claims to
//! each other.

/// On a claim: it has been bound, and will not be bound to another volume.
pub(super) const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// On a claim or volume: its reference to the other was not set by a user.
pub(super) const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// On a volume: the provisioner that created it, and will delete it.
pub(super) const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// On a claim: the provisioner that is asked for a volume.
pub(super) const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// As [`PROVISIONER`], for provisioners from before Kubernetes 1.23.
pub(super) const BETA_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
/// On a claim: the node that the scheduler chose for its first pod.
pub(super) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a volume: its size before an expansion that its file system has not followed yet.
pub(super) const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
