//! The tasks of a running member, and the queues that connect them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_state::store::{Store, StoreStatus};
use tokio::sync::{mpsc, watch};

use super::{Core, PeerPort};
use crate::config::NodeConfig;
use crate::election;
use crate::election::leader::LeaderView;
use crate::election::voter::Voter;
use crate::maintenance;
use crate::members;
use crate::membership_check;
use crate::membership_check::inquiry::Inquiry;
use crate::node::Node;
use crate::node::context::Context;
use crate::node::readiness::StatusPublisher;
use crate::peer;
use crate::peer::service::append::AppendContext;
use crate::peer::service::handlers::PeerHandlers;
use crate::peer::state_transfer::StateSender;
use crate::raft::types::{Address, NodeId};
use crate::repair;
use crate::repair::state_repair::StateRepair;
use crate::requests::leases;
use crate::requests::leases::request::LeaseQueue;
use crate::requests::propose;
use crate::requests::propose::byte_window::ByteWindow;
use crate::requests::propose::key_check::KeyCheck;
use crate::requests::propose::manager_window::ManagerWindow;
use crate::requests::read;
use crate::requests::read::read_index::ReadIndexQueue;
use crate::storage::data_directory::SharedParts;

/// Starts Raft and every task of this member. `founders` are given if it is to form the cluster.
///
/// Requests come from two sides, clients through the [`Node`] and peers through the
/// [`PeerHandlers`]. Both feed the same queues, and one task serves each queue.
pub(super) fn start(
    config: Arc<NodeConfig>,
    shared: SharedParts,
    core: Core,
    port: PeerPort,
    inquiry: Inquiry,
    founders: Option<BTreeMap<NodeId, Address>>,
) -> Arc<Node> {
    // What all tasks share.
    let (leader_sender, leader) = watch::channel(LeaderView::default());
    let (status_sender, status) = watch::channel(first_status(core.identity.member, &config));
    let membership_sender = watch::Sender::default();
    let context = Context {
        config,
        gate: inquiry.gate.clone(),
        raft: core.raft,
        peers: core.peers,
        reader: core.reader,
        applied: core.applied,
        backlog: core.backlog,
        leader,
        leader_contact: Arc::default(),
        status,
        is_damaged: Arc::default(),
        metrics: shared.metrics,
        exit: shared.hooks.exit,
    };
    let pending = shared.pending;
    let responder = maintenance::responder(&context, shared.hash_history, shared.hooks.faults);
    let confirmer = read::confirmer(&context, shared.pending_writes);

    // The queues.
    let (read_index, pending_reads) = ReadIndexQueue::new();
    let (leases, lease_requests) = LeaseQueue::new();
    let (batch, queued_proposals) = mpsc::unbounded_channel();
    let (router, proposals) = propose::router(&context, pending.clone(), batch.clone());
    let (broken, broken_streams) = mpsc::unbounded_channel();
    let (notify_timer, timer_events) = mpsc::unbounded_channel();
    let (reclaim, reclaim_requests) = mpsc::unbounded_channel();

    // The clients' side.
    let node = Arc::new_cyclic(|node: &Weak<Node>| Node {
        cluster_id: core.identity.cluster,
        context: context.clone(),
        pending,
        proposals,
        key_check: KeyCheck::default(),
        manager_window: Arc::new(ManagerWindow::new()),
        byte_window: ByteWindow::new(),
        read_index: read_index.clone(),
        leases: leases.clone(),
        reclaim,
        write_refusal: responder.write_refusal.clone(),
        is_stopping: Arc::default(),
        is_removed: Arc::default(),
        admin: members::admin(&context, read_index.clone(), shared.removed_ids, node.clone()),
        membership: membership_sender.subscribe(),
        closing: port.closing,
        ending: watch::Sender::new(false),
        watches_ended: watch::Sender::new(false),
        threads: Mutex::new(None),
    });

    // The peers' side.
    let voter = Arc::new(Voter::new(context.clone(), notify_timer));
    let states = StateSender {
        files: core.repaired.files.clone(),
        applied: context.applied.clone(),
        keyring: context.config.keyring.clone(),
    };
    let handlers = PeerHandlers {
        append: AppendContext {
            member: context.clone(),
            broken,
            disk_space: responder.disk_space.clone(),
            fence: responder.fence.clone(),
        },
        voter: voter.clone(),
        batch,
        manager_window: node.manager_window.clone(),
        read_index: read_index.clone(),
        votes: confirmer.votes.clone(),
        leases: leases.clone(),
        snapshots: core.snapshot_receiver,
        states: states.clone(),
        admin: node.admin.clone(),
        responder: responder.clone(),
        is_first_member: context.config.is_first_member(context.id()),
        had_entries: core.had_entries,
        birth: core.identity.birth,
    };
    let is_first = port.service.handlers.set(handlers).is_ok();
    debug_assert!(is_first, "a port serves one member");

    // The tasks. They hold the node weakly, so that dropping it stops them.
    context.raft.run();
    let publisher = StatusPublisher {
        context: context.clone(),
        read_index: read_index.clone(),
        write_refusal: node.write_refusal.clone(),
        status: status_sender,
        membership: membership_sender,
        leader: leader_sender,
        is_stopping: node.is_stopping.clone(),
        is_removed: node.is_removed.clone(),
        won_term: 0,
    };
    let store: Weak<dyn Store> = Arc::<Node>::downgrade(&node);
    let fence = responder.fence.clone();
    let is_removed = node.is_removed.clone();
    let manager_window = node.manager_window.clone();
    tokio::spawn(publisher.run());
    repair::start(&context, &node.admin, fence.clone(), core.damage_reports);
    tokio::spawn(membership_check::running::run(context.clone(), inquiry, fence, is_removed));
    propose::start(&context, router, queued_proposals, manager_window);
    maintenance::start(&context, core.maintained, responder, store.clone(), reclaim_requests);
    StateRepair::start(&context, core.repaired, store.clone());
    tokio::spawn(confirmer.run(pending_reads));
    election::start(&context, voter, timer_events, broken_streams);
    peer::start(&context.peers, &context.status, states);
    members::start(&context, &node.admin, founders);
    leases::start(&context, store, node.boot_id(), read_index, &leases, lease_requests);
    node
}

fn first_status(id: NodeId, config: &NodeConfig) -> StoreStatus {
    StoreStatus { id, name: config.name.clone(), is_catching_up: true, ..StoreStatus::default() }
}
