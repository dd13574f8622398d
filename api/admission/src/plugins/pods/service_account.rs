//! ServiceAccount: sets the account of a pod, and mounts its token, the cluster's CA certificate and the namespace.

use std::sync::LazyLock;

use api_json::{Value, json};
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use api_kinds::path::{by_name, count, each_mut, items, text};

use crate::pod;
use crate::review::{Plugin, Refusal, Review, append, require};

pub(crate) const PLUGIN: Plugin = Plugin { mutate, validate, ..Plugin::new("ServiceAccount", &["Pod"]) };

const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const VOLUME_PREFIX: &str = "kube-api-access-";
/// Lifetime of a projected token, as in kube-apiserver.
const TOKEN_EXPIRATION_S: i64 = 3607;

static PROJECTION: LazyLock<Value> = LazyLock::new(|| {
    json!({
        "sources": [
            {"serviceAccountToken": {"expirationSeconds": TOKEN_EXPIRATION_S, "path": "token"}},
            {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
        ],
        "defaultMode": 420,
    })
});

fn mutate(review: &mut Review<'_>, pod: &mut Value) -> Result<(), Refusal> {
    // Mirror pods of static pods stay as their node has them.
    if !review.creates() || pod::is_mirror(pod) {
        return Ok(());
    }
    if text(&pod["spec"], "serviceAccountName").is_empty() {
        pod["spec"]["serviceAccountName"] = "default".into();
        pod["spec"]["serviceAccount"] = "default".into();
    }
    let account = account_of(review, pod)?;
    if [&pod["spec"], &account].iter().find_map(|one| one["automountServiceAccountToken"].as_bool()).unwrap_or(true) {
        mount_token(pod);
    }
    if count(&account, "imagePullSecrets") > 0 && count(&pod["spec"], "imagePullSecrets") == 0 {
        pod["spec"]["imagePullSecrets"] = account["imagePullSecrets"].clone();
    }
    Ok(())
}

fn account_of(review: &Review<'_>, pod: &Value) -> Result<Value, Refusal> {
    let (namespace, name) = (review.namespace, text(&pod["spec"], "serviceAccountName"));
    review.get(&SERVICE_ACCOUNT, name).ok_or_else(|| {
        Refusal::Forbidden(format!(
            "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
        ))
    })
}

/// A container that a webhook has added gets the volume that the others have.
fn mount_token(pod: &mut Value) {
    let existing = pod::volumes(pod).find(|volume| text(volume, "name").starts_with(VOLUME_PREFIX));
    let has_volume = existing.is_some();
    let name = existing.map_or_else(|| volume_name(pod).into(), |volume| volume["name"].clone());
    let mut is_mounted = false;
    for list in ["initContainers", "containers"] {
        for container in each_mut(&mut pod["spec"], list) {
            if items(container, "volumeMounts").iter().all(|mount| mount["mountPath"] != MOUNT_PATH) {
                append(
                    &mut container["volumeMounts"],
                    json!({"name": name, "readOnly": true, "mountPath": MOUNT_PATH}),
                );
                is_mounted = true;
            }
        }
    }
    if is_mounted && !has_volume {
        append(&mut pod["spec"]["volumes"], json!({"name": name, "projected": *PROJECTION}));
    }
}

/// Five letters from the FNV-1a hash of the pod's uid stand for kube-apiserver's random ones.
fn volume_name(pod: &Value) -> String {
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    let uid = text(&pod["metadata"], "uid").bytes();
    let hash =
        uid.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let base = ALPHABET.len() as u64;
    let letters = (0..5).map(|place| char::from(ALPHABET[(hash / base.pow(place) % base) as usize]));
    VOLUME_PREFIX.chars().chain(letters).collect()
}

fn validate(review: &mut Review<'_>, pod: &Value) -> Result<(), Refusal> {
    if !review.creates() && !review.updates("ephemeralcontainers") {
        return Ok(());
    }
    if pod::is_mirror(pod) {
        require!(
            text(&pod["spec"], "serviceAccountName").is_empty(),
            "a mirror pod may not reference service accounts"
        );
        require!(!pod::references_secrets(pod), "a mirror pod may not reference secrets");
        let tokens = pod::projections(pod, "serviceAccountToken").count();
        require!(tokens == 0, "a mirror pod may not use ServiceAccountToken volume projections");
        return Ok(());
    }
    let account = account_of(review, pod)?;
    match text(&account["metadata"]["annotations"], "kubernetes.io/enforce-mountable-secrets") {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => check_mountable_secrets(&account, pod),
        _ => Ok(()),
    }
}

fn check_mountable_secrets(account: &Value, pod: &Value) -> Result<(), Refusal> {
    let [secrets, pull_secrets] = ["secrets", "imagePullSecrets"].map(|list| by_name(account, list));
    let reason = format!(
        "is not allowed because service account {} does not reference that",
        text(&account["metadata"], "name")
    );
    for name in pod::mounted_secrets(pod) {
        require!(secrets.contains_key(name), "secret.secretName={name:?} {reason} secret");
    }
    for (index, secret) in items(&pod["spec"], "imagePullSecrets").iter().enumerate() {
        let name = text(secret, "name");
        require!(pull_secrets.contains_key(name), "imagePullSecrets[{index}].name={name:?} {reason} imagePullSecret");
    }
    Ok(())
}
