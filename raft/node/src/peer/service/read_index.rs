//! Answers to requests for a read index: from followers to their leader, and from a leader to its
//! partner.

use std::time::Duration;

use raft_proto::peer as pb;
use tonic::Status;

use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::requests::read::pair::VoteCache;
use crate::requests::read::read_index::ReadIndexQueue;

/// Answers the requests of one stream.
pub(crate) struct ReadIndexHandler {
    pub(crate) votes: VoteCache,
    pub(crate) headers: MessageHeaders,
    pub(crate) queue: ReadIndexQueue,
}

impl ReadIndexHandler {
    pub(crate) async fn answer(
        &self,
        request: pb::ReadIndexRequest,
    ) -> Result<pb::ReadIndexResponse, Status> {
        let from = self.headers.check(request.header.as_ref())?;
        let refusal = pb::ReadIndexResponse {
            header: self.headers.to(from),
            ..pb::ReadIndexResponse::default()
        };
        let Some(own) = self.votes.current().await else { return Ok(refusal) };
        let vote = convert::vote_from_pb(request.vote.as_ref())?.leader_id;

        // A sender that has voted for itself is a leader, and asks whether this member follows it.
        if vote.node_id == from {
            return Ok(pb::ReadIndexResponse { follows: own.follows(vote), ..refusal });
        }

        // Otherwise a follower asks for an index. If the two are no quorum, a round confirms it.
        let index = match own.index_for(from, vote) {
            Some(index) => index,
            None => {
                let timeout = Duration::from_millis(u64::from(request.timeout_ms));
                let round = tokio::time::timeout(timeout, self.queue.request_as_leader());
                let Ok(Ok(index)) = round.await else { return Ok(refusal) };
                index
            }
        };
        Ok(pb::ReadIndexResponse { confirmed: true, index, ..refusal })
    }
}
