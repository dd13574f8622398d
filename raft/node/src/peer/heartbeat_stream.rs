//! The stream of heartbeats to one follower.
//!
//! openraft sends a heartbeat only when the last one is answered, so one lost packet would silence
//! the leader until TCP's timer runs out. An unanswered heartbeat is repeated here: the follower
//! keeps hearing its leader, and TCP finds the loss in a round trip.

use std::sync::atomic::Ordering;
use std::time::Duration;

use planted_bugs::planted;
use raft_proto::peer as pb;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::election::timeouts::micros;
use crate::peer::connections::{Client, Peers};
use crate::peer::request_stream::RequestStream;

/// An open stream of heartbeats. After an error or a refusal it must be dropped.
pub(crate) struct HeartbeatStream(RequestStream<pb::AppendRequest, pb::AppendResponse>);

impl HeartbeatStream {
    pub(crate) fn open(mut client: Client) -> Self {
        Self(RequestStream::open(|requests| async move { client.append(requests).await }))
    }

    /// Sends a heartbeat and waits for its answer. Answers to earlier ones are skipped, because
    /// this one may confirm a read.
    pub(crate) async fn exchange(
        &mut self,
        peers: &Peers,
        peer: u64,
        request: pb::AppendRequest,
    ) -> Result<pb::AppendResponse, Status> {
        let term = request.leader.map_or(0, |leader| leader.term);
        let round_trip = peers.followers.get(peer).round_trip();
        let interval = peers.timeouts.timing.heartbeat;
        let repeat_after = (round_trip * 2).clamp(interval / 4, interval);
        let heartbeat = || pb::AppendRequest {
            heartbeat: true,
            round_trip_us: micros(round_trip.max(peers.timeouts.round_trip())),
            lacks_quorum: peers.followers.lacks_quorum.load(Ordering::Relaxed),
            ..request.clone()
        };

        peers.pause.wait_while_silent().await;
        let mut earlier = if planted!(OldAnswerConfirms) { 0 } else { self.0.unanswered() };
        let sent = Instant::now();
        self.0.send(heartbeat())?;

        let mut repeat_at = sent + repeat_after;
        // Counted in timeouts, which leaves out the time in which this process did not run.
        let mut waited = Duration::ZERO;
        loop {
            let Ok(answer) = timeout_at(repeat_at, self.0.next()).await else {
                repeat_at = Instant::now() + repeat_after;
                waited += repeat_after;
                peers.followers.update(term, peer, |follower| follower.record_wait(waited));
                if !peers.pause.is_silent() {
                    self.0.send(heartbeat())?;
                }
                continue;
            };

            let answer = answer?;
            if matches!(answer.result, Some(pb::append_response::Result::Higher(_))) {
                return Ok(answer);
            }
            if earlier == 0 {
                let report = answer.report.clone().unwrap_or_default();
                peers
                    .followers
                    .update(term, peer, |follower| follower.record_answer(sent.elapsed(), report));
                peers.followers.answered.notify_waiters();
                return Ok(answer);
            }
            earlier -= 1;
        }
    }
}
