//! DefaultStorageClass and DefaultIngressClass: a new claim or Ingress that names no class gets the default one.

use std::cmp::Reverse;

use api_json::Value;
use api_kinds::networking::ingress_class::INGRESS_CLASS;
use api_kinds::path::{has, text};
use api_kinds::storage::storage_class::STORAGE_CLASS;

use crate::resources::storage_class;
use crate::review::{Plugin, Refusal, Review};

pub(super) const STORAGE: Plugin =
    Plugin { mutate: mutate_claim, ..Plugin::new("DefaultStorageClass", &["PersistentVolumeClaim"]) };
pub(super) const INGRESS: Plugin =
    Plugin { mutate: mutate_ingress, ..Plugin::new("DefaultIngressClass", &["Ingress"]) };

fn mutate_claim(review: &mut Review<'_>, claim: &mut Value) -> Result<(), Refusal> {
    let marks = ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];
    if review.creates()
        && storage_class(claim).is_none()
        && let Some(name) = default_name(&review.list(&STORAGE_CLASS), &marks)
    {
        claim["spec"]["storageClassName"] = name;
    }
    Ok(())
}

fn mutate_ingress(review: &mut Review<'_>, ingress: &mut Value) -> Result<(), Refusal> {
    if review.creates()
        && !has(&ingress["spec"], "ingressClassName")
        && !has(&ingress["metadata"]["annotations"], "kubernetes.io/ingress.class")
        && let Some(name) = default_name(&review.list(&INGRESS_CLASS), &["ingressclass.kubernetes.io/is-default-class"])
    {
        ingress["spec"]["ingressClassName"] = name;
    }
    Ok(())
}

/// The newest class with one of these annotations; of equally new ones the first by name.
fn default_name(classes: &[Value], marks: &[&str]) -> Option<Value> {
    let all = classes.iter().map(|class| &class["metadata"]);
    let marked = all.filter(|metadata| marks.iter().any(|mark| metadata["annotations"][mark] == "true"));
    marked.min_by_key(|metadata| Reverse(text(metadata, "creationTimestamp"))).map(|metadata| metadata["name"].clone())
}
