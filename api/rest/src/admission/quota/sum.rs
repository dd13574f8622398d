//! The charges of a transaction: each write must fit beside those before it.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_admission::quota::{Account, Demand};
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_types::core::ResourceQuota;
use raft_state::{Snapshot, Transaction};

use super::ledger::{Charge, parsed};
use crate::admission::request::Request;
use crate::request::Context;
use crate::{Api, Status};

/// The charges of some writes, at one revision.
pub(crate) struct QuotaSum {
    snapshot: Snapshot,
    /// By its key: each quota with its new usage, and the last charge to it.
    quotas: BTreeMap<Arc<[u8]>, (ResourceQuota, Charge)>,
    /// The charges for the state machine to add; `None` when it cannot read one of the quotas.
    ordered: Option<Vec<raft_state::Charge>>,
}

impl QuotaSum {
    pub(crate) fn at(snapshot: Snapshot) -> Self {
        Self { snapshot, quotas: BTreeMap::new(), ordered: Some(Vec::new()) }
    }

    /// Adds a write, or refuses it as REST does when a quota has no room.
    pub(crate) fn add(
        &mut self,
        context: &Context,
        name: &str,
        demand: &Demand,
    ) -> Result<(), Status> {
        let prefix = RESOURCE_QUOTA.key(&context.namespace, "");
        for entry in self.snapshot.range(prefix.as_bytes(), None) {
            let stored = parsed(entry);
            let charged = self.quotas.get(&entry.key).map(|(quota, _)| Account::of(quota));
            let account = charged.as_ref().unwrap_or(&stored.account);
            let refused = |refusal| Request::create(context, name).refused(refusal);
            let price = demand.price(account).map_err(refused)?;
            if price.is_empty() {
                continue;
            }

            let quota = account.charged(&price);
            let charge = Charge { over: entry.clone(), price };
            match (&mut self.ordered, charge.ordered(demand)) {
                (Some(all), Some(ordered)) => all.push(ordered),
                _ => self.ordered = None,
            }
            self.quotas.insert(entry.key.clone(), (quota, charge));
        }
        Ok(())
    }

    /// Adds the charges to a transaction, or else whole quotas after its objects.
    pub(crate) fn write_to(self, api: &Api, transaction: &mut Transaction) -> Result<(), Status> {
        if let Some(ordered) = self.ordered {
            transaction.charges = ordered;
            return Ok(());
        }
        for (quota, charge) in self.quotas.values() {
            let command = charge.command(api, None, quota);
            transaction.objects.push(command.map_err(|error| error.status(&RESOURCE_QUOTA, ""))?);
        }
        Ok(())
    }
}
