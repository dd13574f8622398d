//! Relocation: a member that is started with other addresses than the membership has reports them
//! to the leader.
//!
//! The other members find it by themselves (`peer/discovery.rs`), but clients and joining members
//! use the addresses in the membership. An address that was set since (`etcdctl member update`)
//! stays as long as the member answers there: flags that are older do not undo it.

use std::time::Duration;

use raft_state::store::{Member, StoreStatus};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::members::admin::{AdminClient, AdminError};
use crate::peer::convert;
use crate::raft::types::Address;

/// How long one attempt may take, and how long until the next: the leader may be of an earlier
/// build, which does not know the request.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Reports the addresses that this member was started with, when the membership has others. Ends
/// once a leader has answered.
pub(crate) async fn announce(
    admin: AdminClient,
    started: Member,
    mut status: watch::Receiver<StoreStatus>,
) {
    loop {
        let is_ready = |status: &StoreStatus| {
            let is_listed = status.members.iter().any(|member| member.id == status.id);
            status.ready && status.leader.is_some() && is_listed
        };
        let Ok(ready) = status.wait_for(is_ready).await.map(|status| status.clone()) else {
            return;
        };
        let listed = ready.members.iter().find(|member| member.id == ready.id);
        if listed.is_none_or(|listed| addresses(listed) == addresses(&started)) {
            return;
        }

        let member = convert::member_to_pb(ready.id, &Address::from(&started));
        match admin.report_addresses(member, Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(()) | Err(AdminError::Stopping) => return,
            Err(AdminError::Refused(why) | AdminError::Unknown(why)) => {
                tracing::warn!("the membership keeps this member's old addresses: {why}");
                return;
            }
            Err(AdminError::DeadlineExceeded(_)) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}

fn addresses(member: &Member) -> [&String; 3] {
    [&member.peer_address, &member.api_address, &member.etcd_url]
}
