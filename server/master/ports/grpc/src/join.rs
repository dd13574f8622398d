//! `Cluster.Join`: who may become a member, and the keys that a member gets.
//!
//! A caller becomes a member in one of two ways: with a member's certificate of the cluster's CA on
//! the connection itself, or with a join token. The group of an identity is not enough, because
//! other authenticators can name any group.

use std::sync::Arc;
use std::time::Instant;

use api_proto::v1;
use raft_node::{Certificate, Node, RejoinRefusal};
use raft_state::store::{Member, MemberKind, ReadLevel, Store};
use raft_state::{
    ClusterMetadata, Command, JoinToken, MetadataRecord, Outcome, Revocation, RevocationKind,
};
use tonic::{Request, Status};
use trireme_https::connection_identity::ClusterCertificate;
use trireme_join::Token;
use trireme_pki::keyring::Keyring;
use trireme_pki::rotation::CaWatch;
use trireme_pki::{CertificateAuthority, Subject, VALIDITY, certificates};
use trireme_process::clock::now_us;

use crate::audit::annotate;
use crate::deadline::deadline;
use crate::status;

/// What a master gives to a joining member.
pub struct JoinCredentials {
    /// The cluster's CA.
    pub ca: CaWatch,
    /// The encryption keys.
    pub keyring: Arc<Keyring>,
}

/// Refuses a call that leads to the cluster's keys, unless an administrator makes it with a
/// certificate of the cluster's CA. The keys outlast whatever another authenticator has granted.
pub(super) fn require_certified_administrator<T>(
    request: &Request<T>,
    what: &str,
) -> Result<(), Status> {
    let client = request.extensions().get::<ClusterCertificate>();
    if client.is_some_and(|client| client.is_valid && client.certificate.is_in("system:masters")) {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "{what} needs a certificate of system:masters from the cluster's own CA"
    )))
}

/// Adds a member, and returns its certificates and the cluster's keys.
pub(super) async fn join(
    node: &Node,
    credentials: &JoinCredentials,
    request: Request<v1::JoinRequest>,
) -> Result<v1::JoinResponse, Status> {
    let until = deadline(request.metadata());
    let certificate =
        request.extensions().get::<ClusterCertificate>().map(|client| client.certificate.clone());
    let request = request.into_inner();
    annotate("member", &request.name);
    if request.name.is_empty() || request.peer_address.is_empty() || request.api_address.is_empty()
    {
        return Err(Status::invalid_argument("a master that joins needs a name and two addresses"));
    }

    let own = certificate.as_deref().filter(|certificate| is_own(certificate, &request));
    let token = if needs_token(node, own, &request, until).await? {
        Some(CheckedToken::read(node, &request, until).await?)
    } else {
        None
    };
    let authority = credentials.ca.borrow().authority.clone();
    let (api_cert_pem, peer_cert_pem) = certify(authority.as_deref(), &request)?;

    let member = Member {
        name: request.name.clone(),
        peer_address: request.peer_address.clone(),
        api_address: request.api_address.clone(),
        etcd_url: request.etcd_url.clone(),
        kind: if request.replica { MemberKind::Replica } else { MemberKind::Master },
        ..Member::default()
    };
    let id = match token {
        Some(token) => {
            let issued = certificates::parse(&peer_cert_pem).ok();
            let key = issued.as_ref().or(own).map(|certificate| certificate.key_hash);
            token.add(node, &member, key, until).await?
        }
        None => {
            let added = node.add_member(&member, until).await;
            added.map_err(|error| status::from_admin_error(&error))?
        }
    };

    let gets_ca_key = !request.replica && !peer_cert_pem.is_empty();
    let ca_key = if gets_ca_key { authority } else { None };
    annotate("member-id", &id.to_string());
    annotate("keys", if ca_key.is_some() { "ca.key,secrets.key" } else { "secrets.key" });
    Ok(v1::JoinResponse {
        cluster_id: node.cluster_id().to_owned(),
        id,
        api_cert_pem,
        peer_cert_pem,
        secrets_key: credentials.keyring.file_text(),
        ca_key_pem: ca_key.map(|authority| authority.key_pem().to_owned()).unwrap_or_default(),
    })
}

/// Whether a certificate belongs to the member that asks. This keeps a client from becoming another
/// member, and a read replica from becoming a master.
fn is_own(certificate: &Certificate, request: &v1::JoinRequest) -> bool {
    certificate.is_for_kind(request.replica)
        && certificate.user == request.name
        && certificate.not_after_s >= now_us() / 1_000_000
}

/// Whether the member's own certificate is not enough. Fails when the request has no token then, or
/// no token helps.
async fn needs_token(
    node: &Node,
    own: Option<&Certificate>,
    request: &v1::JoinRequest,
    until: Instant,
) -> Result<bool, Status> {
    let Some(own) = own else {
        let why = "a token is needed, or the certificate of a member of this name and kind: `trireme cluster add` makes a token";
        return if request.token.is_empty() { Err(Status::unauthenticated(why)) } else { Ok(true) };
    };
    annotate("certificate", &own.serial);
    let refusal = node.rejoin_refusal(own, &request.peer_address, until).await;
    match refusal.map_err(|error| status::from_admin_error(&error))? {
        None => Ok(false),
        Some(RejoinRefusal::Removed(_)) if !request.token.is_empty() => Ok(true),
        Some(refusal) => Err(Status::permission_denied(refusal.to_string())),
    }
}

fn denied(why: &str) -> Status {
    Status::permission_denied(format!("{why}; `trireme cluster add` makes a new token"))
}

/// A token that the cluster knows, and that is for this request. It may have been used.
struct CheckedToken {
    presented: Token,
    stored: JoinToken,
    metadata: ClusterMetadata,
}

impl CheckedToken {
    async fn read(node: &Node, request: &v1::JoinRequest, until: Instant) -> Result<Self, Status> {
        let presented: Token =
            request.token.parse().map_err(|error| Status::permission_denied(format!("{error}")))?;
        annotate("token-id", &presented.id);

        // A token made a moment ago, at another master, must be known here.
        let state = node
            .read(ReadLevel::Linearizable, until)
            .await
            .map_err(|error| status::from_read_error(&error))?;
        let metadata = state.cluster_metadata().clone();

        // The time that comparing hashes takes tells an attacker nothing of the token.
        let stored =
            metadata.token(&presented.id).filter(|stored| presented.is_stored_as(&stored.hash));
        let stored = stored.ok_or_else(|| denied("the token is unknown"))?.clone();
        if stored.expires_s <= (now_us() / 1_000_000).unsigned_abs() {
            return Err(denied("the token has expired"));
        }
        if stored.replica && !request.replica {
            return Err(denied("the token is for a read replica (--replica)"));
        }
        if let Some(name) = stored.name.as_ref().filter(|name| **name != request.name) {
            return Err(denied(&format!("the token is for {name}")));
        }
        Ok(Self { presented, stored, metadata })
    }

    /// Uses the token up, adds the member with this public key, and revokes the certificates of an
    /// earlier machine of its name.
    async fn add(
        self,
        node: &Node,
        member: &Member,
        key: Option<[u8; 32]>,
        until: Instant,
    ) -> Result<u64, Status> {
        let removal = self.metadata.revocation(RevocationKind::RemovedMember, &member.name);
        // The claim includes the latest removal, so a machine that is removed afterwards cannot
        // repeat its join.
        let removed_id = removal.as_ref().map_or(0, |removal| removal.member_id).to_be_bytes();
        let kind = [u8::from(member.kind == MemberKind::Replica)];
        let machine = key.as_ref().map_or(member.peer_address.as_bytes(), |key| &key[..]);
        let claimed =
            self.presented.claimed_hash(&[member.name.as_bytes(), &kind, machine, &removed_id]);
        self.claim(node, claimed, until).await?;

        let has_namesake =
            node.status().borrow().members.iter().any(|known| known.name == member.name);
        let revoke_earlier = async || {
            let Some(kept_key) = key else { return Ok(()) };
            let revocation =
                Revocation::new(RevocationKind::ReplacedMember, &member.name, now_us());
            let proposed =
                node.propose(vec![Revocation { kept_key, ..revocation }.command()], until).await;
            proposed.map(drop).map_err(|error| status::from_repeatable_propose_error(&error))
        };

        // This precedes the addition, which ends the revocation that the removal made.
        if removal.is_some() && !has_namesake {
            revoke_earlier().await?;
        }
        let added = node.add_member(member, until).await;
        let id = added.map_err(|error| status::from_admin_error(&error))?;
        // Only the addition proves that the earlier member of this name is dead.
        if has_namesake {
            revoke_earlier().await?;
        }
        Ok(id)
    }

    /// Gives the token a hash that only the same request has, so that a retry after a lost answer
    /// works and nothing else.
    async fn claim(&self, node: &Node, claimed: [u8; 32], until: Instant) -> Result<(), Status> {
        let id = self.presented.id.clone();
        let unused = self.presented.hash();
        let used = || denied("the token has been used");
        if self.stored.hash == claimed {
            return Ok(());
        }
        if self.stored.hash != unused {
            return Err(used());
        }

        let outcomes = node
            .propose(vec![Command::ClaimJoinToken { id, unused, claimed }], until)
            .await
            .map_err(|error| status::from_repeatable_propose_error(&error))?;
        if outcomes == [Outcome::JoinTokenSet] { Ok(()) } else { Err(used()) }
    }
}

/// Signs the certificate requests of a joining master. Returns the certificates of its API port and
/// its peer port.
fn certify(
    authority: Option<&CertificateAuthority>,
    request: &v1::JoinRequest,
) -> Result<(String, String), Status> {
    if request.api_csr_pem.is_empty() && request.peer_csr_pem.is_empty() {
        return Ok((String::new(), String::new()));
    }
    let authority = authority.ok_or_else(|| {
        Status::unavailable(
            "this master cannot sign certificates without ca.key in --tls-dir: join through a master that has it, or issue certificates with `trireme certs issue`",
        )
    })?;

    let host = |address: &str| {
        address
            .rsplit_once(':')
            .map_or(address, |(host, _)| host)
            .trim_matches(['[', ']'])
            .to_owned()
    };
    let names = [request.name.clone(), host(&request.api_address)];
    let invalid = |error: anyhow::Error| Status::invalid_argument(format!("{error:#}"));
    let api = authority
        .sign(&request.api_csr_pem, &Subject::api_server(&names), VALIDITY)
        .map_err(invalid)?;

    let mut subject = if request.replica {
        Subject::replica(&request.name)
    } else {
        Subject::master(&request.name)
    };
    subject.names.push(host(&request.peer_address));
    let peer = authority.sign(&request.peer_csr_pem, &subject, VALIDITY).map_err(invalid)?;
    Ok((api, peer))
}

#[cfg(test)]
mod tests {
    use raft_node::{MASTERS_GROUP, REPLICAS_GROUP};

    use super::*;

    #[test]
    fn a_certificate_lets_its_own_master_rejoin_and_no_other() {
        let check = |user: &str, group: &str, replica: bool, expected: bool| {
            let (user, groups) = (user.to_owned(), vec![group.to_owned()]);
            let certificate =
                Certificate { user, groups, not_after_s: i64::MAX, ..Certificate::default() };
            let request =
                v1::JoinRequest { name: "m4".to_owned(), replica, ..v1::JoinRequest::default() };
            assert_eq!(
                is_own(&certificate, &request),
                expected,
                "{certificate:?}, replica: {replica}"
            );
            assert!(!is_own(&Certificate { not_after_s: 1, ..certificate }, &request), "expired");
        };
        check("m4", MASTERS_GROUP, false, true);
        check("m4", MASTERS_GROUP, true, true);
        check("m4", REPLICAS_GROUP, true, true);
        check("m4", REPLICAS_GROUP, false, false);
        check("m1", MASTERS_GROUP, false, false);
        check("m1", REPLICAS_GROUP, true, false);
        check("m4", "system:masters", false, false);
    }
}
