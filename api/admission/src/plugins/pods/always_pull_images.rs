//! AlwaysPullImages: every image is pulled, so that a pod needs credentials also for an image that its node has.

use api_json::Value;
use api_kinds::path::{each_mut, items, part, text};

use crate::pod::{self, CONTAINER_LISTS};
use crate::review::{Plugin, Refusal, Review, require};

pub(crate) const PLUGIN: Plugin =
    Plugin { mutate, validate, is_default: false, ..Plugin::new("AlwaysPullImages", &["Pod"]) };

/// Pods from before the plugin was enabled can still be updated.
fn brings_new_image(review: &Review<'_>, pod: &Value) -> bool {
    (review.writes() || review.updates("ephemeralcontainers"))
        && pod::images(pod).any(|image| pod::images(review.old).all(|old| old != image))
}

fn mutate(review: &mut Review<'_>, pod: &mut Value) -> Result<(), Refusal> {
    if brings_new_image(review, pod) {
        for list in CONTAINER_LISTS {
            each_mut(&mut pod["spec"], list).for_each(|container| container["imagePullPolicy"] = "Always".into());
        }
        let images = each_mut(&mut pod["spec"], "volumes").filter_map(|volume| part(volume, "image"));
        images.for_each(|image| image["pullPolicy"] = "Always".into());
    }
    Ok(())
}

fn validate(review: &mut Review<'_>, pod: &Value) -> Result<(), Refusal> {
    if !brings_new_image(review, pod) {
        return Ok(());
    }
    for list in CONTAINER_LISTS {
        for (index, container) in items(&pod["spec"], list).iter().enumerate() {
            let policy = text(container, "imagePullPolicy");
            require!(
                policy == "Always",
                "spec.{list}[{index}].imagePullPolicy: Unsupported value: {policy:?}: supported values: \"Always\""
            );
        }
    }
    Ok(())
}
