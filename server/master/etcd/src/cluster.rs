//! The service `etcdserverpb.Cluster`: lists and changes the members.

use std::time::Instant;

use api_proto::etcd::etcdserverpb as pb;
use raft_state::store::{Member, MemberKind};

use crate::EtcdApi;
use crate::local_member::Membership;
use crate::reconfig_check::Change;
use crate::status::Status;

fn find(members: &[Member], id: u64) -> Result<&Member, Status> {
    members.iter().find(|member| member.id == id).ok_or(Status::MEMBER_NOT_FOUND)
}

/// Refuses a peer address that belongs to another member than `owner`.
fn check_unused(members: &[Member], address: &str, owner: Option<u64>) -> Result<(), Status> {
    let conflicts = |other: &Member| Some(other.id) != owner && other.peer_address == address;
    if members.iter().any(conflicts) { Err(Status::PEER_URL_EXISTS) } else { Ok(()) }
}

impl EtcdApi {
    pub(crate) async fn member_list(
        &self,
        request: pb::MemberListRequest,
        deadline: Instant,
    ) -> Result<pb::MemberListResponse, Status> {
        self.latest(!request.linearizable, deadline).await?;
        let members = if request.linearizable {
            self.members(deadline).await?
        } else {
            self.store_status().borrow().members.clone()
        };
        Ok(pb::MemberListResponse {
            header: Some(self.cluster_header()),
            members: self.member_messages(&members),
        })
    }

    pub(crate) async fn member_add(
        &self,
        request: pb::MemberAddRequest,
        deadline: Instant,
    ) -> Result<pb::MemberAddResponse, Status> {
        let address = peer_address(&request.peer_ur_ls, self.settings.peer_scheme)?;
        self.check_members(|members| check_unused(members, &address, None), deadline).await?;
        self.check_reconfig(Change::Add, deadline).await?;

        let id = self.membership()?.add(address, request.is_learner, deadline).await?;
        let members = self.member_messages(&self.members(deadline).await?);
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(pb::MemberAddResponse { header: Some(self.cluster_header()), member, members })
    }

    pub(crate) async fn member_remove(
        &self,
        request: pb::MemberRemoveRequest,
        deadline: Instant,
    ) -> Result<pb::MemberRemoveResponse, Status> {
        self.check_members(|members| find(members, request.id).map(drop), deadline).await?;
        self.check_reconfig(Change::Remove(request.id), deadline).await?;
        self.membership()?.remove(request.id, deadline).await?;
        let members = self.member_messages(&self.members(deadline).await?);
        Ok(pb::MemberRemoveResponse { header: Some(self.cluster_header()), members })
    }

    pub(crate) async fn member_promote(
        &self,
        request: pb::MemberPromoteRequest,
        deadline: Instant,
    ) -> Result<pb::MemberPromoteResponse, Status> {
        let is_learner = |members: &[Member]| {
            if find(members, request.id)?.voter { Err(Status::MEMBER_NOT_LEARNER) } else { Ok(()) }
        };
        self.check_members(is_learner, deadline).await?;
        self.membership()?.promote(request.id, deadline).await?;
        let members = self.member_messages(&self.members(deadline).await?);
        Ok(pb::MemberPromoteResponse { header: Some(self.cluster_header()), members })
    }

    pub(crate) async fn member_update(
        &self,
        request: pb::MemberUpdateRequest,
        deadline: Instant,
    ) -> Result<pb::MemberUpdateResponse, Status> {
        let address = peer_address(&request.peer_ur_ls, self.settings.peer_scheme)?;
        let can_move = |members: &[Member]| {
            find(members, request.id)?;
            check_unused(members, &address, Some(request.id))
        };
        self.check_members(can_move, deadline).await?;

        self.membership()?.update(request.id, address, deadline).await?;
        let members = self.member_messages(&self.members(deadline).await?);
        Ok(pb::MemberUpdateResponse { header: Some(self.cluster_header()), members })
    }

    async fn check_reconfig(&self, change: Change, deadline: Instant) -> Result<(), Status> {
        let Some(check) = &self.reconfig_check else { return Ok(()) };
        check.permit(change, &self.membership()?.voters(deadline).await?)
    }

    /// The members, as the leader lists them if this member can ask it.
    async fn members(&self, deadline: Instant) -> Result<Vec<Member>, Status> {
        match self.member.membership() {
            Some(members) => members.list(deadline).await,
            None => Ok(self.store_status().borrow().members.clone()),
        }
    }

    /// Checks a change against the members. A refusal needs a quorum, because the leader's list may
    /// be outdated. Passing needs none, because a member's new address may be what restores one.
    async fn check_members(
        &self,
        check: impl Fn(&[Member]) -> Result<(), Status>,
        deadline: Instant,
    ) -> Result<(), Status> {
        match (check(&self.members(deadline).await?), self.member.membership()) {
            (Err(_), Some(membership)) => check(&membership.confirmed_list(deadline).await?),
            (result, _) => result,
        }
    }

    fn membership(&self) -> Result<&dyn Membership, Status> {
        self.member.membership().ok_or(Status::NOT_CAPABLE)
    }

    fn member_messages(&self, members: &[Member]) -> Vec<pb::Member> {
        let message = |member: &Member| pb::Member {
            id: member.id,
            name: member.name.clone(),
            peer_ur_ls: vec![format!("{}://{}", self.settings.peer_scheme, member.peer_address)],
            client_ur_ls: member.etcd_url.split_terminator(',').map(str::to_owned).collect(),
            // A member that is added as a voter needs no promotion.
            is_learner: !member.voter
                && (member.kind != MemberKind::Master || !member.name.is_empty()),
        };
        members.iter().map(message).collect()
    }

    /// The header of this service's responses, which has no revision in etcd.
    fn cluster_header(&self) -> pb::ResponseHeader {
        self.header(0)
    }
}

/// host:port of a member's peer URL, or its path if the cluster uses Unix sockets. Only one URL is
/// supported.
fn peer_address(urls: &[String], scheme: &str) -> Result<String, Status> {
    let [url] = urls else { return Err(Status::MEMBER_BAD_URLS) };
    if scheme.starts_with("unix") {
        let path = url.strip_prefix(&format!("{scheme}://")).filter(|path| !path.is_empty());
        return path.map(str::to_owned).ok_or(Status::MEMBER_BAD_URLS);
    }

    let address = url
        .strip_prefix("https://")
        .or_else(|| url.strip_prefix("http://"))
        .ok_or(Status::MEMBER_BAD_URLS)?;
    let address = address.trim_end_matches('/');
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Ok(address.to_owned())
        }
        _ => Err(Status::MEMBER_BAD_URLS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_address_takes_one_url_with_host_and_port() {
        let check = |urls: &[&str], expected: Result<&str, Status>| {
            let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
            assert_eq!(peer_address(&urls, "https"), expected.map(str::to_owned), "{urls:?}");
        };
        check(&["https://10.0.0.1:2380"], Ok("10.0.0.1:2380"));
        check(&["http://m4:2380/"], Ok("m4:2380"));
        check(&["https://[::1]:2380"], Ok("[::1]:2380"));
        check(&["10.0.0.1:2380"], Err(Status::MEMBER_BAD_URLS));
        check(&["https://10.0.0.1"], Err(Status::MEMBER_BAD_URLS));
        check(&["unix://m4:2380"], Err(Status::MEMBER_BAD_URLS));
        assert_eq!(peer_address(&["unix:///run/m4".to_owned()], "unix"), Ok("/run/m4".to_owned()));
        check(&[], Err(Status::MEMBER_BAD_URLS));
    }
}
