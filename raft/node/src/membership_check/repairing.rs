//! The membership check of a member that regains its state at a start. Its disk may also have gone
//! back in time, and a witness may be gone when the repair ends. So the check begins before the
//! repair, and decides after it.

use std::sync::Arc;

use raft_membership::{Birth, Decision, Disk, Log, MemberId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::config::NodeConfig;
use crate::membership_check::facts;
use crate::membership_check::gate::Gate;
use crate::membership_check::inquiry::Inquiry;
use crate::peer::connections::Peers;
use crate::repair::stateless::Stateless;

/// A check that only collects replies.
pub(crate) struct EarlyCheck {
    inquiry: Inquiry,
    /// It has only the masters. The repair may move the end of the log, and a peer that is told too
    /// early an end reports a restored disk.
    log: Log<String>,
}

impl EarlyCheck {
    pub(crate) fn begin(
        config: &Arc<NodeConfig>,
        stateless: &Stateless,
        peers: &Peers,
        gate: Arc<Gate>,
    ) -> Self {
        let Stateless { identity, membership, last, .. } = stateless;
        let disk = Disk {
            id: MemberId::new(identity.member),
            birth: Birth::new(identity.birth),
            has_vote: true,
            last: *last,
            listed: config.member_list.stored,
            damage: None,
        };
        let masters = facts::masters(membership.membership(), identity.member, &peers.addresses);
        let log = Log { masters, ..Log::default() };

        let mut inquiry = Inquiry::new(config.clone(), disk, gate);
        if let resume @ Decision::Resume(_) = inquiry.decide(&log) {
            inquiry.advance(&resume);
        }
        Self { inquiry, log }
    }

    /// Asks the witnesses until it is cancelled. A transfer can fill the link and silence them, so
    /// they are waited for before `may_fetch` is notified, and later silence does not count.
    pub(crate) async fn listen(&mut self, peers: &Arc<Peers>, may_fetch: &Notify) -> ! {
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
        }
        may_fetch.notify_one();
        inquiry.listen_untimed(peers, log).await
    }

    /// The inquiry with its replies and its timer, to go on over other connections.
    pub(crate) fn into_inquiry(mut self) -> Inquiry {
        self.inquiry.drop_questions();
        self.inquiry
    }
}
