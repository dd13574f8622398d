//! The identity of a peer: the certificate of its connection, and the member ids that it may use.

use std::net::IpAddr;
use std::sync::Arc;

use tonic::{Request, Status};

use crate::peer::certificates::certificate::{Certificate, MASTERS_GROUP, REPLICAS_GROUP};
use crate::peer::certificates::guard::Validity;
use crate::peer::certificates::revocations::Revocations;

/// The other end of a connection to the peer port, as an extension of its requests. Requests in the
/// simulator and over an external transport have none.
#[derive(Clone, Debug)]
pub(crate) struct PeerIdentity {
    pub(crate) ip: Option<IpAddr>,
    /// TLS has verified that the cluster's CA issued it.
    pub(crate) certificate: Arc<Certificate>,
    pub(crate) validity: Validity,
    /// Whether the certificate's name says which member it is. It does not where masters share one
    /// certificate, or were started under other names than their certificates have.
    pub(crate) is_named: bool,
}

impl PeerIdentity {
    /// The sender of a request.
    pub(crate) fn of<T>(request: &Request<T>) -> Option<Self> {
        request.extensions().get::<Option<Self>>()?.clone()
    }

    /// Checks that this peer may send messages as the member `id`.
    pub(crate) fn check(&self, id: u64, revocations: &Revocations) -> Result<(), Status> {
        let name = &self.certificate.user;
        if !self.validity.is_valid() {
            return Err(Status::permission_denied(format!(
                "the certificate of {name} is revoked or has expired"
            )));
        }
        if self.is_named && !revocations.may_be(name, id) {
            return Err(Status::permission_denied(format!(
                "the certificate of {name} is not that of member {id}"
            )));
        }
        Ok(())
    }
}

/// Refuses requests with a certificate that names neither a master nor a read replica.
pub(crate) fn require_member(request: Request<()>) -> Result<Request<()>, Status> {
    let is_allowed = match request.extensions().get::<Option<PeerIdentity>>() {
        Some(Some(peer)) => peer.certificate.is_member(),
        // An external transport has authenticated the peer.
        Some(None) => true,
        None => false,
    };
    if is_allowed {
        Ok(request)
    } else {
        Err(Status::permission_denied(format!(
            "the peer port is for certificates of {MASTERS_GROUP} and {REPLICAS_GROUP} alone"
        )))
    }
}
