//! The parts of a pod that violate a control, and how messages name them.

use std::collections::BTreeSet;
use std::fmt;

use api_json::Value;
use api_kinds::path::text;

use crate::pod;

/// Displayed as `pod and containers "a", "b"`.
#[derive(Default)]
pub(super) struct Offenders<'a> {
    /// `container` or `volume`
    noun: &'static str,
    names: Vec<&'a str>,
    /// Whether the pod's own security context offends.
    pod: bool,
    /// The forbidden values, in JSON.
    values: BTreeSet<String>,
}

impl<'a> Offenders<'a> {
    /// The items in which `forbidden` finds values.
    pub(super) fn among<I: IntoIterator<Item: fmt::Display>>(
        noun: &'static str,
        items: impl Iterator<Item = &'a Value>,
        forbidden: impl Fn(&'a Value) -> I,
    ) -> Option<Self> {
        let mut found = Self { noun, ..Self::default() };
        for item in items {
            let mut values = forbidden(item).into_iter().peekable();
            found.names.extend(values.peek().map(|_| text(item, "name")));
            found.values.extend(values.map(|value| value.to_string()));
        }
        (!found.names.is_empty()).then_some(found)
    }

    /// The containers in which `forbidden` finds values.
    pub(super) fn containers<I: IntoIterator<Item = &'a Value>>(
        pod: &'a Value,
        forbidden: impl Fn(&'a Value) -> I,
    ) -> Option<Self> {
        Self::among("container", pod::containers(pod), forbidden)
    }

    /// The containers whose security context has a forbidden value at a path. A missing value is null.
    pub(super) fn container_contexts(
        pod: &'a Value,
        path: &str,
        is_forbidden: &dyn Fn(&Value) -> bool,
    ) -> Option<Self> {
        Self::containers(pod, |container| Some(setting(container, path)).filter(|value| is_forbidden(value)))
    }

    /// As [`Offenders::container_contexts`], and the pod by its own context.
    pub(super) fn contexts(pod: &'a Value, path: &str, is_forbidden: &dyn Fn(&Value) -> bool) -> Option<Self> {
        let (mut found, own) = (Self::container_contexts(pod, path, is_forbidden), setting(&pod["spec"], path));
        if is_forbidden(own) {
            let found = found.get_or_insert_default();
            found.pod = true;
            found.values.insert(own.to_string());
        }
        found
    }

    /// The containers that neither set a value nor inherit the pod's.
    pub(super) fn without(pod: &'a Value, path: &str) -> Option<Self> {
        Self::container_contexts(pod, path, &Value::is_null).filter(|_| setting(&pod["spec"], path).is_null())
    }

    /// `"a", "b"`
    pub(super) fn values(&self) -> String {
        self.values.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// `types "a", "b"`
    pub(super) fn values_called(&self, noun: &str) -> String {
        format!("{} {}", plural(noun, self.values.len()), self.values())
    }

    /// `container "a" uses hostPorts 80, 443`
    pub(super) fn using(&self, noun: &str) -> String {
        format!("{self} {} {}", if self.names.len() == 1 { "uses" } else { "use" }, self.values_called(noun))
    }
}

impl fmt::Display for Offenders<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.names.len() {
            0 => f.write_str("pod"),
            count => {
                let pod = if self.pod { "pod and " } else { "" };
                write!(f, "{pod}{} \"{}\"", plural(self.noun, count), self.names.join("\", \""))
            }
        }
    }
}

/// The value at a dotted path in the security context of a container or a spec.
fn setting<'a>(holder: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(&holder["securityContext"], |value, name| &value[name])
}

pub(super) fn plural(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

/// Whether the value is a text other than these.
pub(super) fn is_other_than(value: &Value, allowed: &[&str]) -> bool {
    value.as_str().is_some_and(|text| !allowed.contains(&text))
}

/// `None` when there are no parts.
pub(super) fn joined(parts: impl IntoIterator<Item = String>, separator: &str) -> Option<String> {
    parts.into_iter().reduce(|all, part| all + separator + &part)
}
