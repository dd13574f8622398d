//! The charges of a write to the quotas of its namespace, at one revision.

use std::sync::Arc;

use api_admission::quota::{Account, Demand, Resources, Write};
use api_json::Value;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_kinds::quantity::{Format, Quantity};
use api_types::View;
use api_types::core::ResourceQuota;
use raft_state::charge::{Amount, ChargeItem, Notation, Usage};
use raft_state::{Action, Entry, Epoch, Expect, ObjectCommand, Snapshot};

use crate::admission::chain::current_snapshot;
use crate::admission::request::Request;
use crate::storage::cached_forms::{self, FormKey};
use crate::storage::codec;
use crate::storage::write::WriteError;
use crate::{Api, Status};

/// What a request's write demands of quotas, if any quota may charge or refuse it. A create that a
/// quota covers is nearly always charged, so only an update is checked for being free.
pub(crate) fn demand(api: &Api, request: &Request<'_>, new: &Value) -> Option<Box<Demand>> {
    let write = Write {
        kind: request.context.kind,
        subresource: request.subresource,
        new,
        old: request.old,
    };
    if !write.may_consume() || !api.config.admission.is_enabled("ResourceQuota") {
        return None;
    }

    let snapshot = api.store.snapshot();
    let prefix = RESOURCE_QUOTA.key(&request.context.namespace, "");
    let mut quotas = snapshot.range(prefix.as_bytes(), None).peekable();
    quotas.peek()?;

    let demand = Box::new(Demand::of(&write, api.now_us()));
    if !quotas.any(|entry| demand.is_bound_by(&quota_of(entry))) {
        return None;
    }
    let is_free_update = write.old.is_some()
        && at(request, &demand, &snapshot).is_ok_and(|charges| charges.is_empty());
    if is_free_update { None } else { Some(demand) }
}

/// The charges to each quota of a snapshot whose usage the write increases. Fails when a quota
/// refuses the write.
pub(super) fn at(
    request: &Request<'_>,
    demand: &Demand,
    snapshot: &Snapshot,
) -> Result<Vec<Charge>, Status> {
    let mut charges = Vec::new();
    for entry in snapshot.range(RESOURCE_QUOTA.key(&request.context.namespace, "").as_bytes(), None)
    {
        let price =
            demand.price(&parsed(entry).account).map_err(|refusal| request.refused(refusal))?;
        if !price.is_empty() {
            charges.push(Charge { over: entry.clone(), price });
        }
    }
    Ok(charges)
}

/// Like [`at`], on this member's snapshot. A refusal is checked again on a snapshot that a quorum
/// has confirmed.
pub(super) async fn current(
    api: &Api,
    request: &Request<'_>,
    demand: &Demand,
) -> Result<Vec<Charge>, WriteError> {
    if let Ok(charges) = at(request, demand, &api.store.snapshot()) {
        return Ok(charges);
    }
    let confirmed = current_snapshot(api, request).await;
    confirmed.and_then(|snapshot| at(request, demand, &snapshot)).map_err(WriteError::OnSnapshot)
}

fn quota_of(entry: &Entry) -> ResourceQuota {
    ResourceQuota::from_json(cached_forms::decoded(entry))
}

/// A version of a quota as admission reads it, and as the state machine does.
pub(super) struct Parsed {
    pub(super) account: Account,
    usage: Option<Usage>,
}

pub(super) fn parsed(entry: &Entry) -> Arc<Parsed> {
    cached_forms::cached(entry, FormKey::Quota, || {
        let quota = quota_of(entry);
        let parsed = Parsed { account: Account::of(&quota), usage: Usage::of(entry) };
        // The account holds the quota, and both hold its amounts.
        let bytes = 2 * api_cache::decoded_bytes(quota.json());
        (parsed, bytes)
    })
}

/// What a write adds to one version of a quota.
pub(super) struct Charge {
    /// The stored quota.
    pub(super) over: Arc<Entry>,
    pub(super) price: Resources,
}

impl Charge {
    /// The charge for the state machine to add; `None` when it cannot read the amounts.
    pub(super) fn ordered(&self, demand: &Demand) -> Option<raft_state::Charge> {
        let Parsed { account, usage } = &*parsed(&self.over);
        let item = |(resource, amount): (&str, Quantity)| {
            let limit = demand.limit(account, resource).and_then(amount_of);
            let limit = limit.map_or(Amount::BILLIONTHS_MAX, |limit| limit.billionths);
            Some(ChargeItem { resource: resource.to_owned(), amount: amount_of(amount)?, limit })
        };
        usage.as_ref()?.charge(self.price.iter().map(item).collect::<Option<_>>()?)
    }

    /// The quota with its new usage.
    pub(super) fn quota(&self) -> ResourceQuota {
        parsed(&self.over).account.charged(&self.price)
    }

    /// The command that writes `quota` over the version that is charged.
    pub(super) fn command(
        &self,
        api: &Api,
        epoch: Option<Epoch>,
        quota: &ResourceQuota,
    ) -> Result<ObjectCommand, WriteError> {
        let key = self.over.key_bytes();
        let encoded =
            codec::encode(&RESOURCE_QUOTA, quota.json()).map_err(WriteError::OnSnapshot)?;
        let action = Action::Put(encoded.payload(&RESOURCE_QUOTA, &key, &*api.config.keyring));
        Ok(ObjectCommand { key, epoch, expect: Expect::At(self.over.mod_revision), action })
    }
}

/// `None` when it is negative, or far above the largest amount.
fn amount_of(quantity: Quantity) -> Option<Amount> {
    let notation = match quantity.format() {
        Format::Decimal => Notation::Decimal,
        Format::Binary => Notation::Binary,
        Format::Exponent => Notation::Exponent,
    };
    Some(Amount { billionths: quantity.billionths()?.try_into().ok()?, notation })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_machine_adds_as_quantities_do() {
        let numbers = [
            0,
            1,
            5,
            24,
            512,
            999,
            1000,
            1023,
            1024,
            1500,
            3072,
            1_000_000,
            1_048_576,
            u64::MAX >> 1,
        ];
        let suffixes = [
            "n", "u", "m", "", "k", "M", "T", "E", "Ki", "Mi", "Gi", "Ei", "e-3", "e3", "e4", "e12",
        ];
        let texts =
            numbers.iter().flat_map(|number| suffixes.map(|suffix| format!("{number}{suffix}")));
        let amounts: Vec<_> =
            texts.filter_map(|text| Some((Amount::parse(&text)?, Quantity::of(&text)))).collect();
        assert!(amounts.len() > 180, "{}", amounts.len());
        for (used, quantity) in &amounts {
            for (_, price) in &amounts {
                let expected = quantity.plus(*price);
                let expected =
                    (expected <= Quantity::from_value(i64::MAX)).then(|| expected.to_string());
                let sum = used.plus(amount_of(*price).unwrap());
                assert_eq!(sum.map(|sum| sum.to_string()), expected, "{quantity} + {price}");
            }
        }
    }
}
