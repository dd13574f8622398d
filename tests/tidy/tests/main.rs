//! The tree's own rules.

mod docs;
mod features;
mod guarantees;
mod imports;
mod layers;
mod tiers;
mod tree;
mod typed_access;
