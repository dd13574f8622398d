//! Every field of every kind, with wrong and extreme values.

use api_schema::Type;

use crate::cluster::Cluster;
use crate::seeds::{Seed, Verb};
use crate::{Report, Sample, values};

pub(crate) fn run(seed: &Seed, sample: &Sample, report: &mut Report) {
    // A refused request changes nothing, so its cluster serves the next case: one without the
    // object, and one with it.
    let mut clusters: [Option<Cluster>; 2] = [None, None];
    for place in &seed.places {
        // A text in a struct that the seed lacks is rarely valid, and so seldom gets beyond
        // validation.
        let stride = if place.ty == Type::String && !place.has_parent { 8 } else { 1 };
        for value in values::of(&place.ty).into_iter().step_by(stride) {
            let shown = value.to_string();
            let case =
                format!("{} {} = {shown:.60} ({} bytes)", seed.name, place.pattern(), shown.len());
            if !sample.includes(&case) {
                continue;
            }
            let body = place.with(&seed.body, value);
            let Some((first, others)) = seed.verbs(place).split_first() else { continue };
            for verb in [*first]
                .into_iter()
                .chain((!others.is_empty()).then(|| sample.choose(&case, others)))
            {
                let slot = &mut clusters[usize::from(verb != Verb::Create)];
                let mut cluster = slot.take().unwrap_or_else(|| seed.cluster(verb));
                let is_accepted = seed.send(&mut cluster, verb, place, &body, "").code < 300;
                if is_accepted {
                    live_on(seed, &mut cluster);
                }
                report.add(&format!("{case} by {verb:?}"), is_accepted, cluster.take_findings());
                *slot = (!is_accepted).then_some(cluster);
            }
        }
    }
}

/// What happens to a stored object: the cluster works on it, clients read it in every form, and it
/// is deleted.
pub(crate) fn live_on(seed: &Seed, cluster: &mut Cluster) {
    cluster.settle();
    for accept in
        ["application/json;as=Table;v=v1;g=meta.k8s.io", "application/vnd.kubernetes.protobuf"]
    {
        cluster.send(
            "GET",
            &format!("{}?labelSelector=!a", seed.collection),
            &[("accept", accept)],
            "",
        );
    }
    cluster.send("GET", &format!("{}/scale", seed.path()), &[], "");
    cluster.send("DELETE", &seed.path(), &[], "");
    cluster.pass();
}
