//! Removal check: a member that hears no leader asks the others whether it was removed.
//!
//! The log does not tell a removed member, for the leader stops sending to it. The configured peers are asked too: a
//! member that was removed before it got any log entry knows no others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_state::store::StoreStatus;
use tokio::sync::watch;

use crate::config::NodeConfig;
use crate::peer::connections::Peers;
use crate::peer::hello::hello;
use crate::types::MemberAddress;

/// Interval between checks.
const CHECK_EVERY: Duration = Duration::from_millis(300);

/// The first members and the peers in the configuration.
pub(crate) fn configured_peers(config: &NodeConfig) -> Vec<MemberAddress> {
    let first = config.initial_members.iter().map(|member| (member.id, member.peer_address.clone()));
    first.chain(config.peers.iter().map(|address| (0, address.clone()))).collect()
}

/// The members to ask, each address once. Where the membership and the configuration have different ids for an address,
/// that of the membership counts.
pub(crate) fn others(
    members: impl Iterator<Item = MemberAddress>,
    configured: &[MemberAddress],
    id: u64,
) -> Vec<MemberAddress> {
    let mut others: Vec<MemberAddress> = members.collect();
    for other in configured {
        if others.iter().all(|(_, address)| *address != other.1) {
            others.push(other.clone());
        }
    }
    others.retain(|(other, _)| *other != id);
    others
}

/// Runs until this member stops, or learns that it was removed.
pub(crate) async fn watch(
    peers: Arc<Peers>,
    configured: Vec<MemberAddress>,
    mut status: watch::Receiver<StoreStatus>,
    is_removed: Arc<AtomicBool>,
    mut closed: watch::Receiver<bool>,
) {
    let mut ticks = tokio::time::interval(CHECK_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => return,
            _ = ticks.tick() => {}
        }
        let now = status.borrow().clone();
        if now.ready {
            if status.wait_for(|now| !now.ready).await.is_err() {
                return;
            }
            continue;
        }
        let headers = &peers.headers;
        let members = now.members.iter().map(|m| (m.id, m.peer_address.clone()));
        for (other, address) in others(members, &configured, headers.id) {
            let answer = hello(&peers, &headers.cluster, headers.id, 0, other, &address).await;
            if answer.is_ok_and(|answer| answer.removed) {
                tracing::error!(
                    id = headers.id,
                    "this member was removed from the cluster; its id cannot be used again"
                );
                is_removed.store(true, Ordering::Release);
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_other_address_is_asked_once() {
        let other = |id, port: &str| (id, format!("h:{port}"));
        let check =
            |members: Vec<MemberAddress>, configured: &[MemberAddress], expected: &[MemberAddress], why: &str| {
                assert_eq!(others(members.into_iter(), configured, 4), expected, "{why}");
            };
        check(vec![other(1, "1"), other(4, "4")], &[], &[other(1, "1")], "from the membership");
        check(vec![], &[other(0, "1"), other(0, "2")], &[other(0, "1"), other(0, "2")], "no membership yet");
        check(
            vec![other(9, "1")],
            &[other(1, "1"), other(2, "2")],
            &[other(9, "1"), other(2, "2")],
            "another member listens there",
        );
        check(vec![other(4, "4")], &[other(0, "4"), other(3, "3")], &[other(3, "3")], "its own address");
    }
}
