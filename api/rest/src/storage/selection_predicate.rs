//! Label and field selectors of lists and watches.

use std::cell::LazyCell;
use std::sync::Arc;

use api_kinds::Kind;
use api_kinds::selector::{FieldTerm, Selector};
use raft_state::Entry;

use super::cached_forms::{fields_of, labels_of};
use super::partial_decoder::decode_without_lists;
use crate::Status;

/// The selectors of a list or watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelectionPredicate {
    labels: Selector,
    fields: Vec<FieldTerm>,
}

/// A field that many watches select by, each with a value of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IndexedField {
    Name,
    /// One of the kind's selectable fields, by its position.
    Selectable(usize),
}

impl SelectionPredicate {
    /// Parses the selectors of a query.
    pub(crate) fn parse(
        kind: &Kind,
        labels: Option<&str>,
        fields: Option<&str>,
    ) -> Result<Self, Status> {
        let labels = Selector::parse(labels.unwrap_or_default()).map_err(Status::bad_request)?;
        let mut fields = api_kinds::selector::parse_fields(fields.unwrap_or_default())
            .map_err(Status::bad_request)?;
        for term in &mut fields {
            // Kubernetes accepts `spec.host`, the old name of `spec.nodeName`, and treats
            // `status.podIPs` as a field that is always empty.
            match (kind.builtin_name(), term.field.as_str()) {
                ("Pod", "spec.host") => "spec.nodeName".clone_into(&mut term.field),
                ("Pod", "status.podIPs") => continue,
                _ => {}
            }

            // As in Kubernetes, `metadata.namespace` is unknown for most cluster-wide kinds with
            // selectable fields of their own, and for one other kind.
            let has_namespace_field = match kind.builtin_name() {
                "IPAddress" => true,
                "PodCertificateRequest" => false,
                _ => kind.namespaced() || kind.selectable.is_empty(),
            };
            let known = term.field == "metadata.name"
                || (term.field == "metadata.namespace" && has_namespace_field)
                || kind.selectable.iter().any(|(name, _)| *name == term.field)
                || kind.custom.is_some_and(|names| names.selectable.contains(&&*term.field));
            if !known {
                return Err(Status::bad_request(unknown_field(kind, &term.field)));
            }
        }
        Ok(Self { labels, fields })
    }

    /// Whether it matches everything.
    pub(crate) fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.fields.is_empty()
    }

    /// Narrows the selection to one name.
    #[must_use]
    pub(crate) fn named(mut self, name: &str) -> Self {
        self.fields.push(FieldTerm {
            field: "metadata.name".to_owned(),
            value: name.to_owned(),
            equal: true,
        });
        self
    }

    /// An indexed field, and the value that all matching objects have in it.
    pub(crate) fn indexed(&self, kind: &Kind) -> Option<(IndexedField, &str)> {
        self.fields.iter().filter(|term| term.equal && !term.value.is_empty()).find_map(|term| {
            let field = match term.field.as_str() {
                "metadata.name" => IndexedField::Name,
                "spec.nodeName" if kind.stored_as.is_none() => IndexedField::Selectable(
                    kind.selectable.iter().position(|(name, _)| *name == term.field)?,
                ),
                _ => return None,
            };
            Some((field, term.value.as_str()))
        })
    }

    /// The value that a field must have, if the selector names one.
    pub(crate) fn required(&self, field: &str) -> Option<&str> {
        self.fields
            .iter()
            .find(|term| term.equal && term.field == field)
            .map(|term| term.value.as_str())
    }

    /// Whether it matches an entry. Selectors of name and namespace read its key alone.
    pub(crate) fn selects(&self, kind: &'static Kind, entry: &Arc<Entry>) -> bool {
        if self.is_empty() {
            return true;
        }
        let has_value = |term: &FieldTerm| match term.field.as_str() {
            "metadata.name" => namespace_and_name(kind, &entry.key).1 == term.value,
            "metadata.namespace" => namespace_and_name(kind, &entry.key).0 == term.value,
            field if kind.is_custom() => custom_field(entry, field) == term.value,
            field => {
                let index = kind.selectable.iter().position(|(name, _)| *name == field);
                index.map_or(term.value.is_empty(), |index| {
                    fields_of(kind, entry).at(index) == term.value
                })
            }
        };
        let labels = LazyCell::new(|| labels_of(entry));
        self.fields.iter().all(|term| has_value(term) == term.equal)
            && self.labels.matches(|key| labels.value_of(key))
    }
}

/// A selectable field of a custom object. It is not cached, because a CRD may change its selectable
/// fields.
fn custom_field(entry: &Entry, path: &str) -> String {
    let object = decode_without_lists(&entry.value_without_managed_fields()).unwrap_or_default();
    match path.split('.').fold(&object, |value, name| &value[name]) {
        value if value.is_null() => String::new(),
        value => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

/// The namespace and name in a key; the namespace is empty for cluster-wide kinds.
pub(crate) fn namespace_and_name<'a>(kind: &Kind, key: &'a [u8]) -> (&'a str, &'a str) {
    // `/registry/<group>/<resource>/` comes first.
    let rest = key
        .splitn(5, |byte| *byte == b'/')
        .nth(4)
        .and_then(|rest| str::from_utf8(rest).ok())
        .unwrap_or_default();
    if kind.namespaced() { rest.split_once('/').unwrap_or(("", rest)) } else { ("", rest) }
}

/// Why a field selector is refused. Kubernetes words it by kind.
fn unknown_field(kind: &Kind, field: &str) -> String {
    match kind.builtin_name() {
        "Job" => format!("field label {field:?} not supported for Job"),
        "ResourceSlice" => format!(
            "field label not supported for {}, Kind=ResourceSlice: {field}",
            kind.api_version()
        ),
        name if name == "IPAddress" || (kind.selectable.is_empty() && !kind.is_custom()) => {
            format!(
                "{field:?} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
            )
        }
        _ => format!("field label not supported: {field}"),
    }
}
