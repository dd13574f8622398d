//! DynamicResources: a node must reach the devices of the pod's allocated claims, and have devices
//! for the others.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_json::Value;
use api_types::View;
use api_types::core::{PodResourceClaim, PodResourceClaimStatus};
use api_types::resource::ResourceClaim;
use serde::Deserialize;

use crate::cache::{Cluster, NodeIndex, NodeInfo, Objects, Resource, key_of};
use crate::devices::allocator::{AllocationError, Solution, allocate};
use crate::devices::requests::UnallocatedClaim;
use crate::devices::{self, extended, inventory, pre_bind};
use crate::framework::{
    ClusterEvent, Cycle, Diagnosis, Plugin, PluginState, PostFilterResult, PreFilterResult,
    Registration, Rejection, Reservation, Scope, arguments, duration, score,
};
use crate::model::{Node, NodeSelector, Pod, PodClass};

pub const PLUGIN: Registration = Registration {
    name: "DynamicResources",
    points: &[
        "preEnqueue",
        "preFilter",
        "filter",
        "postFilter",
        "score",
        "reserve",
        "preBind",
        "podGroupPostFilter",
    ],
    weight: 2,
    build,
};

/// The most consumers that the API takes for one claim.
const CONSUMERS_MAX: usize = 256;
const UNAVAILABLE: &str = "resourceclaim not available on the node";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Args {
    /// Validated, but not used: the search is bounded by steps.
    filter_timeout: Option<String>,
    binding_timeout: Option<String>,
}

fn build(args: &Value) -> Result<Box<dyn Plugin>, String> {
    let args: Args = arguments(args)?;
    duration("filterTimeout", args.filter_timeout.as_deref().unwrap_or("10s"))?;
    Ok(Box::new(DynamicResources {
        timeout: duration("bindingTimeout", args.binding_timeout.as_deref().unwrap_or("10m"))?,
    }))
}

struct DynamicResources {
    timeout: Duration,
}

/// The claims that a pod names or that were made for it, each once; or why one cannot be used.
fn claims_of<'a>(pod: &Pod, objects: &'a Objects) -> Result<Vec<&'a ResourceClaim>, String> {
    let mut claims = BTreeMap::new();
    for entry in &pod.class.device_claims {
        let named = entry.text(PodResourceClaim::RESOURCE_CLAIM_NAME);
        let name = match named {
            Some(name) => name,
            None => {
                let mut statuses = pod.class.generated_claims.iter();
                let status = statuses.find(|status| status.name() == entry.name());
                let status = status.ok_or("ResourceClaim not created yet")?;
                // A status without a name means that the pod needs no claim for this entry.
                let Some(name) = status.text(PodResourceClaimStatus::RESOURCE_CLAIM_NAME) else {
                    continue;
                };
                name
            }
        };

        let claim = objects.get::<ResourceClaim>(&pod.class.key_of(name)).filter(|claim| {
            !claim.metadata().deletion_timestamp().is_present()
                && (named.is_some() || pod.owns(claim.metadata()))
        });
        claims.insert(name, claim.ok_or_else(|| format!("could not find ResourceClaim {name:?}"))?);
    }
    Ok(claims.into_values().collect())
}

/// The claim for extended resources that an earlier attempt has left.
fn extended_claim<'a>(pod: &Pod, objects: &'a Objects) -> Option<&'a ResourceClaim> {
    let key = pod.class.key_of(&extended::claim_name(pod));
    objects.get::<ResourceClaim>(&key).filter(|claim| pod.owns(claim.metadata()))
}

fn is_usable_on(claim: &ResourceClaim, node: &Node) -> bool {
    let skips_operations =
        inventory::results(claim).iter().any(|result| !result.skip_node_operations().is_empty());
    NodeSelector::of(claim.status().allocation().node_selector()).matches(node)
        && (!skips_operations || devices::can_skip_operations(node))
        && !pre_bind::has_failed(claim)
}

impl Plugin for DynamicResources {
    fn pre_enqueue(&self, pod: &Pod, cluster: &Cluster) -> bool {
        claims_of(pod, &cluster.objects).is_ok()
    }

    fn pre_filter(&self, pod: &Arc<Pod>, cluster: &Cluster) -> PreFilterResult {
        let objects = &cluster.objects;
        let claims = claims_of(pod, objects)?;
        let mut extended_names = pod.class.request.extended.keys();
        if claims.is_empty()
            && extended_names.all(|name| extended::device_class(name, objects).is_none())
        {
            return Ok(None);
        }

        let mut state = Claims {
            pod: pod.clone(),
            timeout: self.timeout,
            allocated: Vec::new(),
            unallocated: Vec::new(),
            selector_error: OnceCell::new(),
        };
        claims.into_iter().try_for_each(|claim| state.add(claim, objects))?;
        Ok(Some(Box::new(state)))
    }

    /// A claim that ties the pod to nodes where it does not fit is allocated again, before any pod
    /// is preempted.
    fn post_filter(
        &self,
        pod: &Pod,
        _: &mut Cycle,
        diagnosis: &Diagnosis,
        cluster: &Cluster,
    ) -> Option<PostFilterResult> {
        if !diagnosis.nodes_by_reason.contains_key(UNAVAILABLE) {
            return None;
        }

        let objects = &cluster.objects;
        let is_stored = |claim: &ResourceClaim| objects.stored(&key_of(claim)) == Some(claim);
        let excludes_a_node = |claim: &ResourceClaim| {
            cluster.order().iter().any(|node| !is_usable_on(claim, &cluster.node(*node).node))
        };
        let claims = claims_of(pod, objects).ok()?.into_iter().chain(extended_claim(pod, objects));
        let request = claims
            .filter(|claim| is_stored(claim) && excludes_a_node(claim))
            .find_map(|claim| pre_bind::deallocate(claim, pod))?;
        Some(PostFilterResult::Release(vec![request]))
    }

    fn queueing_hint(&self, _: &PodClass, event: ClusterEvent<'_>) -> bool {
        use Resource::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice};
        matches!(
            event,
            ClusterEvent::NodeChanged(_)
                | ClusterEvent::Object(
                    ResourceClaim | ResourceSlice | DeviceClass | DeviceTaintRule,
                    _
                )
        )
    }
}

#[derive(Clone)]
struct Claims {
    pod: Arc<Pod>,
    timeout: Duration,
    allocated: Vec<ResourceClaim>,
    unallocated: Vec<UnallocatedClaim>,
    /// A selector that fails on one node keeps the pod from all, so that the fault is noticed.
    selector_error: OnceCell<String>,
}

impl Claims {
    fn add(&mut self, claim: &ResourceClaim, objects: &Objects) -> Result<(), String> {
        if !pre_bind::is_allocated(claim) {
            self.unallocated.push(UnallocatedClaim::of(claim, objects)?);
        } else if pre_bind::consumers(claim).len() < CONSUMERS_MAX
            || pre_bind::is_reserved_for(claim, &self.pod)
        {
            self.allocated.push(claim.clone());
        } else {
            return Err("resourceclaim in use".to_owned());
        }
        Ok(())
    }

    /// All claims with their devices on a node, the one for extended resources included.
    fn solve(&self, node: &Node, objects: &Objects) -> Result<Solution, String> {
        if let Some(error) = self.selector_error.get() {
            return Err(error.clone());
        }

        let mut all = std::borrow::Cow::Borrowed(self);
        if let Some(needed) = extended::claim_for(&self.pod, node, objects) {
            let claim = extended_claim(&self.pod, objects).unwrap_or(&needed.claim);
            if claim.spec() != needed.claim.spec() {
                return Err("cannot schedule extended resource claim".to_owned());
            }
            all.to_mut().add(claim, objects)?;
        }

        if !all.allocated.iter().all(|claim| is_usable_on(claim, node)) {
            return Err(UNAVAILABLE.to_owned());
        }
        let mut solution = allocate(&all.unallocated, node, objects).map_err(|why| match why {
            AllocationError::Unfit(reason) => reason.to_owned(),
            AllocationError::SelectorFailed(error) => {
                self.selector_error.get_or_init(|| error).clone()
            }
        })?;
        solution.claims.extend_from_slice(&all.allocated);
        Ok(solution)
    }
}

impl PluginState for Claims {
    fn scope(&self) -> Scope {
        Scope::Pod
    }

    fn has_failed(&self) -> bool {
        self.selector_error.get().is_some()
    }

    fn filter(&self, info: &NodeInfo, cluster: &Cluster) -> Result<(), Rejection> {
        Rejection::unresolvable(UNAVAILABLE)
            .unless(self.solve(&info.node, &cluster.objects).is_ok())
    }

    fn reasons(&self, _: Rejection, info: &NodeInfo, cluster: &Cluster) -> Vec<String> {
        Vec::from_iter(self.solve(&info.node, &cluster.objects).err())
    }

    fn normalize_score(&self, nodes: &[NodeIndex], cluster: &Cluster) -> Vec<i64> {
        let mut requests = self.unallocated.iter().flat_map(|claim| &claim.requests);
        if requests.all(|alternatives| alternatives.len() == 1) {
            return Vec::new();
        }

        // A node scores higher the more it can serve the preferred alternatives.
        let solutions =
            nodes.iter().map(|node| self.solve(&cluster.node(*node).node, &cluster.objects));
        let rank_sums = score::normalized(
            solutions.map(|found| found.map_or(0, |found| found.rank_sum as i64)),
        );
        rank_sums.into_iter().map(|share| score::MAX - share).collect()
    }

    fn reserve(&self, info: &NodeInfo, cluster: &Cluster) -> Vec<Reservation> {
        let mut extended = extended::claim_for(&self.pod, &info.node, &cluster.objects);
        let claims = self
            .solve(&info.node, &cluster.objects)
            .into_iter()
            .flat_map(|solution| solution.claims);
        let reserve = |claim: ResourceClaim| {
            let own =
                extended.take_if(|made| made.claim.metadata().name() == claim.metadata().name());
            pre_bind::reserve(claim, &self.pod, own.map(|made| made.pod_status), self.timeout)
        };
        claims.map(reserve).collect()
    }
}
