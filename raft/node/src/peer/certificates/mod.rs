//! Certificates on connections: parsing, revocations, and closing connections whose certificate has
//! become invalid. The peer port uses this, and so do the ports of the layers above.

pub(crate) mod certificate;
pub(crate) mod guard;
pub(crate) mod revocations;
