//! The API of one member: what all requests share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use api_cache::{CACHE, Cache};
use api_schema::apply::ShapeCache;
use raft_state::store::Store;

use crate::access::first_attempt::Pauses;
use crate::audit::buffer::AuditBuffer;
use crate::authentication::state::AuthenticationState;
use crate::authorization::state::AuthorizationState;
use crate::discovery::openapi_writer::OpenApiWriter;
use crate::flow_control::configuration::FlowControl;
use crate::request::allowance::Tenants;
use crate::storage::conflict_queue::ConflictQueues;
use crate::storage::lazy_index::LazyIndex;
use crate::storage::pods_by_node::PodsByNode;
use crate::storage::quota_queue::QuotaQueues;
use crate::storage::watch_index::WatchIndex;
use crate::{Config, Metrics};

/// The API over a store. A process has one.
pub struct Api {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) config: Config,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) authentication: AuthenticationState,
    pub(crate) authorization: AuthorizationState,
    pub(crate) first_attempts: Pauses,
    pub(crate) audit: AuditBuffer,
    pub(crate) flow_control: Arc<FlowControl>,
    pub(crate) watch_index: WatchIndex,
    pub(crate) pods_by_node: LazyIndex<PodsByNode>,
    /// Set once the objects of every cluster were seen. Deleting them later does not make this
    /// member unready.
    pub(crate) bootstrapped: AtomicBool,
    /// The cache of derived data, which the controllers use too.
    pub cache: &'static Cache,
    pub(crate) openapi: Arc<OpenApiWriter>,
    pub(crate) conflict_queues: ConflictQueues,
    pub(crate) quota_queues: QuotaQueues,
    pub(crate) tenants: Tenants,
    pub(crate) shapes: ShapeCache,
}

impl Api {
    pub fn new(store: Arc<dyn Store>, config: Config) -> Arc<Self> {
        let flow_control = Arc::new(FlowControl::new(config.access.seats));
        Arc::new(Self {
            tenants: Tenants::new(&config.memory),
            store,
            config,
            metrics: Arc::new(Metrics::new(flow_control.clone())),
            authentication: AuthenticationState::default(),
            authorization: AuthorizationState::default(),
            first_attempts: Pauses::default(),
            audit: AuditBuffer::default(),
            flow_control,
            watch_index: WatchIndex::default(),
            pods_by_node: LazyIndex::default(),
            bootstrapped: AtomicBool::new(false),
            cache: &CACHE,
            openapi: Arc::default(),
            conflict_queues: ConflictQueues::default(),
            quota_queues: QuotaQueues::default(),
            shapes: ShapeCache::default(),
        })
    }

    /// The counters of this member's API.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// The time in microseconds since the Unix epoch.
    pub fn now_us(&self) -> i64 {
        (self.config.now_us)()
    }
}
