//! A tenant's allowance: its open requests on this master, and its account in the pool of request memory.
//!
//! Flow control shares processor time, and lets go of a request when its response begins. The allowance also covers bodies that
//! arrive slowly, open watches, and responses that are not read. Administrators share an account, and may open any number.

use std::sync::Arc;
use std::time::Instant;

use api_kinds::core::node::NODE;
use api_memory::{Account, OpenRequest, Pool, Reservation, SMALL_BYTES_MAX, Stage};
use parking_lot::Mutex;
use raft_state::store::Store;

use crate::{Identity, Status};

/// Open requests and watches of a tenant. An operator has tens, a UI for a hundred people thousands.
const REQUESTS_MAX: usize = 5000;
/// The same while the master nears its memory limit. Each takes some kilobytes that are not reserved.
const REQUESTS_MAX_UNDER_PRESSURE: usize = 200;
/// Both grow with the cluster, because the pods of a DaemonSet share one identity.
const REQUESTS_PER_NODE: usize = 32;
/// What a tenant may hold in each stage, however large the master is: forty bodies of the largest size.
const STAGE_BYTES_MAX: usize = 128 << 20;

tokio::task_local! {
    /// The request that is being served.
    static CURRENT: Arc<RequestMemory>;
}

/// The accounts of an API's clients.
pub(crate) struct Tenants {
    pool: Arc<Pool>,
    administrators: Account,
    /// The account of calls from within this process.
    controllers: Account,
}

/// What one request holds.
pub(crate) struct RequestMemory {
    open: OpenRequest,
    pub(crate) deadline: Instant,
    _head: Option<Reservation>,
    /// `None` until the body is read.
    pub(crate) body: Mutex<Option<Reservation>>,
    /// What the stored object that the request changes takes when it is decoded. It is reserved together with the body.
    pub(crate) stored_bytes: usize,
    work: Mutex<Option<Reservation>>,
}

/// The ServiceAccounts of a namespace are one tenant, for whoever has one of them can usually make more. Those of the
/// cluster's own components are not.
pub(super) fn tenant_name(user: &str) -> &str {
    match user.strip_prefix("system:serviceaccount:") {
        Some(account) if !account.starts_with("kube-system:") => user.rsplit_once(':').map_or(user, |(name, _)| name),
        _ => user,
    }
}

impl Tenants {
    pub(crate) fn new(pool: &Arc<Pool>) -> Self {
        Self { pool: pool.clone(), administrators: pool.account(), controllers: pool.account() }
    }

    /// Counts a request.
    pub(crate) fn admit(&self, store: &dyn Store, identity: &Identity) -> Result<OpenRequest, Status> {
        if identity.is_administrator() {
            return Ok(self.administrators.open_request());
        }
        let open = self.pool.account_of(tenant_name(&identity.user), STAGE_BYTES_MAX).open_request();
        let base = if self.pool.is_under_pressure() { REQUESTS_MAX_UNDER_PRESSURE } else { REQUESTS_MAX };
        let nodes = || store.snapshot().count(NODE.key_prefix().as_bytes());
        if open.others < base || open.others < base + REQUESTS_PER_NODE * nodes() {
            return Ok(open);
        }
        let message = "Too many requests: this user has reached the limit of open requests and watches";
        Err(Status::too_many_requests(message, Some(1)))
    }

    /// The account of the request that is being served.
    pub(crate) fn current(&self) -> Account {
        CURRENT.try_with(|request| request.account().clone()).unwrap_or_else(|_| self.controllers.clone())
    }
}

impl RequestMemory {
    /// A small head is not reserved: a watch would keep that part of the reserve for an hour.
    pub(crate) fn new(
        open: OpenRequest,
        head_bytes: usize,
        stored_bytes: usize,
        deadline: Instant,
    ) -> Result<Arc<Self>, Status> {
        let mut head = None;
        if head_bytes > SMALL_BYTES_MAX {
            head.insert(open.account.empty(Stage::Body)).try_grow_to(head_bytes)?;
        }
        Ok(Arc::new(Self { open, deadline, _head: head, body: Mutex::default(), stored_bytes, work: Mutex::default() }))
    }

    pub(crate) fn account(&self) -> &Account {
        &self.open.account
    }

    /// Runs the request's handler, with [`current`] and [`reserve_work`] at its service.
    pub(crate) fn scope<F: Future>(self: &Arc<Self>, handler: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), handler)
    }

    /// Releases the body after the handler has returned, and returns the reservation that covers the response.
    pub(crate) fn finish(&self) -> Reservation {
        self.body.lock().take();
        self.work.lock().take().unwrap_or_else(|| self.account().empty(Stage::Work))
    }
}

/// The request that is being served. A controller's call has none.
pub(crate) fn current() -> Option<Arc<RequestMemory>> {
    CURRENT.try_with(Arc::clone).ok()
}

/// Reserves what the handler works on, until its response has room. It replaces the request's earlier reservation.
pub(crate) async fn reserve_work(bytes: usize) -> Result<(), Status> {
    let Some(request) = current() else { return Ok(()) };
    request.work.lock().take();
    let work = request.account().reserve(Stage::Work, bytes, request.deadline).await?;
    *request.work.lock() = Some(work);
    Ok(())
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
