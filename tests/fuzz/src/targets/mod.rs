//! The targets, one file and one row each.

mod backups;
mod bbolt;
mod cel;
mod cron;
mod decoding;
mod dns;
mod grpc;
mod json_path;
mod patches;
mod protobuf;
mod quantities;
mod query;
mod rewrite;
mod schemas;
mod selectors;
mod spdy;
mod tokens;

use crate::target::Target;

/// One row each.
pub static ALL: &[Target] = &[
    backups::TARGET,
    bbolt::TARGET,
    cel::TARGET,
    cron::TARGET,
    decoding::TARGET,
    dns::TARGET,
    grpc::TARGET,
    json_path::TARGET,
    patches::TARGET,
    protobuf::TARGET,
    quantities::TARGET,
    query::TARGET,
    rewrite::TARGET,
    schemas::TARGET,
    selectors::TARGET,
    spdy::TARGET,
    tokens::TARGET,
];
