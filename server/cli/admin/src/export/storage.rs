//! kube-apiserver's storage: its keys in etcd, protobuf for built-in kinds, and JSON for the
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use api_admission::default_rule::{self, MARK};
use api_json::Value;
use api_kinds::Kind;
use api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
use api_kinds::core::event::EVENT;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::core::node::NODE;
use api_kinds::registry::by_plural;
use api_kinds::storage::volume::PERSISTENT_VOLUME;
use api_types::View;
use api_types::core::{Namespace, Node, PersistentVolume};
use raft_backup::Contents;
use raft_state::{Entry, Keyring, Lease, Payload, Scalars, Snapshot, State, VersionRecord};

use super::encryption::Encryption;

/// The lease of all Events, which kube-apiserver leaves to etcd to delete. Any id will do.
const EVENT_LEASE: i64 = 1;
/// kube-apiserver's default `--event-ttl`.
const EVENT_TTL_S: i64 = 3600;
/// The groups of the servers within kube-apiserver, which store as custom resources do.
const STORED_AS_CUSTOM: [&str; 2] = ["apiextensions.k8s.io", "apiregistration.k8s.io"];

/// A store as kube-apiserver would have written it.
pub struct Converted {
    pub snapshot: Snapshot,
    /// What will not work as before, and how often each occurs.
    pub warnings: BTreeMap<&'static str, u64>,
}

/// Converts a backup to kube-apiserver's storage. Allocations of node ports are left out:
/// kube-apiserver rebuilds its own from the Services.
pub fn convert(
    contents: &Contents,
    keyring: Arc<dyn Keyring>,
    encryption: Option<&Encryption>,
) -> Result<Converted> {
    let definitions = CUSTOM_RESOURCE_DEFINITION.key_prefix();
    let keys = contents.versions.iter().map(|(_, record)| &record.key);
    let defined: BTreeSet<&[u8]> =
        keys.filter_map(|key| key.strip_prefix(definitions.as_bytes())).collect();

    let mut state = State::new(keyring.clone());
    let mut warnings = BTreeMap::new();
    let mut warn = |warning| *warnings.entry(warning).or_default() += 1;
    state.load_lease(EVENT_LEASE, Lease { ttl_s: EVENT_TTL_S, grant: 1 });

    for (at, record) in &contents.versions {
        let own_key = String::from_utf8_lossy(&record.key);
        let ["", "registry", group, plural, name] = own_key.splitn(5, '/').collect::<Vec<_>>()[..]
        else {
            warn("keys that are not Kubernetes objects, and are left out");
            continue;
        };
        let kind = by_plural(if group == "core" { "" } else { group }, plural);
        if kind.is_none() && !defined.contains(format!("{plural}.{group}").as_bytes()) {
            continue;
        }

        let entry = Entry::from_record(*at, record, &*keyring);
        let entry = entry.with_context(|| format!("secrets.key cannot decrypt {own_key}"))?;
        let mut key = own_key.to_string();
        let mut value = entry.proposed();
        if let Some(kind) = kind.filter(|kind| !STORED_AS_CUSTOM.contains(&kind.group)) {
            let mut object: Value =
                api_json::from_slice(&value).with_context(|| own_key.to_string())?;
            // The rule ends here, so a later import must look for privileged workloads again.
            if kind.is(&NAMESPACE) && default_rule::has_mark(Namespace::of(&object)) {
                Namespace::of_mut(&mut object).metadata_mut().annotations_mut().remove(MARK);
            }
            warning(kind, &object).into_iter().for_each(&mut warn);
            key = format!("/registry/{}/{name}", directory(kind));
            value = api_schema::protobuf::encode(&object).unwrap_or(value);
        }

        let is_secret = kind.is_some_and(|kind| kind.sealed);
        match encryption {
            Some(encryption) if is_secret || encryption.resources.contains(&record.key) => {
                value = encryption.seal(&key, value)?;
            }
            _ if entry.is_sealed() && !is_secret => {
                warn(
                    "encrypted objects that become plain text, because --encryption-provider-config does not list them",
                );
            }
            _ => {}
        }

        let converted = VersionRecord {
            key: key.into(),
            payload: Some(Payload::Opaque(value.into())),
            lease: if kind.is_some_and(|kind| kind.is(&EVENT)) { EVENT_LEASE } else { 0 },
            previous: None,
            ..*record
        };
        state.load_record(*at, &converted).map_err(|refusal| anyhow!("{own_key}: {refusal:?}"))?;
    }

    let scalars = Scalars { hash: state.snapshot().hash(), ..contents.scalars };
    ensure!(state.finish_load(scalars), "the hash of the converted objects does not match");
    Ok(Converted { snapshot: state.snapshot(), warnings })
}

/// Where kube-apiserver keeps a built-in kind, below `/registry/`.
fn directory(kind: &Kind) -> &'static str {
    match kind.plural {
        "endpoints" => "services/endpoints",
        "ingresses" => "ingress",
        "nodes" => "minions",
        "replicationcontrollers" => "controllers",
        "services" => "services/specs",
        plural => plural,
    }
}

fn warning(kind: &Kind, object: &Value) -> Option<&'static str> {
    if kind.is(&NODE) && Node::of(object).status().node_info().kubelet_version().contains("trireme")
    {
        return Some("nodes that run Trireme's agent, and need a kubelet");
    }
    let provisioner = || {
        PersistentVolume::of(object).metadata().annotations().get("pv.kubernetes.io/provisioned-by")
    };
    let is_local = kind.is(&PERSISTENT_VOLUME) && provisioner() == Some("trireme.io/local-path");
    is_local.then_some(
        "volumes of trireme.io/local-path, which keep their data and lose their provisioner",
    )
}
