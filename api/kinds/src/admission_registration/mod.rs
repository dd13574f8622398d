//! admissionregistration.k8s.io/v1: webhooks and policies. Their CEL is compiled by the API server,
//! not here.

pub(crate) mod client_config;
mod matching;
pub mod mutating_policy;
mod policy;
pub mod validating_policy;
pub mod webhook_configuration;

use crate::{Kind, Scope, Strategy, strategy};

const BASE: Kind = Kind {
    group: "admissionregistration.k8s.io",
    categories: &["api-extensions"],
    scope: Scope::Cluster,
    ..Kind::BASE
};
const STRATEGY: Strategy = Strategy { unconditional_update: false, ..strategy::SPEC_ONLY };
