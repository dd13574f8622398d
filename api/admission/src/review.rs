//! The interface of a plugin: the request that it sees, and what it may answer.

use api_json::Value;
use api_kinds::{Causes, Kind};
use api_types::View;

use crate::settings::PluginSettings;

/// An admission plugin. It must be idempotent: it runs again on its own output after a webhook, or
/// on a newer state.
#[derive(Debug)]
pub(crate) struct Plugin {
    /// Its name in kube-apiserver's flags.
    pub(crate) name: &'static str,
    /// The built-in kinds whose requests it sees; empty for all requests.
    pub(crate) kinds: &'static [&'static str],
    pub(crate) is_default: bool,
    pub(crate) mutate: fn(&mut Review<'_>, &mut Value) -> Result<(), Refusal>,
    pub(crate) validate: fn(&mut Review<'_>, &Value) -> Result<(), Refusal>,
}

impl Plugin {
    /// A default plugin that admits everything unchanged.
    pub(crate) const fn new(name: &'static str, kinds: &'static [&'static str]) -> Self {
        Self { name, kinds, is_default: true, mutate: |_, _| Ok(()), validate: |_, _| Ok(()) }
    }

    /// Like [`Self::new`], but off by default.
    pub(crate) const fn optional(name: &'static str, kinds: &'static [&'static str]) -> Self {
        Self { is_default: false, ..Self::new(name, kinds) }
    }
}

/// The `mutate` of a plugin, from a function that takes the view of the plugin's kind.
macro_rules! mutating {
    ($function:path) => {
        |review, object| $function(review, api_types::View::of_mut(object))
    };
}
pub(crate) use mutating;

/// The `validate` of a plugin, from a function that takes the view of the plugin's kind.
macro_rules! validating {
    ($function:path) => {
        |review, object| $function(review, api_types::View::of(object))
    };
}
pub(crate) use validating;

/// What is being done to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// An object is created, or one is posted to a subresource.
    Create,
    /// An object is replaced or patched.
    Update,
    /// An object is deleted. The object of the request is null.
    Delete,
    /// A stream or a proxy is opened. The object of the request holds its options.
    Connect,
}

/// The stored objects, at one revision. The namespace of cluster-wide kinds is empty.
pub trait Cluster {
    fn get(&self, kind: &Kind, namespace: &str, name: &str) -> Option<Value>;
    /// The first `max` objects of a namespace, or without one of all, by name. They are decoded one
    /// at a time: all of them may not fit into memory.
    fn list(
        &self,
        kind: &Kind,
        namespace: &str,
        max: usize,
    ) -> Box<dyn ExactSizeIterator<Item = Value>>;
}

/// A request under review.
pub struct Review<'a> {
    /// The kind in the path. For a subresource, it is the parent's kind.
    pub kind: &'static Kind,
    pub operation: Operation,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// Empty for cluster-wide kinds.
    pub namespace: &'a str,
    pub name: &'a str,
    /// The object as it is stored; null unless it is updated or deleted.
    pub old: &'a Value,
    /// The name of the user that sends the request.
    pub user: &'a str,
    /// The node that sends the request, if a node does.
    pub node: Option<&'a str>,
    /// For look-ups of other objects.
    pub cluster: &'a dyn Cluster,
    /// What the admission configuration file says.
    pub settings: &'a PluginSettings,
    /// What the plugins have added so far.
    pub outcome: Outcome,
}

/// What plugins add to a request besides changes to its object.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// Annotations of the audit event.
    pub annotations: Vec<(&'static str, String)>,
    /// The request is admitted only if its user has all of these.
    pub permissions: Vec<Permission>,
}

/// A permission beyond the one for the request itself, in the API group of the request.
#[derive(Debug)]
pub struct Permission {
    /// For example `approve`. The permission for one of them is enough.
    pub verbs: Vec<&'static str>,
    /// For example `signers`.
    pub resource: String,
    /// Empty for a cluster-wide permission.
    pub namespace: String,
    /// The permission for one of these names is enough.
    pub names: Vec<String>,
    /// The message for a user who lacks it.
    pub refusal: String,
}

/// Why a request is not admitted.
#[derive(Debug)]
pub enum Refusal {
    /// 403, with this message.
    Forbidden(String),
    /// 403, with the type of a cause and a message.
    ForbiddenWithCause(&'static str, String),
    /// 404: the object of this kind and name is needed.
    NotFound(&'static Kind, String),
    /// 403: the namespace is being deleted.
    NamespaceTerminating,
    /// 422
    Invalid(Causes),
    /// 500 with this message alone, as kube-apiserver answers where a plugin returns a plain error.
    Failed(String),
}

/// Returns [`Refusal::Forbidden`] with a formatted message unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        match $condition {
            true => {}
            false => return Err($crate::review::Refusal::Forbidden(format!($($message)+))),
        }
    };
}
pub(crate) use require;

impl Review<'_> {
    /// Whether the object itself is created.
    pub(crate) fn creates(&self) -> bool {
        self.operation == Operation::Create && self.subresource.is_empty()
    }

    /// Whether the object is updated through this subresource.
    pub(crate) fn updates(&self, subresource: &str) -> bool {
        self.operation == Operation::Update && self.subresource == subresource
    }

    /// Whether the object itself is created or updated.
    pub(crate) fn writes(&self) -> bool {
        self.creates() || self.updates("")
    }

    /// An object of the request's namespace, or a cluster-wide one.
    pub(crate) fn get<T: View>(&self, kind: &Kind, name: &str) -> Option<T> {
        self.cluster.get(kind, self.namespace_of(kind), name).map(T::from_json)
    }

    /// Like [`Review::get`], for an object that must exist.
    pub(crate) fn existing<T: View>(&self, kind: &'static Kind, name: &str) -> Result<T, Refusal> {
        self.get(kind, name).ok_or_else(|| Refusal::NotFound(kind, name.to_owned()))
    }

    /// The objects of the request's namespace, or all of a cluster-wide kind.
    pub(crate) fn list<T: View>(&self, kind: &Kind) -> impl Iterator<Item = T> + use<T> {
        self.cluster.list(kind, self.namespace_of(kind), usize::MAX).map(T::from_json)
    }

    fn namespace_of(&self, kind: &Kind) -> &str {
        if kind.namespaced() { self.namespace } else { "" }
    }
}
