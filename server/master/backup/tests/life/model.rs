//! The model: every state that each cluster had, and when its clock showed what.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use raft_state::{Keyring as _, Payload, Revision};
use trireme_backup::recovery::ClusterFiles;
use trireme_backup::restore::RecoveredState;
use trireme_pki::keyring::Keyring;

#[derive(Clone, Debug, Default)]
pub struct ModelState {
    pub objects: BTreeMap<Bytes, Bytes>,
    pub revoked: BTreeSet<String>,
    /// Each new CA has a higher number.
    pub ca: u64,
}

impl ModelState {
    /// What a keyring reads in a restored state; `None` if it does not open all of it.
    pub fn of(state: &RecoveredState, keyring: &Keyring) -> Option<Self> {
        let mut objects = BTreeMap::new();
        for (_, record) in &state.contents.versions {
            let value = match record.payload.as_ref()? {
                Payload::Sealed { key_id, nonce, ciphertext, .. } => {
                    keyring.open(&record.key, *key_id, nonce, ciphertext)?
                }
                Payload::Object { json, .. } | Payload::Opaque(json) => json.clone(),
            };
            objects.insert(record.key.clone(), value);
        }
        let ca = ClusterFiles::decrypt(&state.files[0], keyring)?.tls["ca.key"].parse().ok()?;
        Some(Self {
            objects,
            revoked: state.contents.revocations.iter().map(|it| it.name.clone()).collect(),
            ca,
        })
    }
}

#[derive(Default)]
pub struct ModelCluster {
    pub states: BTreeMap<Revision, ModelState>,
    /// The readings of the clock while the cluster had a revision.
    pub periods: Vec<(RangeInclusive<i64>, Revision)>,
    /// Whether it ran beside its source.
    pub is_drill: bool,
}

impl ModelCluster {
    pub fn had(&self, revision: Revision, time_us: i64) -> bool {
        /// The documented precision of times, and the timer's.
        const LATENESS_US: i64 = 11_000;
        let mut periods = self.periods.iter().filter(|(_, then)| *then == revision);
        periods.any(|(times, _)| (*times.start()..=times.end() + LATENESS_US).contains(&time_us))
    }
}
