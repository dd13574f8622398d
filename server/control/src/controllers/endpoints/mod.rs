//! The controllers that publish the addresses behind Services.

pub(super) mod mirroring;
pub(super) mod slices;
