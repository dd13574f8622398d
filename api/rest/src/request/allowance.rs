//! A tenant's allowance: a bound on the requests and the memory that one user holds on this master at once.
//!
//! Flow control shares processor time, and lets go of a request when its response begins. The allowance also covers bodies that
//! arrive slowly, open watches, and responses that are not read. Beyond it a request gets 429 and a stream is ended.
//! Administrators have no bound.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use api_json::Value;
use api_kinds::core::node::NODE;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_state::store::Store;

use crate::{Identity, Status};

/// Open requests and watches of a tenant. An operator has tens, a UI for a hundred people thousands.
const REQUESTS: Limit = Limit { base: 5000, per_node: 32, what: "open requests and watches" };
/// Bytes of a tenant: twenty bodies of the largest size.
const BYTES: Limit = Limit { base: 128 << 20, per_node: 256 << 10, what: "data in open requests and responses" };
/// The most that one decoded object counts for, so that no request exceeds the allowance by itself.
const DECODED_BYTES_MAX: usize = 32 << 20;

/// A bound that grows with the cluster, because the pods of a DaemonSet share one identity.
struct Limit {
    base: usize,
    per_node: usize,
    what: &'static str,
}

tokio::task_local! {
    /// What the request that is being served holds until its handler returns.
    static CURRENT: RefCell<Held>;
}

/// The tenants that hold something.
#[derive(Default)]
pub(crate) struct Tenants(Mutex<HashMap<Box<str>, Weak<Tenant>>>);

struct Tenant {
    store: Arc<dyn Store>,
    requests: AtomicUsize,
    bytes: AtomicUsize,
}

/// A share of a tenant's allowance, given back when it is dropped. The default is an administrator's, and counts nothing.
#[derive(Default)]
pub(crate) struct Held {
    tenant: Option<Arc<Tenant>>,
    requests: usize,
    bytes: usize,
}

/// The ServiceAccounts of a namespace are one tenant, for whoever has one of them can usually make more. Those of the
/// cluster's own components are not.
fn tenant_name(user: &str) -> &str {
    match user.strip_prefix("system:serviceaccount:") {
        Some(account) if !account.starts_with("kube-system:") => user.rsplit_once(':').map_or(user, |(name, _)| name),
        _ => user,
    }
}

impl Tenants {
    /// Counts a request.
    pub(crate) fn admit(&self, store: &Arc<dyn Store>, identity: &Identity) -> Result<Held, Status> {
        if identity.is_administrator() {
            return Ok(Held::default());
        }
        let tenant = self.named(store, tenant_name(&identity.user));
        let before = tenant.requests.fetch_add(1, Relaxed);
        let held = Held { tenant: Some(tenant.clone()), requests: 1, bytes: 0 };
        tenant.check(before, &REQUESTS)?;
        tenant.check(tenant.bytes.load(Relaxed), &BYTES)?;
        Ok(held)
    }

    fn named(&self, store: &Arc<dyn Store>, name: &str) -> Arc<Tenant> {
        let mut tenants = self.0.lock();
        if let Some(tenant) = tenants.get(name).and_then(Weak::upgrade) {
            return tenant;
        }
        // Cleaning only before the table would grow costs a constant for each insertion.
        if tenants.len() == tenants.capacity() {
            tenants.retain(|_, tenant| tenant.strong_count() > 0);
            let live = tenants.len();
            tenants.reserve(live);
        }
        let tenant = Arc::new(Tenant { store: store.clone(), requests: 0.into(), bytes: 0.into() });
        tenants.insert(name.into(), Arc::downgrade(&tenant));
        tenant
    }
}

impl Tenant {
    fn check(&self, used: usize, limit: &Limit) -> Result<(), Status> {
        let nodes = || self.store.snapshot().count(NODE.key_prefix().as_bytes());
        if used < limit.base || used < limit.base + limit.per_node * nodes() {
            return Ok(());
        }
        let message = format!("Too many requests: this user has reached the limit of {}", limit.what);
        Err(Status::too_many_requests(&message, Some(1)))
    }
}

impl Held {
    /// Whether it counts at all.
    pub(crate) fn is_counted(&self) -> bool {
        self.tenant.is_some()
    }

    /// An empty share of the same tenant.
    pub(crate) fn sibling(&self) -> Self {
        Self { tenant: self.tenant.clone(), requests: 0, bytes: 0 }
    }

    /// Sets the bytes of this share. It may grow while the tenant is below its limit.
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Status> {
        let Some(tenant) = &self.tenant else { return Ok(()) };
        if bytes > self.bytes {
            tenant.check(tenant.bytes.load(Relaxed), &BYTES)?;
            tenant.bytes.fetch_add(bytes - self.bytes, Relaxed);
        } else {
            tenant.bytes.fetch_sub(self.bytes - bytes, Relaxed);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Adds bytes to this share.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        self.resize(self.bytes.saturating_add(bytes))
    }

    /// Adds bytes that exist already, even beyond the limit.
    pub(crate) fn force(&mut self, bytes: usize) {
        if let Some(tenant) = &self.tenant {
            tenant.bytes.fetch_add(bytes, Relaxed);
            self.bytes += bytes;
        }
    }

    /// Takes over the place of the request among the tenant's open ones, for a stream that outlives its response.
    pub(crate) fn count_as_request(&mut self) {
        if let Some(tenant) = &self.tenant {
            tenant.requests.fetch_add(1, Relaxed);
            self.requests += 1;
        }
    }

    /// The same bytes, which keep this share until their last user drops them.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        struct Owner(Bytes, #[expect(dead_code, reason = "kept for its drop")] Held);
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        if self.is_counted() { Bytes::from_owner(Owner(bytes, self)) } else { bytes }
    }

    /// Runs the handler of the request that this share counts, with [`current`] and [`hold`] at its service.
    pub(crate) fn scope<F: Future>(&self, handler: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(RefCell::new(self.sibling()), handler)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(tenant) = &self.tenant {
            tenant.requests.fetch_sub(self.requests, Relaxed);
            tenant.bytes.fetch_sub(self.bytes, Relaxed);
        }
    }
}

/// An empty share of the tenant whose request is being served. A controller's call has none, and counts nothing.
pub(crate) fn current() -> Held {
    CURRENT.try_with(|held| held.borrow().sibling()).unwrap_or_default()
}

/// Counts an object that the request has decoded, until its handler returns.
pub(crate) fn hold(object: &Value) -> Result<(), Status> {
    CURRENT.try_with(|held| grow_by_object(&mut held.borrow_mut(), object)).unwrap_or(Ok(()))
}

/// Counts an object that the request has decoded, until the share is dropped.
pub(crate) fn share_of(object: &Value) -> Result<Held, Status> {
    let mut held = current();
    grow_by_object(&mut held, object).map(|()| held)
}

fn grow_by_object(held: &mut Held, object: &Value) -> Result<(), Status> {
    if held.is_counted() { held.grow(footprint(object).min(DECODED_BYTES_MAX)) } else { Ok(()) }
}

/// About the bytes that a value takes in memory: up to thirty times those of its text.
fn footprint(value: &Value) -> usize {
    const FIELD_BYTES: usize = size_of::<(api_json::Text, Value)>();
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(|item| size_of::<Value>() + footprint(item)).sum(),
        Value::Object(fields) => {
            let contents: usize = fields.iter().map(|(name, value)| name.len() + footprint(value)).sum();
            contents + FIELD_BYTES * fields.len().max(4)
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_of_a_namespace_are_one_tenant() {
        for (user, expected) in [
            ("jane", "jane"),
            ("system:node:n1", "system:node:n1"),
            ("system:serviceaccount:shop:a", "system:serviceaccount:shop"),
            ("system:serviceaccount:kube-system:coredns", "system:serviceaccount:kube-system:coredns"),
        ] {
            assert_eq!(tenant_name(user), expected);
        }
    }
}
