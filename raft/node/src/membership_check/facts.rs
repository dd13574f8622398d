//! Conversion of the configuration, the membership and peers' answers into the facts of
//! `raft/membership`.

use raft_membership::{Ballot, Birth, MemberId, PeerReport, Reply, Settings};
use raft_proto::peer as pb;
use raft_state::store::MemberKind;

use crate::config::NodeConfig;
use crate::node::context::Context;
use crate::peer::address_book::AddressBook;
use crate::peer::convert;
use crate::raft::types::{Membership, position};

pub(super) fn settings(config: &NodeConfig) -> Settings<String> {
    let founders = config.initial_members.iter().filter(|member| member.name != config.name);
    let id = MemberId::new(config.id);
    Settings {
        founder: if config.is_first_member(config.id) { id } else { None },
        granted: if config.has_joined() { id } else { None },
        founders: founders
            .filter_map(|member| Some((MemberId::new(member.id)?, member.peer_address.clone())))
            .collect(),
        peers: config.peers.clone(),
        listed: config.member_list.peers.clone(),
        forbids_founding: config.member_list.forbids_founding,
    }
}

/// The other members that vote, or that autopilot may promote.
pub(crate) fn masters(
    membership: &Membership,
    own: u64,
    addresses: &AddressBook,
) -> Vec<(MemberId, String)> {
    let is_voter = |id: u64| membership.voter_ids().any(|voter| voter == id);
    membership
        .nodes()
        .filter(|(id, member)| {
            is_voter(**id) || (member.kind == MemberKind::Master && !member.is_reserved())
        })
        .map(|(id, member)| (*id, addresses.address(*id, &member.peer)))
        .filter(|(id, address)| *id != own && address != addresses.own())
        .filter_map(|(id, address)| Some((MemberId::new(id)?, address)))
        .collect()
}

pub(crate) fn lineage(context: &Context) -> Option<u64> {
    Some(context.reader.snapshot().cluster_metadata().lineage(&context.peers.headers.cluster)?.id.0)
}

/// Converts a peer's answer to a hello. `own` is this member's address.
pub(super) fn reply_from_pb(answer: pb::HelloResponse, own: &str) -> Reply<String> {
    if !answer.begun {
        return Birth::new(answer.birth).map_or(Reply::Absent, Reply::Empty);
    }
    if answer.has_lost_log {
        return Reply::Lost;
    }
    let masters = answer.masters.into_iter().filter(|master| master.address != own);
    Reply::Member(PeerReport {
        id: MemberId::new(answer.id),
        is_formed: answer.formed,
        vote: answer.vote.map_or_else(Ballot::default, convert::ballot_from_pb),
        last: position(answer.last.as_ref().map(convert::log_id_from_pb)),
        masters: masters
            .filter_map(|master| Some((MemberId::new(master.id)?, master.address)))
            .collect(),
        lineage: answer.lineage,
        your_birth: Birth::new(answer.yours),
        you_stored: convert::position_from_pb(answer.stored, answer.stored_by),
        you_were_removed: answer.removed,
    })
}
