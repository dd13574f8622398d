//! DefaultTolerationSeconds: pods stay for five minutes on a node that is not ready or not reachable.
//! ExtendedResourceToleration: a pod that asks for an extended resource tolerates the taint of that name.

use std::sync::LazyLock;

use api_kinds::pod::is_extended_resource;
use api_kinds::pod::requests::container_requests;
use api_kinds::pod::tolerations::AnyToleration;
use api_types::core::{Pod, TaintEffect, Toleration, TolerationOperator};
use api_types::typed;

use crate::review::{Plugin, Refusal, Review, mutating};

pub(crate) const DEFAULT_SECONDS: Plugin =
    Plugin { mutate: mutating!(tolerate_outages), ..Plugin::new("DefaultTolerationSeconds", &["Pod"]) };
pub(crate) const EXTENDED_RESOURCES: Plugin = Plugin {
    mutate: mutating!(tolerate_resources),
    is_default: false,
    ..Plugin::new("ExtendedResourceToleration", &["Pod"])
};

/// kube-apiserver's default for both taints.
const OUTAGE_S: i64 = 300;

static OUTAGES: LazyLock<[Toleration; 2]> = LazyLock::new(|| {
    let (operator, effect) = (TolerationOperator::Exists, TaintEffect::NoExecute);
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"]
        .map(|key| typed!(Toleration { key, operator, effect, toleration_seconds: OUTAGE_S }))
});

fn tolerate_outages(review: &mut Review<'_>, pod: &mut Pod) -> Result<(), Refusal> {
    // At updates too: pods cannot lose tolerations, so a client that leaves them out would be refused.
    if !review.writes() {
        return Ok(());
    }
    for default in &*OUTAGES {
        // As in kube-apiserver, operator and value are not compared.
        let wanted = default.pattern();
        let mut patterns = pod.spec().tolerations().iter().map(Toleration::pattern);
        if !patterns.any(|own| ["", wanted.key].contains(&own.key) && ["", wanted.effect].contains(&own.effect)) {
            pod.spec_mut().tolerations_mut().push(default);
        }
    }
    Ok(())
}

fn tolerate_resources(review: &mut Review<'_>, pod: &mut Pod) -> Result<(), Refusal> {
    if review.writes() {
        for (key, _) in container_requests(pod.spec()).iter().filter(|(name, _)| is_extended_resource(name)) {
            let (operator, effect) = (TolerationOperator::Exists, TaintEffect::NoSchedule);
            tolerate(pod, &typed!(Toleration { key, operator, effect }));
        }
    }
    Ok(())
}

/// Adds a toleration that the pod lacks.
pub(super) fn tolerate(pod: &mut Pod, toleration: &Toleration) {
    if !pod.spec().tolerations().as_slice().contains(toleration) {
        pod.spec_mut().tolerations_mut().push(toleration);
    }
}
