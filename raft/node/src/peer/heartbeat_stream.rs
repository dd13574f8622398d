//! The stream for heartbeats from this leader to one peer. It stays open, for opening a call costs more than all else
//! about a heartbeat.
//!
//! openraft gives a heartbeat up when its answer takes longer than the heartbeat interval. Where the round trip is
//! longer, no heartbeat would ever count as answered if each waited for its own answer. So each takes the latest answer
//! that has arrived when it is sent. [`Acks`](crate::peer::acks::Acks) knows which request each answer belongs to.

use api_proto::peer as pb;
use tonic::Status;

use crate::peer::acks::{SendTime, UnansweredRequests};
use crate::peer::connections::Client;
use crate::peer::request_stream::RequestStream;
use crate::types::LeaderId;

/// A stream of heartbeats.
pub(crate) struct HeartbeatStream {
    leader: LeaderId,
    stream: RequestStream<pb::AppendRequest, pb::AppendResponse>,
    unanswered: UnansweredRequests,
}

/// An answer to a heartbeat.
pub(crate) struct HeartbeatAck {
    pub(crate) answer: pb::AppendResponse,
    pub(crate) leader: LeaderId,
    /// When the heartbeat was sent that it answers.
    pub(crate) sent: SendTime,
    /// Whether other heartbeats have been sent since.
    pub(crate) is_late: bool,
}

impl HeartbeatStream {
    /// Opens a stream for the heartbeats of one leader.
    pub(crate) fn open(mut client: Client, leader: LeaderId) -> Self {
        let stream = RequestStream::open(|requests| async move { client.append(requests).await });
        Self { leader, stream, unanswered: UnansweredRequests::default() }
    }

    /// Whether it was opened for this leader.
    pub(crate) fn is_of(&self, leader: LeaderId) -> bool {
        self.leader == leader
    }

    /// Sends a heartbeat.
    pub(crate) fn send(&mut self, heartbeat: pb::AppendRequest, now: SendTime) -> Result<(), Status> {
        self.stream.send(heartbeat)?;
        self.unanswered.push(now);
        Ok(())
    }

    /// Waits for the next answer.
    pub(crate) async fn next(&mut self) -> Result<HeartbeatAck, Status> {
        let answer = self.stream.next().await?;
        self.ack(answer)
    }

    fn ack(&self, answer: pb::AppendResponse) -> Result<HeartbeatAck, Status> {
        let sent = self.unanswered.pop(answer.skipped).ok_or_else(|| Status::internal("an answer to nothing"))?;
        Ok(HeartbeatAck { answer, leader: self.leader, sent, is_late: !self.unanswered.is_empty() })
    }
}
