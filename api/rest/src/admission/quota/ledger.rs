//! The quotas of a namespace at one revision, with the writes that are charged to them.

use std::sync::Arc;

use api_admission::Refusal;
use api_admission::quota::{Account, Demand, Write};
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

/// Each quota as it is stored, and with the writes so far.
pub(super) struct Ledger(Vec<(Arc<Entry>, Account)>);

impl Ledger {
    /// The quotas of a snapshot, with a request's write.
    pub(super) fn at(request: &Request<'_>, demand: &Demand, snapshot: &Snapshot) -> Result<Self, Status> {
        let prefix = RESOURCE_QUOTA.key(&request.context.namespace, "");
        let quotas = snapshot.range(prefix.as_bytes(), None);
        let mut ledger = Self(quotas.map(|entry| (entry.clone(), Account::of(quota_of(entry)))).collect());
        ledger.add(demand).map_err(|refusal| request.refused(refusal))?;
        Ok(ledger)
    }

    /// As [`Ledger::at`] this member's snapshot; but only a snapshot that a quorum has confirmed may refuse.
    pub(super) async fn current(api: &Api, request: &Request<'_>, demand: &Demand) -> Result<Self, WriteError> {
        if let Ok(ledger) = Self::at(request, demand, &api.store.snapshot()) {
            return Ok(ledger);
        }
        let confirmed = current_snapshot(api, request).await;
        confirmed.and_then(|snapshot| Self::at(request, demand, &snapshot)).map_err(WriteError::OnSnapshot)
    }

    /// Charges a write to all quotas, or to none when one refuses it.
    pub(super) fn add(&mut self, demand: &Demand) -> Result<(), Refusal> {
        let prices: Vec<_> = self.0.iter().map(|(_, account)| account.price(demand)).collect::<Result<_, _>>()?;
        self.0.iter_mut().zip(&prices).for_each(|((_, account), price)| account.charge(price));
        Ok(())
    }

    /// The quotas that the writes use more of.
    pub(super) fn charges(self) -> Vec<Charge> {
        self.0.into_iter().filter_map(|(over, account)| Some(Charge { over, quota: account.close()? })).collect()
    }
}

/// What a request's write asks of quotas, if one may charge or refuse it. A creation that a quota binds nearly always is charged.
pub(crate) fn demand(api: &Api, request: &Request<'_>, new: &Value) -> Option<Box<Demand>> {
    let write = Write { kind: request.context.kind, subresource: request.subresource, new, old: request.old };
    if !write.may_consume() || !api.config.admission.is_enabled("ResourceQuota") {
        return None;
    }
    let (snapshot, prefix) = (api.store.snapshot(), RESOURCE_QUOTA.key(&request.context.namespace, ""));
    let mut quotas = snapshot.range(prefix.as_bytes(), None).peekable();
    quotas.peek()?;
    let demand = Box::new(Demand::of(&write, api.now_us()));
    let is_free = || Ledger::at(request, &demand, &snapshot).is_ok_and(|ledger| ledger.charges().is_empty());
    (quotas.any(|entry| demand.is_bound_by(quota_of(entry))) && (write.old.is_none() || !is_free())).then_some(demand)
}

fn quota_of(entry: &Entry) -> &ResourceQuota {
    ResourceQuota::of(cached_forms::decoded(entry))
}

/// A changed quota, to be written over the version that it was made from.
pub(super) struct Charge {
    pub(super) over: Arc<Entry>,
    pub(super) quota: ResourceQuota,
}

impl Charge {
    pub(super) fn over(entry: &Arc<Entry>) -> Self {
        Self { over: entry.clone(), quota: quota_of(entry).clone() }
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
