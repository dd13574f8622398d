//! The membership check of a member that regains its state at a start. Its disk may also have gone
//! back in time. A witness may be gone when the repair ends, and another member's state hides what
//! the disk lacked. So the check begins before the repair, and judges the disk as it was found.

use std::sync::Arc;

use raft_membership::{Birth, Decision, Disk, Log, Loss, MemberId};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::config::NodeConfig;
use crate::membership_check::facts;
use crate::membership_check::gate::Gate;
use crate::membership_check::inquiry::Inquiry;
use crate::peer::connections::Peers;
use crate::repair::stateless::Stateless;

/// The part of the check that runs beside the repair.
pub(crate) struct EarlyCheck {
    inquiry: Inquiry,
    log: Log<String>,
}

impl EarlyCheck {
    pub(crate) fn begin(
        config: &Arc<NodeConfig>,
        stateless: &Stateless,
        peers: &Peers,
        gate: Arc<Gate>,
    ) -> Self {
        let Stateless { identity, membership, vote, last, .. } = stateless;
        let disk = Disk {
            id: MemberId::new(identity.member),
            birth: Birth::new(identity.birth),
            has_vote: true,
            last: *last,
            listed: config.member_list.stored,
            damage: None,
        };
        let masters = facts::masters(membership.membership(), identity.member, &peers.addresses);
        let log = Log { vote: *vote, last: *last, masters, ..Log::default() };

        let mut inquiry = Inquiry::new(config.clone(), disk, gate);
        if let resume @ Decision::Resume(_) = inquiry.decide(&log) {
            inquiry.advance(&resume);
        }
        Self { inquiry, log }
    }

    /// Asks the witnesses until it is cancelled. A transfer can fill the link and silence them, so
    /// a fetch waits for `objection`, and later silence does not count.
    pub(crate) async fn listen(
        &mut self,
        peers: &Arc<Peers>,
        objection: oneshot::Sender<Option<Loss>>,
    ) -> ! {
        // A repair that needs no fetch does not wait for it.
        drop(objection.send(self.first_objection(peers).await));
        self.inquiry.listen_untimed(peers, &self.log).await
    }

    /// Returns when every witness was tried, or the wait for them has passed.
    async fn first_objection(&mut self, peers: &Arc<Peers>) -> Option<Loss> {
        let Self { inquiry, log } = self;
        // A member that reaches nobody may still get a state by a push.
        let isolated_at = Instant::now() + peers.timeouts.witness_wait();
        while !inquiry.check.awaited_witnesses(log).iter().all(|peer| inquiry.has_tried(peer)) {
            let has_contact = inquiry.check.is_timer_running(log);
            tokio::select! {
                biased;
                () = inquiry.listen(peers, log) => {}
                () = sleep_until(isolated_at), if !has_contact => break,
            }
            if let Decision::Fence(loss) = inquiry.decide(log) {
                return Some(loss);
            }
        }
        None
    }

    /// The inquiry with its replies, to go on over other connections.
    pub(crate) fn into_inquiry(self) -> Inquiry {
        let Self { mut inquiry, log } = self;
        inquiry.unrepaired = Some((log.vote, log.last));
        inquiry.drop_questions();
        // New connections to a distant witness need the whole wait.
        inquiry.restart_timer();
        inquiry
    }
}
