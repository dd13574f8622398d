//! Requests about the membership at the leader: `orders.rs` decides each in the current view, and
//! `executor.rs` carries the decision out.

use pb::administer_request::Order as Request;
use pb::administer_response::Result as Answer;
use raft_membership::MemberId;
use raft_proto::peer as pb;

use crate::members::change::Change;
use crate::members::executor::Executor;
use crate::members::orders::{self, AnswersAt, Decision, Order};
use crate::members::status;
use crate::members::view::ClusterView;
use crate::node::context::Context;
use crate::peer::address_book::is_unspecified;
use crate::peer::convert;
use crate::peer::followers::Follower;
use crate::peer::hello::hello;
use crate::raft::types::Address;
use crate::storage::state::removed_ids::RemovedIds;

/// Handles requests while this member leads.
pub(crate) struct AdminHandler {
    pub(crate) context: Context,
    pub(crate) executor: Executor,
    pub(crate) removed_ids: RemovedIds,
}

impl AdminHandler {
    pub(crate) async fn handle(&self, request: Request) -> Answer {
        if let Request::Retreat(id) = request {
            // A member of 0.6.0 reports its damage only by this request.
            let term = self.context.leader.borrow().term;
            self.context.peers.followers.update(term, id, Follower::record_damage);
        }
        let Some(view) = ClusterView::of_leader(&self.context) else {
            return Answer::Later("this member does not lead".to_owned());
        };

        let order = match request {
            // The status needs no quorum: it is most useful without one.
            Request::Status(_) => return Answer::Status(status::to_pb(&view)),
            Request::Add(member) => {
                let address = Address { birth: 0, ..convert::address_from_pb(&member) };
                Some(Order::Add(MemberId::new(member.id), address))
            }
            Request::Kind(order) => MemberId::new(order.id)
                .map(|id| Order::SetKind(id, convert::kind_from_pb(order.kind()))),
            Request::Address(order) => {
                MemberId::new(order.id).map(|id| Order::SetPeerAddress(id, order.peer_address))
            }
            Request::Started(member) => self.started(&view, &member).await,
            Request::Transfer(id) => MemberId::new(id).map(Order::Transfer),
            Request::Left(id) => MemberId::new(id).map(Order::Left),
            Request::Retreat(id) => MemberId::new(id).map(Order::StepDown),
        };
        let Some(order) = order else { return Answer::Unknown(orders::no_such_member(0)) };

        let decision = orders::decide(&view, order, |id| self.removed_ids.contains(id.get()));
        log_change(&view, &decision);
        self.executor.execute(&view, decision).await
    }

    /// Finds out where a member answers that reports the addresses which it was started with.
    async fn started(&self, view: &ClusterView, member: &pb::Member) -> Option<Order> {
        let id = MemberId::new(member.id)?;
        let reported = convert::address_from_pb(member);
        let known = view.members.get(&id).map_or(&reported.peer, |known| &known.address.peer);
        let answers_at = if *known == reported.peer || self.answers_at(id, known).await {
            AnswersAt::Known
        } else if self.answers_at(id, &reported.peer).await {
            AnswersAt::Reported
        } else {
            AnswersAt::Neither
        };
        Some(Order::Started(id, reported, answers_at))
    }

    async fn answers_at(&self, member: MemberId, address: &str) -> bool {
        let id = member.get();
        // An unspecified address, such as 0.0.0.0, leads to this member's own machine.
        !is_unspecified(address)
            && hello(&self.context.peers, 0, id, address).await.is_ok_and(|answer| answer.id == id)
    }
}

/// Logs the changes that members cause by themselves: new addresses, and stepping down.
fn log_change(view: &ClusterView, decision: &Decision) {
    match decision {
        Decision::Change(Change::Set(id, new), _) => {
            let Some(known) = view.members.get(id) else { return };
            let Address { name, peer, api, etcd, .. } = new;
            let from = &known.address;
            if from.peer != *peer {
                tracing::info!(member = id.get(), from = from.peer, to = peer, "{name} has moved");
            } else if from.api != *api || from.etcd != *etcd {
                tracing::info!(member = id.get(), api, etcd, "{name} announces its addresses");
            }
        }
        Decision::Change(Change::SetVoters(staying), _) => {
            for voter in view.voters().filter(|voter| !staying.contains(&voter.id)) {
                let name = voter.name();
                tracing::warn!(member = voter.id.get(), "{name} is damaged, and gives up its vote");
            }
        }
        _ => {}
    }
}
