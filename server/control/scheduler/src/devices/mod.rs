//! Dynamic resource allocation with structured parameters (KEP-4381): finds devices for
//! ResourceClaims.

pub mod allocation;
pub mod allocator;
mod capacity;
pub mod extended;
mod inventory;
pub mod pre_bind;
pub mod requests;
