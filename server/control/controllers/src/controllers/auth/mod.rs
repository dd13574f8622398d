//! The controllers of access control: aggregated roles, tokens in Secrets, bootstrap tokens,
//! FlowSchemas.

pub(super) mod bootstrap_signer;
mod bootstrap_token;
pub(super) mod flow_schema;
pub(super) mod role_aggregation;
pub(super) mod token_cleaner;
pub(super) mod token_secret;
