//! Range requests, at the latest or an earlier revision.

use std::time::{Duration, Instant};

use api_memory::{PastError, Reservation, Stage};
use api_proto::etcd::etcdserverpb as pb;
use raft_state::store::{PastRead, PastState, ReadError};
use raft_state::txn::{Bounds, RangeRead, RangeResult, Sort};
use raft_state::{Revision, Snapshot};

use super::{requests, responses, validation};
use crate::EtcdApi;
use crate::grpc::LazyMessage;
use crate::status::Status;

/// How long a serializable read waits for a revision that this member has not applied: some heartbeats.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

impl EtcdApi {
    pub(crate) async fn range(&self, request: pb::RangeRequest, deadline: Instant) -> Result<LazyMessage, Status> {
        validation::range(&request)?;
        let read = requests::range(&request);
        let latest = self.latest_for(read.revision, request.serializable, deadline).await?;
        let current = latest.revision();
        if read.keys.is_single() && read.revision.is_none() {
            return Ok(responses::range(read.read(&latest), &request, self.header(current)));
        }
        let (found, room) = Box::pin(self.read_range(&read, &latest, None, deadline)).await?;
        let mut response = responses::range(found, &request, self.header(current));
        response.room = Some(room);
        Ok(response)
    }

    /// The latest state, for a read at a revision. A serializable read may have a revision from another member that this one
    /// has not applied yet, as the STM of etcd's client does. It is a future revision only if the leader confirms it.
    pub(crate) async fn latest_for(
        &self,
        revision: Option<Revision>,
        serializable: bool,
        deadline: Instant,
    ) -> Result<Snapshot, Status> {
        let latest = self.latest(serializable, deadline).await?;
        if !serializable || revision.is_none_or(|revision| revision <= latest.revision()) {
            return Ok(latest);
        }
        // Without a leader this member's own state decides.
        let confirmed = self.latest(false, deadline.min(Instant::now() + CATCH_UP_TIMEOUT)).await;
        Ok(confirmed.unwrap_or(latest))
    }

    /// Reads a range at its revision. Of an old revision it loads only the values that decide the result.
    pub(super) async fn read_range(
        &self,
        read: &RangeRead,
        latest: &Snapshot,
        room: Option<Reservation>,
        deadline: Instant,
    ) -> Result<(RangeResult, Reservation), Status> {
        let revision = read.revision.unwrap_or(latest.revision());
        let mut past = PastRead::of(read.keys.clone(), revision);
        if read.count_only {
            past.limit = 0;
        } else if read.limit > 0 && read.sort == Sort::default() && read.bounds == Bounds::default() {
            // One more key tells whether there are more.
            past.limit = usize::try_from(read.limit).unwrap_or(usize::MAX).saturating_add(1);
        }
        let (state, mut room) = self.state_at(latest, past, room, deadline).await?;
        let find = || {
            let found = read.read(&state.snapshot);
            let bytes = self.account.selection_bytes(&found.entries);
            (found, bytes)
        };
        let found = room.add_made(deadline, find).await?;
        Ok((RangeResult { count: state.count.map_or(found.count, |count| count as u64), ..found }, room))
    }

    /// A part of the state at a revision. `room` is what the request holds already, and grows.
    ///
    /// # Errors
    /// When the revision is compacted, or after that of `latest`.
    pub(crate) async fn state_at(
        &self,
        latest: &Snapshot,
        read: PastRead,
        room: Option<Reservation>,
        deadline: Instant,
    ) -> Result<(PastState, Reservation), Status> {
        let room = room.unwrap_or_else(|| self.account.empty(Stage::Selection));
        let revision = read.revision;
        if revision > latest.revision() {
            return Err(Status::FUTURE_REVISION);
        }
        if revision < latest.compacted() {
            return Err(Status::COMPACTED);
        }
        if revision == latest.revision() {
            return Ok((PastState::whole(latest.clone()), room));
        }
        match room.read_past(&*self.store, read, deadline).await {
            Ok(state) => Ok(state),
            // It was compacted meanwhile.
            Err(PastError::Read(ReadError::Compacted { .. })) => Err(Status::COMPACTED),
            Err(PastError::Read(error)) => Err(error.into()),
            Err(PastError::NoRoom(refusal)) => Err(refusal.into()),
        }
    }
}
