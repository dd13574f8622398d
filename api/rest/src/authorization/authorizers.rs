//! The authorizers that `--authorization-mode` or `--authorization-config` name.

use std::sync::Arc;

use api_json::Value;
use parking_lot::RwLock;

use super::abac::AbacPolicy;
use super::match_condition::MatchCondition;
use crate::access::kubeconfig::ReviewWebhook;
use crate::access::ttl_cache::TtlCache;

/// One link of the chain.
#[derive(Clone)]
pub enum Authorizer {
    /// Allows everything.
    AlwaysAllow,
    /// Has no opinion, as in kube-apiserver: a later authorizer may still allow.
    AlwaysDeny,
    /// Allows a node what its pods need.
    Node,
    /// Roles and bindings.
    Rbac,
    /// The lines of a policy file.
    Abac(Arc<AbacPolicy>),
    /// Another server.
    Webhook(Arc<WebhookAuthorizer>),
}

impl Authorizer {
    /// The authorizer of a mode other than Webhook. ABAC needs the policy of
    /// `--authorization-policy-file`.
    ///
    /// # Errors
    /// For an unknown mode, and for ABAC without a policy.
    pub fn of_mode(mode: &str, policy: Option<&Arc<AbacPolicy>>) -> Result<Self, String> {
        match mode {
            "AlwaysAllow" => Ok(Self::AlwaysAllow),
            "AlwaysDeny" => Ok(Self::AlwaysDeny),
            "Node" => Ok(Self::Node),
            "RBAC" => Ok(Self::Rbac),
            "ABAC" => policy
                .cloned()
                .map(Self::Abac)
                .ok_or_else(|| "ABAC needs --authorization-policy-file".to_owned()),
            _ => Err(format!(
                "{mode:?} is none of AlwaysAllow, AlwaysDeny, ABAC, Webhook, RBAC, Node"
            )),
        }
    }

    /// Its name in reasons, as kube-apiserver gives it.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::AlwaysAllow => "alwaysallow",
            Self::AlwaysDeny => "alwaysdeny",
            Self::Node => "node",
            Self::Rbac => "rbac",
            Self::Abac(_) => "abac",
            Self::Webhook(webhook) => &webhook.name,
        }
    }

    /// Its name in `--authorization-mode`.
    pub fn mode(&self) -> &'static str {
        match self {
            Self::AlwaysAllow => "AlwaysAllow",
            Self::AlwaysDeny => "AlwaysDeny",
            Self::Node => "Node",
            Self::Rbac => "RBAC",
            Self::Abac(_) => "ABAC",
            Self::Webhook(_) => "Webhook",
        }
    }
}

/// A server that answers SubjectAccessReviews.
pub struct WebhookAuthorizer {
    pub(super) name: String,
    pub(super) asked: ReviewWebhook,
    /// Whether reviews are sent as `authorization.k8s.io/v1beta1`.
    pub(super) is_beta: bool,
    /// Whether a failure denies the request; else the next authorizer is asked.
    pub(super) denies_on_failure: bool,
    /// It is asked only about requests for which all hold.
    pub(super) conditions: Vec<MatchCondition>,
    pub(super) answers: TtlCache<Value>,
}

impl WebhookAuthorizer {
    /// One that is asked about everything, and has no opinion when it fails.
    pub fn new(asked: ReviewWebhook, is_beta: bool) -> Self {
        Self {
            name: "default".to_owned(),
            asked,
            is_beta,
            denies_on_failure: false,
            conditions: Vec::new(),
            answers: TtlCache::default(),
        }
    }
}

/// The chain in force; by default Node and RBAC. Clones share it, so that one of them can replace
/// it.
#[derive(Clone)]
pub struct Authorizers(Arc<RwLock<Arc<[Authorizer]>>>);

impl Default for Authorizers {
    fn default() -> Self {
        Self::new(vec![Authorizer::Node, Authorizer::Rbac])
    }
}

impl Authorizers {
    /// These, in this order.
    pub fn new(chain: Vec<Authorizer>) -> Self {
        Self(Arc::new(RwLock::new(chain.into())))
    }

    /// Puts another chain in force.
    ///
    /// # Errors
    /// As in kube-apiserver, webhooks come and go, and other authorizers only change their places.
    pub fn replace(&self, chain: Vec<Authorizer>) -> Result<(), String> {
        let modes = |chain: &[Authorizer]| {
            let mut modes: Vec<_> =
                chain.iter().map(Authorizer::mode).filter(|mode| *mode != "Webhook").collect();
            modes.sort_unstable();
            modes
        };
        let known = modes(&self.current());
        if modes(&chain) != known {
            return Err(format!(
                "authorizers: types other than Webhook must stay {known:?} until a restart"
            ));
        }
        *self.0.write() = chain.into();
        Ok(())
    }

    /// Whether AlwaysAllow is among them, which no replacement changes.
    pub fn has_always_allow(&self) -> bool {
        self.current().iter().any(|authorizer| authorizer.mode() == "AlwaysAllow")
    }

    pub(crate) fn current(&self) -> Arc<[Authorizer]> {
        self.0.read().clone()
    }
}
