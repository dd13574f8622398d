//! Requests about the membership at the leader: it checks them, and changes the membership.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use pb::administer_request::Order;
use pb::administer_response::Result as Answer;
use raft_proto::peer as pb;
use raft_state::store::MemberKind;

use crate::config::Autopilot;
use crate::members::autopilot_plan::ClusterView;
use crate::members::kind_change::{self, KindChange};
use crate::members::membership_changes::{MembershipChanges, NotNow};
use crate::members::observer::{ClusterObserver, Observation, matched_entries};
use crate::members::step_down_permit::StepDownPermit;
use crate::peer::address_book::is_unspecified;
use crate::peer::connections::Peers;
use crate::peer::convert;
use crate::peer::hello::hello;
use crate::raft::Raft;
use crate::raft::types::Address;
use crate::storage::state::removed_ids::RemovedIds;

/// Handles requests while this member leads.
pub(crate) struct AdminHandler {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) changes: Arc<MembershipChanges>,
    pub(crate) observer: Arc<ClusterObserver>,
    pub(crate) removed_ids: RemovedIds,
    pub(crate) policy: Autopilot,
    pub(crate) step_down_permit: StepDownPermit,
}

impl AdminHandler {
    pub(crate) async fn handle(&self, order: Order) -> Answer {
        let Some(seen) = self.observer.observe() else {
            return Answer::Later("this member does not lead".to_owned());
        };
        let answer = match order {
            Order::Status(_) => return Answer::Status(self.status(&seen)),
            Order::Retreat(id) => return self.permit_step_down(id),
            Order::Add(member) => self.add(&seen, &member).await,
            Order::Kind(order) => {
                self.set_kind(&seen, order.id, convert::kind_from_pb(order.kind())).await
            }
            Order::Transfer(to) => self.transfer(&seen, to).await,
            Order::Left(id) => self.remove_drained(&seen, id).await,
            Order::Address(order) => self.set_address(&seen, order.id, order.peer_address).await,
            Order::Started(member) => self.set_started_addresses(&seen, &member).await,
        };
        match answer {
            Answer::Refused(_) | Answer::Unknown(_) => self.confirmed(&seen, answer).await,
            _ => answer,
        }
    }

    /// Gives an answer that changes nothing only if a quorum confirms the membership behind it. A
    /// change is confirmed by its commit, and must not wait for a quorum before: a member's new
    /// address may be what restores one.
    async fn confirmed(&self, seen: &Observation, answer: Answer) -> Answer {
        match self.changes.confirm_current(seen.at).await {
            Ok(()) => answer,
            Err(NotNow(why)) => Answer::Later(why),
        }
    }

    async fn done_already(&self, seen: &Observation) -> Answer {
        self.confirmed(seen, Answer::Done(String::new())).await
    }

    fn permit_step_down(&self, id: u64) -> Answer {
        if self.step_down_permit.take(id) {
            Answer::Done(String::new())
        } else {
            Answer::Refused("another member is stepping down".to_owned())
        }
    }

    fn status(&self, seen: &Observation) -> pb::ClusterStatus {
        let view = &seen.view;
        let members = seen.metrics.membership_config.membership().nodes().map(|(id, address)| {
            pb::MemberStatus {
                member: Some(convert::member_to_pb(*id, address)),
                voter: view.is_voter(*id),
                matched_index: matched_entries(&seen.metrics, *id),
                silent_ms: view.members.get(id).map_or(0, |seen| millis(seen.silent)),
                note: self.note(view, *id),
                timing: if *id == view.leader {
                    Some(self.peers.timeouts.to_pb())
                } else {
                    self.peers.followers.get(*id).report.timing
                },
            }
        });
        pb::ClusterStatus {
            leader: view.leader,
            term: seen.metrics.current_term,
            last_index: seen.metrics.last_log_index.map_or(0, |index| index + 1),
            changing: view.joint,
            members: members.collect(),
        }
    }

    /// The remark on a member in the cluster's status; empty if there is none.
    fn note(&self, view: &ClusterView, id: u64) -> String {
        if self.peers.stored_logs.is_rolled_back(id) {
            return "its disk went back in time: it rejoins with a new id".to_owned();
        }
        let follower = self.peers.followers.get(id);
        if follower.has_answered_within(self.policy.fresh)
            && follower.report.unreached.contains(&view.leader)
        {
            return format!(
                "it cannot connect to the leader: open {} to it",
                self.peers.addresses.own()
            );
        }
        kind_change::promotion_blocker(view, &self.policy, id).unwrap_or_default()
    }

    /// Adds a member as a learner. One without an id only asks whether it may join, and gets the id
    /// that is reserved for it, if there is one.
    async fn add(&self, seen: &Observation, member: &pb::Member) -> Answer {
        let id = member.id;
        let address = Address { birth: 0, ..convert::address_from_pb(member) };
        if self.removed_ids.contains(id) {
            return Answer::Refused(format!(
                "id {id} was removed from the cluster and is not used again"
            ));
        }
        if seen.view.members.contains_key(&id) {
            return self.done_already(seen).await;
        }

        // A machine that lost its data joins under its old name, which is refused while the old
        // member lives.
        let namesake = seen.view.members.iter().find(|(other, known)| {
            !address.is_reserved()
                && known.name == address.name
                && known.kind != MemberKind::Leaving
                && seen.view.is_fresh(**other, &self.policy)
        });
        if let Some((other, known)) = namesake {
            return Answer::Refused(format!(
                "{} is alive as member {other}: stop it first, or choose another name",
                known.name
            ));
        }

        let membership = seen.metrics.membership_config.membership();
        let at_address = membership.nodes().find(|(_, known)| known.peer == address.peer);
        match at_address {
            // A reserved id is handed out only once. The next request from this address gets a new
            // id, even if it is the same member after a lost answer.
            Some((reserved, known)) if id == 0 && known.is_reserved() && !address.is_reserved() => {
                let kind =
                    if address.kind == MemberKind::Replica { address.kind } else { known.kind };
                let joined =
                    self.changes.set_member(*reserved, Address { kind, ..address }, seen.at).await;
                return match joined {
                    Ok(()) => Answer::Reserved(*reserved),
                    Err(NotNow(why)) => Answer::Later(why),
                };
            }
            Some(_) if address.is_reserved() => {
                return Answer::Refused(format!("{} is a member's address already", address.peer));
            }
            _ => {}
        }

        if id == 0 {
            return Answer::Done(String::new());
        }
        let nodes = BTreeMap::from([(id, address)]);
        answer(self.changes.apply(ChangeMembers::AddNodes(nodes), seen.at).await, String::new())
    }

    async fn set_kind(&self, seen: &Observation, id: u64, kind: MemberKind) -> Answer {
        let address = seen.metrics.membership_config.membership().get_node(&id).cloned();
        match (kind_change::check(&seen.view, &self.policy, id, kind), address) {
            (KindChange::Already, _) => self.done_already(seen).await,
            (KindChange::Refused(why), _) if seen.view.is_uncertain(&self.policy) => {
                Answer::Later(why)
            }
            (KindChange::Refused(why), _) => Answer::Refused(why),
            (KindChange::Unknown, _) | (_, None) => self.unknown(seen, id, kind),
            (KindChange::Set(note), Some(address)) => {
                let address = Address { kind, ..address };
                let changed = self.changes.set_member(id, address, seen.at).await;
                answer(changed, note.unwrap_or_default())
            }
        }
    }

    async fn set_address(&self, seen: &Observation, id: u64, peer: String) -> Answer {
        let membership = seen.metrics.membership_config.membership();
        let Some(known) = membership.get_node(&id).cloned() else {
            return self.unknown(seen, id, MemberKind::Master);
        };
        if known.peer == peer {
            return self.done_already(seen).await;
        }
        if membership.nodes().any(|(_, other)| other.peer == peer) {
            return Answer::Refused(format!("{peer} is a member's address already"));
        }
        answer(self.changes.set_member(id, Address { peer, ..known }, seen.at).await, String::new())
    }

    /// Updates the membership with the addresses that a member was started with.
    async fn set_started_addresses(&self, seen: &Observation, member: &pb::Member) -> Answer {
        let membership = seen.metrics.membership_config.membership();
        let Some(known) = membership.get_node(&member.id) else {
            return self.unknown(seen, member.id, MemberKind::Master);
        };
        let verified = match verify_addresses(&self.peers, known, member).await {
            Ok(verified) => verified,
            Err(why) => return Answer::Refused(why),
        };
        if verified == *known {
            return self.done_already(seen).await;
        }

        let Address { name, peer: from, .. } = known;
        if *from == verified.peer {
            let Address { api, etcd, .. } = &verified;
            tracing::info!(member = member.id, api, etcd, "{name} announces its addresses");
        } else {
            tracing::info!(member = member.id, from, to = verified.peer, "{name} has moved");
        }
        answer(self.changes.set_member(member.id, verified, seen.at).await, String::new())
    }

    /// The answer to a request about an id that is not in the membership.
    fn unknown(&self, seen: &Observation, id: u64, kind: MemberKind) -> Answer {
        // The ids of removed members are known once the membership is applied.
        if seen.metrics.last_applied < seen.at {
            return Answer::Later("the membership is changing".to_owned());
        }
        if self.removed_ids.contains(id) && kind == MemberKind::Leaving {
            return Answer::Done(String::new());
        }
        Answer::Unknown(format!("the cluster has no member {id}"))
    }

    async fn transfer(&self, seen: &Observation, to: u64) -> Answer {
        let Some(known) = seen.view.members.get(&to) else {
            return self.unknown(seen, to, MemberKind::Master);
        };
        if to == seen.view.leader {
            return self.done_already(seen).await;
        }

        if !known.voter {
            return Answer::Refused(format!("{} does not vote, so it cannot lead", known.name));
        }
        if !seen.view.is_fresh(to, &self.policy) {
            return Answer::Refused(format!("{} does not answer", known.name));
        }
        if self.peers.followers.disks.lock().must_not_lead(to) {
            return Answer::Refused(format!("the disk of {} is nearly full", known.name));
        }
        // Otherwise: the successor has just frozen, the transfer ends in an election, the new
        // leader has not missed that member for long, and the repeated request costs another
        // election.
        if !self.peers.followers.get(to).has_answered_within(self.peers.timeouts.election()) {
            return Answer::Later(format!("{} does not answer", known.name));
        }

        match self.raft.trigger().transfer_leader(to).await {
            Ok(()) => Answer::Done(String::new()),
            Err(error) => Answer::Later(error.to_string()),
        }
    }

    /// Removes a member that has stopped serving.
    async fn remove_drained(&self, seen: &Observation, id: u64) -> Answer {
        let Some(known) = seen.view.members.get(&id) else { return Answer::Done(String::new()) };
        if known.kind != MemberKind::Leaving {
            return Answer::Refused(format!(
                "{} is not leaving: trireme cluster remove {}",
                known.name, known.name
            ));
        }
        if known.voter {
            return Answer::Later(format!("{} still votes", known.name));
        }

        let removed = self.changes.apply(ChangeMembers::RemoveNodes([id].into()), seen.at).await;
        answer(removed, String::new())
    }
}

fn answer(change: Result<(), NotNow>, note: String) -> Answer {
    match change {
        Ok(()) => Answer::Done(note),
        Err(NotNow(why)) => Answer::Later(why),
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Merges the addresses that a member was `started` with into its `known` ones, or says why they
/// cannot be right. A new peer address counts only if the member answers there, and not at the old
/// one.
async fn verify_addresses(
    peers: &Arc<Peers>,
    known: &Address,
    started: &pb::Member,
) -> Result<Address, String> {
    let reported = convert::address_from_pb(started);
    let mut verified = Address { etcd: reported.etcd, ..known.clone() };
    if !reported.api.is_empty() && !is_unspecified(&reported.api) {
        verified.api = reported.api;
    }
    if reported.peer != known.peer && !answers_at(peers, started.id, &known.peer).await {
        if !answers_at(peers, started.id, &reported.peer).await {
            return Err(format!(
                "it is unreachable at {}: set its address with --advertise-peer",
                reported.peer
            ));
        }
        verified.peer = reported.peer;
    }
    Ok(verified)
}

async fn answers_at(peers: &Arc<Peers>, member: u64, address: &str) -> bool {
    // An unspecified address, such as 0.0.0.0, leads to this member's own machine.
    !is_unspecified(address)
        && hello(peers, 0, member, address).await.is_ok_and(|answer| answer.id == member)
}
