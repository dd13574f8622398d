//! Migrations: one-time changes of what earlier releases have stored.
//!
//! The leader makes them at the start of its term, as ordinary writes. A member that changed its
//! own state while it opens it would differ from the others. Each migration finds its work in the
//! data, so it also covers a restored backup, and writes only what the release before can read.

pub(crate) mod pod_security;

use api_json::{Value, json};
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_kinds::core::secret::SECRET;
use api_types::View;
use api_types::core::{ResourceQuota, Secret};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_state::Snapshot;

use crate::Api;
use crate::loopback::{Address, Caller, Verb};

/// An annotation of quotas, which 0.6.0 and earlier could leave when a master died.
const PENDING_CHARGES: &str = "trireme.io/pending-charges";
/// The Secret in `kube-system` with the backup location. Up to 0.5.0 it holds the bucket's keys.
const BACKUP_LOCATION: &str = "trireme-backups";

/// Runs the migrations that are due. One that fails is tried again in the next term, because no
/// object or webhook may keep the controllers from starting.
pub(crate) async fn run(api: &Api, caller: &Caller) {
    let snapshot = api.store.snapshot();
    let writes: Vec<_> =
        delete_backup_location(&snapshot).into_iter().chain(clear_charges(&snapshot)).collect();
    for (address, verb) in writes {
        let Address { plural, namespace, name, .. } = &address;
        match api.call(caller, &address, verb).await {
            Ok(_) => tracing::info!("migrated {plural} {namespace}/{name}"),
            Err(status) => {
                tracing::warn!("cannot migrate {plural} {namespace}/{name}: {}", status.message);
                return;
            }
        }
    }
}

/// A Secret of this name with other content is a user's, and stays.
fn delete_backup_location(snapshot: &Snapshot) -> Option<(Address, Verb)> {
    let entry = snapshot.get(SECRET.key("kube-system", BACKUP_LOCATION).as_bytes())?;
    let secret: Value = api_json::from_slice(&entry.value()).ok()?;
    let data = Secret::of(&secret).data();
    let location: Value =
        api_json::from_slice(&STANDARD.decode(data.get("location")?).ok()?).ok()?;
    if data.keys().count() > 1 || location["settings"].is_null() || location["variables"].is_null()
    {
        return None;
    }

    let address = Address {
        group: SECRET.group,
        plural: SECRET.plural,
        namespace: "kube-system".to_owned(),
        name: BACKUP_LOCATION.to_owned(),
    };
    let at = Some(entry.mod_revision);
    Some((address, Verb::Delete { uid: None, at, grace_period_s: None, propagation: None }))
}

fn clear_charges(snapshot: &Snapshot) -> Vec<(Address, Verb)> {
    let prefix = RESOURCE_QUOTA.key_prefix();
    let quotas = snapshot.range(prefix.as_bytes(), None);
    let annotated = quotas.filter_map(|entry| {
        let stored = entry.value();
        // Most quotas are not parsed.
        memchr::memmem::find(&stored, PENDING_CHARGES.as_bytes())?;
        let quota: Value = api_json::from_slice(&stored).ok()?;
        let metadata = ResourceQuota::of(&quota).metadata();
        metadata.annotations().contains_key(PENDING_CHARGES).then(|| Address {
            group: RESOURCE_QUOTA.group,
            plural: RESOURCE_QUOTA.plural,
            namespace: metadata.namespace().to_owned(),
            name: metadata.name().to_owned(),
        })
    });

    let clear = |address| {
        let patch = json!({"metadata": {"annotations": {PENDING_CHARGES: null}}});
        (address, Verb::Merge { subresource: "", patch, at: None })
    };
    annotated.map(clear).collect()
}
