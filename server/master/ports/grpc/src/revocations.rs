//! `Cluster.Revoke` and `Cluster.ListRevocations`.

use std::time::Instant;

use api_proto::v1;
use raft_node::{Certificate, Node};
use raft_state::store::{ReadLevel, Store};
use raft_state::{MetadataRecord, Revocation, RevocationKind};
use tonic::Status;
use trireme_process::clock::now_us;

use crate::audit::annotate;
use crate::status;

/// Serials and users in one call: they share a log entry.
const NAMES_MAX: usize = 1000;
/// The longest serial or user, bytes. Serials have 40 digits, and the user of a node has 265
/// characters at most.
const NAME_BYTES_MAX: usize = 1024;

/// Stores revocations.
pub(super) async fn revoke(
    node: &Node,
    request: &v1::RevokeRequest,
    until: Instant,
) -> Result<(), Status> {
    let v1::RevokeRequest { serials, users } = request;
    if !(1..=NAMES_MAX).contains(&(serials.len() + users.len())) {
        return Err(Status::invalid_argument(format!(
            "a call must name 1 to {NAMES_MAX} serials and users"
        )));
    }
    if serials.iter().chain(users).any(|name| !(1..=NAME_BYTES_MAX).contains(&name.len())) {
        return Err(Status::invalid_argument(format!(
            "a serial or a user must have 1 to {NAME_BYTES_MAX} bytes"
        )));
    }

    annotate("serials", &serials.join(","));
    annotate("users", &users.join(","));
    let now = now_us();
    let mut commands: Vec<_> = users
        .iter()
        .map(|user| Revocation::new(RevocationKind::User, user, now).command())
        .collect();
    for serial in serials {
        let no_serial = || {
            Status::invalid_argument(format!("{serial:?} is no serial number: it is hexadecimal"))
        };
        let serial = Certificate::normalize_serial(serial).ok_or_else(no_serial)?;
        commands.push(Revocation::new(RevocationKind::Serial, serial, now).command());
    }

    node.propose(commands, until)
        .await
        .map_err(|error| status::from_repeatable_propose_error(&error))?;
    Ok(())
}

/// The revocations that are in force.
pub(super) async fn list(node: &Node, until: Instant) -> Result<Vec<v1::Revocation>, Status> {
    node.read(ReadLevel::Linearizable, until)
        .await
        .map_err(|error| status::from_read_error(&error))?;
    let message = |Revocation { kind, name, at_us, .. }| v1::Revocation {
        kind: kind.as_str().to_owned(),
        name,
        revoked_s: at_us / 1_000_000,
    };
    Ok(node.revocations().all().into_iter().map(message).collect())
}
