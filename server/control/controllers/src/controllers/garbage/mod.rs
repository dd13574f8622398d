//! The controllers that delete objects without owners, and old Events.

pub(super) mod aggregated;
pub(super) mod collector;
pub(super) mod event_ttl;
pub(super) mod owner_references;
