//! Which requests a webhook, a policy or a binding applies to: rules, and selectors of namespaces and objects.

use api_json::Value;
use api_kinds::Kind;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::path::{items, text};
use api_kinds::registry::KINDS;
use api_kinds::selector::Selector;

use super::attempt::Attempt;
use super::review::operation_name;
use crate::admission::request::Request;

pub(super) struct Matcher {
    /// `None` matches all resources.
    rules: Option<Vec<Value>>,
    excluded: Vec<Value>,
    is_exact: bool,
    namespaces: Selector,
    objects: Selector,
}

impl Matcher {
    pub(super) fn of_webhook(webhook: &Value) -> Self {
        Self { rules: Some(items(webhook, "rules").to_vec()), ..Self::of_resources(webhook) }
    }

    /// Of a policy's `matchConstraints`, or a binding's `matchResources`.
    pub(super) fn of_resources(spec: &Value) -> Self {
        let selector = |name: &str| spec.get(name).map_or(Selector(Vec::new()), Selector::from_object);
        Self {
            rules: Some(items(spec, "resourceRules").to_vec()).filter(|rules| !rules.is_empty()),
            excluded: items(spec, "excludeResourceRules").to_vec(),
            is_exact: spec["matchPolicy"] == "Exact",
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
        }
    }

    /// The version of the resource in which the rules match a request.
    pub(super) fn version(&self, request: &Request<'_>) -> Option<&'static Kind> {
        let version = self.rules.as_ref().map_or(Some(request.context.kind), |rules| self.find(rules, request));
        version.filter(|_| self.find(&self.excluded, request).is_none())
    }

    fn find(&self, rules: &[Value], request: &Request<'_>) -> Option<&'static Kind> {
        let own = request.context.kind;
        let rules: Vec<_> = rules.iter().filter(|rule| covers(rule, request)).collect();
        let is_named = |kind: &&Kind| {
            rules.iter().any(|rule| lists(rule, "apiGroups", kind.group) && lists(rule, "apiVersions", kind.version))
        };
        match request.context.custom() {
            _ if is_named(&own) => Some(own),
            _ if self.is_exact || rules.is_empty() => None,
            Some(custom) => custom.resource().versions().map(|version| version.kind()).find(is_named),
            None => KINDS.iter().copied().filter(|kind| kind.stored().is(own.stored())).find(is_named),
        }
    }

    /// Whether both selectors match. Mutations may change that.
    pub(super) fn selects(&self, attempt: &Attempt<'_>, object: &Value) -> bool {
        let (context, old) = (attempt.request.context, attempt.request.old.unwrap_or_default());
        let matches = |selector: &Selector, object: &Value| {
            object.get("metadata").is_some_and(|metadata| selector.matches_json(&metadata["labels"]))
        };
        let is_in_namespace = if context.kind.is(&NAMESPACE) {
            matches(&self.namespaces, if object.is_null() { old } else { object })
        } else {
            self.namespaces.is_empty() || context.namespace.is_empty() || matches(&self.namespaces, attempt.namespace())
        };
        is_in_namespace && (self.objects.is_empty() || matches(&self.objects, object) || matches(&self.objects, old))
    }
}

/// Whether a rule matches in all but group and version.
fn covers(rule: &Value, request: &Request<'_>) -> bool {
    let (kind, names) = (request.context.kind, items(rule, "resourceNames"));
    let is_resource = |pattern: &str| {
        let (plural, subresource) = pattern.split_once('/').unwrap_or((pattern, ""));
        ["*", kind.plural].contains(&plural) && ["*", request.subresource].contains(&subresource)
    };
    items(rule, "resources").iter().filter_map(Value::as_str).any(is_resource)
        && lists(rule, "operations", operation_name(request.operation))
        && text(rule, "scope") != if kind.namespaced() { "Cluster" } else { "Namespaced" }
        && (names.is_empty() || names.iter().any(|name| name == request.name))
}

fn lists(rule: &Value, field: &str, wanted: &str) -> bool {
    items(rule, field).iter().any(|listed| listed == "*" || listed == wanted)
}
