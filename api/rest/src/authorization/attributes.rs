//! The attributes of a request that authorizers see, and their decision.

use api_kinds::Kind;

/// The verb that shows a resource's past.
pub(crate) const HISTORY: &str = "history";

/// An action on a resource, or on a non-resource URL.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attributes<'a> {
    /// `get`, `list`, `watch`, `create` …; for a path the HTTP method in lower case.
    pub(crate) verb: &'a str,
    pub(crate) group: &'a str,
    pub(crate) version: &'a str,
    pub(crate) plural: &'a str,
    pub(crate) subresource: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    pub(crate) field_selector: &'a str,
    pub(crate) label_selector: &'a str,
    /// A non-resource URL; empty for resources.
    pub(crate) path: &'a str,
}

impl<'a> Attributes<'a> {
    /// The attributes of a request for a kind.
    pub(crate) fn of_kind(
        verb: &'a str,
        kind: &Kind,
        subresource: &'a str,
        namespace: &'a str,
        name: &'a str,
    ) -> Self {
        Self {
            verb,
            group: kind.group,
            version: kind.version,
            plural: kind.plural,
            subresource,
            namespace,
            name,
            ..Self::default()
        }
    }

    /// Every verb on every resource of the cluster: the rights of `cluster-admin`.
    pub(crate) fn everything() -> Self {
        Self { verb: "*", group: "*", version: "*", plural: "*", ..Self::default() }
    }

    pub(crate) fn is_resource(&self) -> bool {
        self.path.is_empty()
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self.verb, "get" | "list" | "watch")
    }

    /// Whether the request changes stored objects. Reviews and connections also use POST, but
    /// change none.
    pub(crate) fn is_write(&self) -> bool {
        let is_review = matches!(self.group, "authentication.k8s.io" | "authorization.k8s.io");
        self.is_resource() && !self.is_read() && !self.is_long_running() && !is_review
    }

    /// Whether it asks for past Secrets, also by a wildcard. No role gives them by accident: the
    /// verb `*` includes this only for a user who may do [`Self::everything`].
    pub(crate) fn includes_past_secrets(&self) -> bool {
        self.verb == HISTORY
            && matches!(
                (self.group, self.plural, self.subresource),
                ("" | "*", "secrets" | "*", "")
            )
    }

    /// Whether the response is an open-ended stream.
    pub(crate) fn is_long_running(&self) -> bool {
        self.verb == "watch"
            || matches!(self.subresource, "attach" | "exec" | "log" | "portforward" | "proxy")
    }

    /// Whether `resource`, such as `pods` or `pods/log`, is exactly this resource and subresource.
    pub(crate) fn is_named_by(&self, resource: &str) -> bool {
        match resource.strip_prefix(self.plural) {
            Some(rest) if self.subresource.is_empty() => rest.is_empty(),
            Some(rest) => rest.strip_prefix('/') == Some(self.subresource),
            None => false,
        }
    }
}

/// The answer of an authorizer. Neither allowed nor denied is "no opinion": the next one is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) allowed: bool,
    pub(crate) denied: bool,
    pub(crate) reason: String,
}

impl Decision {
    pub(super) fn allow(reason: impl Into<String>) -> Self {
        Self { allowed: true, denied: false, reason: reason.into() }
    }

    pub(super) fn deny(reason: impl Into<String>) -> Self {
        Self { allowed: false, denied: true, reason: reason.into() }
    }

    /// Whether no further authorizer is asked.
    pub(super) fn is_final(&self) -> bool {
        self.allowed || self.denied
    }

    pub(super) fn no_opinion(reason: impl Into<String>) -> Self {
        Self { allowed: false, denied: false, reason: reason.into() }
    }

    /// Combines this decision with the next authorizer's. If that has no opinion either, the
    /// reasons accumulate, each prefixed with its authorizer's name.
    pub(super) fn followed_by(self, name: &str, next: Self) -> Self {
        match (self.reason.as_str(), next.reason.as_str()) {
            _ if next.is_final() => next,
            (_, "") => self,
            ("", reason) => Self::no_opinion(format!("{name}: {reason}")),
            (earlier, reason) => Self::no_opinion(format!("{earlier}\n{name}: {reason}")),
        }
    }
}
