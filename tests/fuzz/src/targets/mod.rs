//! The targets, one file and one row each.

mod cel;
mod decoding;
mod patches;
mod protobuf;
mod schemas;
mod selectors;

use crate::target::Target;

/// One row each.
pub static ALL: &[Target] =
    &[cel::TARGET, decoding::TARGET, patches::TARGET, protobuf::TARGET, schemas::TARGET, selectors::TARGET];
