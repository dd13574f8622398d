//! Cluster membership: members that join, vote, leave, and come back after a disaster.
//!
//! An administrator sets the *kind* that a member is meant to be. It is replicated in the
//! membership itself. The leader's autopilot brings the voters in line with the kinds, one safe
//! change at a time, whichever member leads. So every request is idempotent, and a crash during one
//! leaves nothing to clean up.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use raft_state::store::Store;

use crate::members::admin::AdminClient;
use crate::members::admin_handler::AdminHandler;
use crate::members::membership_changes::MembershipChanges;
use crate::members::observer::ClusterObserver;
use crate::members::step_down_permit::StepDownPermit;
use crate::node::context::Context;
use crate::raft::types::Address;
use crate::storage::state::removed_ids::RemovedIds;

pub(crate) mod admin;
pub(crate) mod admin_handler;
pub(crate) mod autopilot;
pub(crate) mod autopilot_plan;
pub(crate) mod bootstrap;
pub(crate) mod feature_level;
pub(crate) mod kind_change;
pub(crate) mod membership_changes;
pub(crate) mod observer;
pub(crate) mod recover;
pub(crate) mod relocation;
pub(crate) mod removal;
pub(crate) mod restore;
pub(crate) mod step_down_permit;

/// Makes the client for requests about the membership. `store` is this member itself, through which
/// new ids are allocated.
pub(crate) fn admin(
    context: &Context,
    removed_ids: RemovedIds,
    store: Weak<dyn Store>,
) -> AdminClient {
    let Context { config, raft, peers, leader, status, .. } = context.clone();
    let handler = AdminHandler {
        raft: raft.clone(),
        peers: peers.clone(),
        changes: Arc::new(MembershipChanges::new(raft.clone())),
        observer: Arc::new(ClusterObserver::new(raft)),
        removed_ids,
        policy: config.autopilot,
        step_down_permit: StepDownPermit::default(),
    };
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
    let changes = admin.handler.changes.clone();
    let observer = admin.handler.observer.clone();
    tokio::spawn(autopilot::run(context.clone(), changes, observer));
    if peers.has_connections() {
        tokio::spawn(relocation::announce(admin.clone(), config.this_member(), status.clone()));
    }
    if let Some(members) = first_members {
        tokio::spawn(bootstrap::form_cluster(raft, members));
    }
}
