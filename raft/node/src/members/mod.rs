//! Cluster membership: members that join, vote, leave, and come back after a disaster.
//!
//! An administrator sets the *kind* that a member is meant to be. It is replicated in the
//! membership itself. The leader's autopilot brings the voters in line with the kinds, one safe
//! change at a time, whichever member leads. So every request is idempotent, and a crash during one
//! leaves nothing to clean up.
//!
//! The leader decides everything about its members from `view.rs`. `orders.rs` decides a request,
//! `autopilot_plan.rs` the next step, and `executor.rs` carries out both.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use raft_state::store::Store;

use crate::members::admin::AdminClient;
use crate::members::admin_handler::AdminHandler;
use crate::members::executor::Executor;
use crate::node::context::Context;
use crate::raft::types::Address;
use crate::requests::read::read_index::ReadIndexQueue;
use crate::storage::state::removed_ids::RemovedIds;

pub(crate) mod admin;
pub(crate) mod admin_handler;
pub(crate) mod autopilot;
pub(crate) mod autopilot_plan;
pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod executor;
pub(crate) mod feature_level;
pub(crate) mod kind_change;
pub(crate) mod orders;
pub(crate) mod recover;
pub(crate) mod relocation;
pub(crate) mod removal;
pub(crate) mod restore;
pub(crate) mod status;
pub(crate) mod view;

/// Makes the client for requests about the membership. `store` is this member itself, through which
/// new ids are allocated.
pub(crate) fn admin(
    context: &Context,
    read_index: ReadIndexQueue,
    removed_ids: RemovedIds,
    store: Weak<dyn Store>,
) -> AdminClient {
    let Context { peers, leader, status, .. } = context.clone();
    let executor = Executor::new(context.clone(), read_index);
    let handler = AdminHandler { context: context.clone(), executor, removed_ids };
    AdminClient { id: context.id(), handler: Arc::new(handler), peers, leader, status, store }
}

/// Starts autopilot, and tells the leader of new addresses; and forms the cluster when
/// `first_members` are given.
pub(crate) fn start(
    context: &Context,
    admin: &AdminClient,
    first_members: Option<BTreeMap<u64, Address>>,
) {
    let Context { config, raft, peers, status, .. } = context.clone();
    tokio::spawn(autopilot::run(admin.handler.clone()));
    if peers.has_connections() {
        tokio::spawn(relocation::announce(admin.clone(), config.this_member(), status.clone()));
    }
    if let Some(members) = first_members {
        tokio::spawn(bootstrap::form_cluster(raft, members));
    }
}
