//! DefaultTolerationSeconds: pods stay for a limited time on a node that is not ready or not reachable.
//! ExtendedResourceToleration: a pod that asks for an extended resource tolerates the taint of that name.

use api_kinds::pod::is_extended_resource;
use api_kinds::pod::requests::container_requests;
use api_kinds::pod::tolerations::AnyToleration;
use api_types::core::{Pod, TaintEffect, Toleration, TolerationOperator};
use api_types::typed;

use crate::review::{Plugin, Refusal, Review, mutating};
use crate::settings::OutageSeconds;

pub(crate) const DEFAULT_SECONDS: Plugin =
    Plugin { mutate: mutating!(tolerate_outages), ..Plugin::new("DefaultTolerationSeconds", &["Pod"]) };
pub(crate) const EXTENDED_RESOURCES: Plugin = Plugin {
    mutate: mutating!(tolerate_resources),
    is_default: false,
    ..Plugin::new("ExtendedResourceToleration", &["Pod"])
};

fn tolerate_outages(review: &mut Review<'_>, pod: &mut Pod) -> Result<(), Refusal> {
    // At updates too: pods cannot lose tolerations, so a client that leaves them out would be refused.
    if !review.writes() {
        return Ok(());
    }
    let OutageSeconds { not_ready, unreachable } = review.settings.outages;
    for (key, seconds) in [("node.kubernetes.io/not-ready", not_ready), ("node.kubernetes.io/unreachable", unreachable)]
    {
        // As in kube-apiserver, operator and value are not compared.
        let mut patterns = pod.spec().tolerations().iter().map(Toleration::pattern);
        if !patterns.any(|own| ["", key].contains(&own.key) && ["", "NoExecute"].contains(&own.effect)) {
            let (operator, effect) = (TolerationOperator::Exists, TaintEffect::NoExecute);
            let default = typed!(Toleration { key, operator, effect, toleration_seconds: i64::from(seconds) });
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
