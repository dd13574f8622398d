//! The quotas of a namespace at one revision, with the writes that are charged to them.

use std::sync::Arc;

use api_admission::Refusal;
use api_admission::quota::{Write, binds, charge};
use api_json::Value;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_types::View;
use api_types::core::ResourceQuota;
use planted_bugs::planted;
use raft_state::{Action, Entry, Expect, ObjectCommand, Snapshot};

use crate::admission::chain::current_snapshot;
use crate::admission::request::Request;
use crate::storage::write::WriteError;
use crate::storage::{cached_forms, codec};
use crate::{Api, Status};

/// Each quota, and whether its usage has changed.
#[derive(Default)]
pub(super) struct Ledger(Vec<(Charge, bool)>);

impl Ledger {
    /// The quotas of a snapshot, with a request's write.
    pub(super) fn at(api: &Api, request: &Request<'_>, new: &Value, snapshot: &Snapshot) -> Result<Self, Status> {
        let (mut ledger, write) = Self::before(api, request, new, snapshot);
        ledger.add(&write, api.now_us()).map_err(|refusal| request.refused(refusal))?;
        Ok(ledger)
    }

    /// Whether a request's write may be charged or refused. A creation that a quota binds nearly always is, so it is counted only once.
    pub(super) fn is_needed(api: &Api, request: &Request<'_>, new: &Value) -> bool {
        let (mut ledger, write) = Self::before(api, request, new, &api.store.snapshot());
        ledger.0.iter().any(|(own, _)| binds(own.quota.json(), &write))
            && (write.old.is_none() || ledger.add(&write, api.now_us()).is_err() || !ledger.charges().is_empty())
    }

    fn before<'a>(api: &Api, request: &Request<'a>, new: &'a Value, snapshot: &Snapshot) -> (Self, Write<'a>) {
        let write = Write { kind: request.context.kind, subresource: request.subresource, new, old: request.old };
        if !write.may_consume() || !api.config.admission.is_enabled("ResourceQuota") {
            return (Self::default(), write);
        }
        let prefix = RESOURCE_QUOTA.key(&request.context.namespace, "");
        (Self(snapshot.range(prefix.as_bytes(), None).map(|entry| (Charge::over(entry), false)).collect()), write)
    }

    /// As [`Ledger::at`] this member's snapshot; but only a snapshot that a quorum has confirmed may refuse.
    pub(super) async fn current(api: &Api, request: &Request<'_>, new: &Value) -> Result<Self, WriteError> {
        if let Ok(ledger) = Self::at(api, request, new, &api.store.snapshot()) {
            return Ok(ledger);
        }
        let confirmed = current_snapshot(api, request).await;
        confirmed.and_then(|snapshot| Self::at(api, request, new, &snapshot)).map_err(WriteError::OnSnapshot)
    }

    /// Charges a write to all quotas, or to none when one refuses it.
    pub(super) fn add(&mut self, write: &Write<'_>, now_us: i64) -> Result<(), Refusal> {
        let usages: Vec<_> =
            self.0.iter().map(|(own, _)| charge(own.quota.json(), write, now_us)).collect::<Result<_, _>>()?;
        for ((own, has_changed), used) in self.0.iter_mut().zip(usages) {
            if let Some(used) = used {
                own.quota.status_mut().set_used(used.to_list());
                *has_changed = true;
            }
        }
        Ok(())
    }

    /// The quotas that the writes use more of.
    pub(super) fn charges(self) -> Vec<Charge> {
        self.0.into_iter().filter_map(|(charge, has_changed)| has_changed.then_some(charge)).collect()
    }
}

/// A changed quota, to be written over the version that it was made from.
pub(super) struct Charge {
    pub(super) over: Arc<Entry>,
    pub(super) quota: ResourceQuota,
}

impl Charge {
    pub(super) fn over(entry: &Arc<Entry>) -> Self {
        Self { over: entry.clone(), quota: ResourceQuota::of(cached_forms::decoded(entry)).clone() }
    }

    pub(super) fn command(&self, api: &Api, request: &Request<'_>) -> Result<ObjectCommand, WriteError> {
        let key = self.over.key_bytes();
        let encoded = codec::encode(&RESOURCE_QUOTA, self.quota.json()).map_err(WriteError::OnSnapshot)?;
        let action = Action::Put(encoded.payload(&RESOURCE_QUOTA, &key, &*api.config.keyring));
        let expect = if planted!(QuotaChargedBlindly) { Expect::Any } else { Expect::At(self.over.mod_revision) };
        Ok(ObjectCommand { key, epoch: request.context.epoch, expect, action })
    }

    pub(super) fn is_outdated(&self, api: &Api) -> bool {
        api.store.snapshot().get(&self.over.key).is_none_or(|quota| quota.mod_revision != self.over.mod_revision)
    }
}
