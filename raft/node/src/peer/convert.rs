//! Conversion between openraft's types and the messages of the peer protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::StoredMembership as Stored;
use openraft::raft::{
    AppendEntriesRequest, AppendError, ConflictHint, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use raft_membership::{Ballot, Position};
use raft_proto::peer as pb;
use raft_state::store::{LeaseTime, MemberKind, RefusalReason, WriteRefusal};
use tonic::Status;

use crate::raft::types::{
    Address, Commands, Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership,
    TypeConfig, Vote, log_id,
};

pub(crate) fn refusal_to_pb(refusal: &WriteRefusal, is_leader_full: bool) -> pb::Refusing {
    pb::Refusing {
        why: refusal.message.clone(),
        diverged: refusal.reason == RefusalReason::Diverged,
        is_leader_full,
    }
}

pub(crate) fn refusal_from_pb(refusal: &pb::Refusing) -> WriteRefusal {
    let reason = if refusal.diverged { RefusalReason::Diverged } else { RefusalReason::NoSpace };
    WriteRefusal { reason, message: refusal.why.clone() }
}

fn malformed(what: &str) -> Status {
    Status::invalid_argument(format!("a peer message without {what}"))
}

pub(crate) fn log_id_to_pb(id: &LogId) -> pb::LogId {
    pb::LogId { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
}

pub(crate) fn log_id_from_pb(id: &pb::LogId) -> LogId {
    log_id(id.term, id.leader, id.index)
}

pub(crate) fn ballot_to_pb(ballot: Ballot) -> pb::Ballot {
    pb::Ballot { term: ballot.term, candidate: ballot.candidate_number(), granted_by_quorum: false }
}

pub(crate) fn ballot_from_pb(ballot: pb::Ballot) -> Ballot {
    Ballot::new(ballot.term, ballot.candidate)
}

pub(crate) fn position_from_pb(entries: u64, leader: Option<pb::Ballot>) -> Position {
    Position { leader: leader.map(ballot_from_pb).unwrap_or_default(), entries }
}

pub(crate) fn vote_to_pb(vote: &Vote) -> pb::Ballot {
    pb::Ballot {
        term: vote.leader_id.term,
        candidate: vote.leader_id.node_id,
        granted_by_quorum: vote.committed,
    }
}

pub(crate) fn vote_from_pb(ballot: Option<&pb::Ballot>) -> Result<Vote, Status> {
    let ballot = ballot.ok_or_else(|| malformed("a vote"))?;
    Ok(Vote {
        leader_id: LeaderId { term: ballot.term, node_id: ballot.candidate },
        committed: ballot.granted_by_quorum,
    })
}

pub(crate) fn member_to_pb(id: u64, address: &Address) -> pb::Member {
    pb::Member {
        id,
        name: address.name.clone(),
        peer_address: address.peer.clone(),
        api_address: address.api.clone(),
        etcd_url: address.etcd.clone(),
        kind: kind_to_pb(address.kind).into(),
        birth: address.birth,
    }
}

pub(crate) fn address_from_pb(member: &pb::Member) -> Address {
    Address {
        name: member.name.clone(),
        peer: member.peer_address.clone(),
        api: member.api_address.clone(),
        etcd: member.etcd_url.clone(),
        kind: kind_from_pb(member.kind()),
        birth: member.birth,
    }
}

pub(crate) fn kind_to_pb(kind: MemberKind) -> pb::MemberKind {
    match kind {
        MemberKind::Master => pb::MemberKind::Master,
        MemberKind::Standby => pb::MemberKind::Standby,
        MemberKind::Replica => pb::MemberKind::Replica,
        MemberKind::Leaving => pb::MemberKind::Leaving,
    }
}

pub(crate) fn kind_from_pb(kind: pb::MemberKind) -> MemberKind {
    match kind {
        pb::MemberKind::Master => MemberKind::Master,
        pb::MemberKind::Standby => MemberKind::Standby,
        pb::MemberKind::Replica => MemberKind::Replica,
        pb::MemberKind::Leaving => MemberKind::Leaving,
    }
}

pub(crate) fn membership_to_pb(membership: &Membership) -> pb::Membership {
    pb::Membership {
        voters: membership
            .get_joint_config()
            .iter()
            .map(|set| pb::VoterSet { ids: set.iter().copied().collect() })
            .collect(),
        members: membership.nodes().map(|(id, address)| member_to_pb(*id, address)).collect(),
    }
}

pub(crate) fn membership_from_pb(membership: &pb::Membership) -> Result<Membership, Status> {
    let voters: Vec<BTreeSet<u64>> =
        membership.voters.iter().map(|set| set.ids.iter().copied().collect()).collect();
    let members: BTreeMap<u64, Address> =
        membership.members.iter().map(|m| (m.id, address_from_pb(m))).collect();
    if voters.is_empty() && members.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(voters, members)
        .map_err(|e| Status::invalid_argument(format!("invalid membership: {e}")))
}

pub(crate) fn entry_to_pb(entry: &Entry) -> pb::Entry {
    let payload = match &entry.payload {
        Payload::Blank => None,
        Payload::Normal(commands) => Some(pb::entry::Payload::Commands(commands.0.clone())),
        Payload::Membership(membership) => {
            Some(pb::entry::Payload::Membership(membership_to_pb(membership)))
        }
    };
    pb::Entry { id: Some(log_id_to_pb(&entry.log_id)), payload }
}

pub(crate) fn entry_from_pb(entry: pb::Entry) -> Result<Entry, Status> {
    let id = entry.id.ok_or_else(|| malformed("the id of an entry"))?;
    let payload = match entry.payload {
        None => Payload::Blank,
        Some(pb::entry::Payload::Commands(bytes)) => Payload::Normal(Commands(bytes)),
        Some(pb::entry::Payload::Membership(membership)) => {
            Payload::Membership(membership_from_pb(&membership)?)
        }
    };
    Ok(Entry { log_id: log_id_from_pb(&id), payload })
}

pub(crate) fn append_request_to_pb(
    request: AppendEntriesRequest<TypeConfig>,
    header: Option<pb::Header>,
) -> pb::AppendRequest {
    pb::AppendRequest {
        header,
        leader: Some(vote_to_pb(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to_pb),
        entries: request.entries.iter().map(entry_to_pb).collect(),
        committed: request.leader_commit.as_ref().map(log_id_to_pb),
        ..pb::AppendRequest::default()
    }
}

pub(crate) fn append_request_from_pb(
    request: pb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    Ok(AppendEntriesRequest {
        vote: vote_from_pb(request.leader.as_ref())?,
        prev_log_id: request.previous.as_ref().map(log_id_from_pb),
        entries: request.entries.into_iter().map(entry_from_pb).collect::<Result<_, _>>()?,
        leader_commit: request.committed.as_ref().map(log_id_from_pb),
    })
}

type AppendResult = openraft::raft::AppendResult<TypeConfig>;

pub(crate) fn append_result_to_pb(result: AppendResult) -> pb::AppendResponse {
    use pb::append_response::Result as Answer;

    let mut response = pb::AppendResponse::default();
    response.result = Some(match result {
        Ok(upto) => Answer::Stored(pb::Stored { upto: upto.as_ref().map(log_id_to_pb) }),
        Err(AppendError::Conflict { log_id, hint }) => {
            response.conflict_hint =
                hint.iter().flat_map(|hint| &hint.log_ids).map(log_id_to_pb).collect();
            Answer::Conflict(log_id_to_pb(&log_id))
        }
        Err(AppendError::HigherVote(vote)) => Answer::Higher(vote_to_pb(&vote)),
    });
    response
}

pub(crate) fn append_result_from_pb(response: pb::AppendResponse) -> Result<AppendResult, Status> {
    use pb::append_response::Result as Answer;

    Ok(match response.result.ok_or_else(|| malformed("a result"))? {
        Answer::Stored(stored) => Ok(stored.upto.as_ref().map(log_id_from_pb)),
        Answer::Conflict(at) => {
            let samples: Vec<LogId> = response.conflict_hint.iter().map(log_id_from_pb).collect();
            let hint = (!samples.is_empty()).then(|| ConflictHint::new(samples));
            Err(AppendError::Conflict { log_id: log_id_from_pb(&at), hint })
        }
        Answer::Higher(vote) => Err(AppendError::HigherVote(vote_from_pb(Some(&vote))?)),
    })
}

pub(crate) fn vote_request_to_pb(
    request: &VoteRequest<TypeConfig>,
    header: Option<pb::Header>,
) -> pb::VoteRequest {
    pb::VoteRequest {
        header,
        vote: Some(vote_to_pb(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_to_pb),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

pub(crate) fn vote_request_from_pb(
    request: &pb::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, Status> {
    Ok(VoteRequest::new(
        vote_from_pb(request.vote.as_ref())?,
        request.last.as_ref().map(log_id_from_pb),
    ))
}

pub(crate) fn vote_response_to_pb(
    response: &VoteResponse<TypeConfig>,
    header: Option<pb::Header>,
) -> pb::VoteResponse {
    pb::VoteResponse {
        header,
        vote: Some(vote_to_pb(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id_to_pb),
    }
}

pub(crate) fn vote_response_from_pb(
    response: &pb::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, Status> {
    Ok(VoteResponse {
        vote: vote_from_pb(response.vote.as_ref())?,
        vote_granted: response.granted,
        last_log_id: response.last.as_ref().map(log_id_from_pb),
    })
}

pub(crate) fn transfer_request_to_pb(
    request: &TransferLeaderRequest<TypeConfig>,
    header: Option<pb::Header>,
) -> pb::TransferLeaderRequest {
    pb::TransferLeaderRequest {
        header,
        leader: Some(vote_to_pb(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id_to_pb),
    }
}

pub(crate) fn transfer_request_from_pb(
    request: &pb::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, Status> {
    Ok(TransferLeaderRequest::new(
        vote_from_pb(request.leader.as_ref())?,
        request.to,
        request.last.as_ref().map(log_id_from_pb),
    ))
}

pub(crate) fn snapshot_meta_to_pb(
    meta: &SnapshotMeta,
    files: Vec<pb::SnapshotFile>,
) -> pb::SnapshotMeta {
    pb::SnapshotMeta {
        last: meta.last_log_id.as_ref().map(log_id_to_pb),
        membership_at: meta.last_membership.log_id().as_ref().map(log_id_to_pb),
        membership: Some(membership_to_pb(meta.last_membership.membership())),
        files,
    }
}

pub(crate) fn snapshot_meta_from_pb(meta: &pb::SnapshotMeta) -> Result<SnapshotMeta, Status> {
    let membership =
        meta.membership.as_ref().ok_or_else(|| malformed("the membership of a snapshot"))?;
    Ok(SnapshotMeta {
        last_log_id: meta.last.as_ref().map(log_id_from_pb),
        last_membership: stored_membership_from_pb(meta.membership_at.as_ref(), membership)?,
    })
}

pub(crate) fn stored_membership_from_pb(
    at: Option<&pb::LogId>,
    membership: &pb::Membership,
) -> Result<StoredMembership, Status> {
    Ok(Stored::new(at.map(log_id_from_pb), membership_from_pb(membership)?))
}

pub(crate) fn lease_time_to_pb(time: Option<LeaseTime>) -> pb::LeaseTime {
    match time {
        None => pb::LeaseTime::default(),
        Some(time) => pb::LeaseTime {
            found: true,
            granted_s: time.granted_s,
            left_ms: u64::try_from(time.left.as_millis()).unwrap_or(u64::MAX),
        },
    }
}

pub(crate) fn lease_time_from_pb(time: &pb::LeaseTime) -> Option<LeaseTime> {
    time.found
        .then(|| LeaseTime { granted_s: time.granted_s, left: Duration::from_millis(time.left_ms) })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn entries_convert_to_messages_and_back() {
        let address = Address {
            name: "m1".to_owned(),
            peer: "h:1".to_owned(),
            kind: MemberKind::Standby,
            birth: 7,
            ..Address::default()
        };
        let membership = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, address)]))
            .expect("valid");
        for payload in [
            Payload::Blank,
            Payload::Normal(Commands(Bytes::from_static(b"abc"))),
            Payload::Membership(membership),
        ] {
            let entry = Entry { log_id: log_id(3, 1, 9), payload };
            assert_eq!(entry_from_pb(entry_to_pb(&entry)).expect("an entry"), entry);
        }
    }
}
