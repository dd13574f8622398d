//! The election of a location's writer: of the connected masters that share it, the leader, or else
//! the one with the lowest id.
//!
//! A bucket always counts as shared with the leader. A follower that stays in doubt writes too,
//! because two writers lose nothing.

use std::sync::Arc;
use std::time::Duration;

use raft_state::store::{MemberKind, StoreStatus};

use super::claims::Claims;
use crate::plan::BackupContext;
use crate::status::BackupOperation;
use crate::target::BackupTarget;

/// The pause between two rounds. A follower takes a directory over after four, so within ten
/// seconds.
const ROUND: Duration = Duration::from_secs(2);

/// Runs until the store ends.
pub(super) async fn run(context: Arc<BackupContext>) {
    let mut claims = match &context.plan.target {
        BackupTarget::Directory(directory) => Some(Claims::new(directory, &context.source.cluster)),
        BackupTarget::S3(_) => None,
    };
    let mut store = context.store.status();
    loop {
        let status = store.borrow_and_update().clone();
        let has_changed = |latest: &StoreStatus| {
            (latest.term, latest.leader, latest.leads, latest.ready)
                != (status.term, status.leader, status.leads, status.ready)
                || latest.members != status.members
        };
        tokio::select! {
            biased;
            changed = store.wait_for(has_changed) => if changed.is_err() { return },
            never = elect(&context, &status, claims.as_mut()) => never,
        }
    }
}

/// Keeps the writer current while the leader and the members stay the same.
async fn elect(context: &BackupContext, status: &StoreStatus, claims: Option<&mut Claims>) -> ! {
    let member = |id: u64| status.members.iter().find(|member| member.id == id);
    let set_writer = |id: Option<u64>| {
        let name = id.and_then(member).map(|writer| writer.name.clone());
        context.status.set_writer(name.unwrap_or_default());
        let writes = id == Some(status.id);
        if context.writes.send_if_modified(|wrote| std::mem::replace(wrote, writes) != writes) {
            tracing::debug!(writer = id, "the backup location has another writer");
        }
    };

    // A read replica lacks the CA's key, so its backups would not restore the cluster.
    let is_master = member(status.id)
        .is_some_and(|own| matches!(own.kind, MemberKind::Master | MemberKind::Standby));
    // The leader, if this master is a follower that could write in its place.
    let followed = match status.leader {
        Some(leader) if leader != status.id && status.ready && is_master => member(leader),
        _ => None,
    };
    if !status.leads && followed.is_none() {
        tracing::debug!(
            is_master,
            is_ready = status.ready,
            leader = status.leader,
            "this member cannot write backups"
        );
    }
    if status.leads {
        set_writer(Some(status.id));
    } else if followed.is_none() || claims.is_none() {
        set_writer(followed.map(|leader| leader.id));
    }

    let claims = match claims {
        Some(claims) if status.members.len() > 1 => claims,
        _ => {
            context.status.set_result(BackupOperation::Election, None);
            std::future::pending().await
        }
    };

    let mut is_first = true;
    loop {
        let exchanged = claims.exchange(status, status.leads || followed.is_some()).await;
        if exchanged.is_ok() && is_first {
            is_first = false;
            claims.presume_live();
        }
        if let Some(leader) = followed
            && exchanged.is_ok()
        {
            // The leader sorts first, then the lowest id.
            let writer = claims.live().chain([status.id]).min_by_key(|id| (*id != leader.id, *id));
            set_writer(writer);
        }

        let failure = exchanged
            .err()
            .map(|error| format!("this master cannot use the backup location: {error:#}"));
        context.status.set_result(BackupOperation::Election, failure);
        tokio::time::sleep(ROUND).await;
    }
}
