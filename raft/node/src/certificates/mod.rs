//! Certificates on connections: what they say, which are revoked, and the end of connections whose
//! certificate is no longer good. The peer port uses this, and so do the ports of the layers above.

pub(crate) mod certificate;
pub(crate) mod guard;
pub(crate) mod revocations;
