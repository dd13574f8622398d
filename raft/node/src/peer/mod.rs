//! The client side of the peer protocol: how this member reaches the others, and what it knows of
//! them.

use std::sync::Arc;

use raft_state::store::StoreStatus;
use tokio::sync::watch;

use crate::peer::connections::Peers;
use crate::peer::state_transfer::StateSender;

pub(crate) mod address_book;
pub(crate) mod certificates;
pub(crate) mod connections;
pub(crate) mod convert;
pub(crate) mod discovery;
pub(crate) mod disk_reports;
pub(crate) mod followers;
pub(crate) mod headers;
pub(crate) mod heartbeat_stream;
pub(crate) mod hello;
pub(crate) mod identity;
pub(crate) mod network;
pub(crate) mod pause;
pub(crate) mod prewarm;
pub(crate) mod request_stream;
pub(crate) mod service;
pub(crate) mod snapshot_sender;
pub(crate) mod snapshot_transfer;
pub(crate) mod state_push;
pub(crate) mod state_transfer;
pub(crate) mod stored_logs;
pub(crate) mod transport;

/// Starts to follow the membership's addresses, and to keep connections to the voters open.
pub(crate) fn start(
    peers: &Arc<Peers>,
    status: &watch::Receiver<StoreStatus>,
    states: StateSender,
) {
    tokio::spawn(peers.clone().follow_membership(status.clone()));
    if peers.has_connections() {
        tokio::spawn(prewarm::keep_connected(peers.clone(), status.clone(), states));
    }
}
