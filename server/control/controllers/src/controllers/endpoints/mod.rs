//! The controllers that publish the addresses behind Services.

mod backends;
mod full_slices;
mod hints;
pub(super) mod mirroring;
pub(super) mod service;
mod slices;
mod subsets;
mod unordered;
