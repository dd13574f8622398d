//! Managers that wrote in another version of the kind. Their fields have that version's names, so a write is compared
//! in that version too.

use std::ptr;

use api_json::Value;
use api_kinds::{Kind, registry};

use super::diff::{Diff, diff};
use super::managers::Entry;
use super::writer::Writer;
use crate::Schema;

/// What one write does, in each version that managers have named.
#[derive(Debug, Default)]
pub(super) struct Versions<'a>(Vec<(String, Diff<'a>)>);

/// The way from the version of a write to another one.
#[derive(Clone, Copy)]
pub(super) struct Counterpart {
    own: &'static Kind,
    other: &'static Kind,
    pub(super) schema: Schema<'static>,
}

impl<'a> Versions<'a> {
    /// Costs nothing where all managers wrote in the version of this write.
    pub(super) fn of(
        schema: Schema<'_>,
        entries: &[Entry<'_>],
        old: Option<&Value>,
        new: &Value,
        writer: &Writer<'_>,
    ) -> Self {
        let mut found: Vec<(String, Diff<'a>)> = Vec::new();
        for version in entries.iter().map(|entry| &*entry.api_version).filter(|v| *v != writer.api_version) {
            if found.iter().any(|(known, _)| known == version) {
                continue;
            }
            let Some(counterpart) = Counterpart::find(schema, writer.api_version, version) else { continue };
            let old = old.map(|old| counterpart.there(old));
            let changes = diff(counterpart.schema, old.as_ref(), &counterpart.there(new), writer.reset);
            found.push((version.to_owned(), changes));
        }
        Self(found)
    }

    /// What the write does to an entry's fields; `own` is that in the write's own version.
    pub(super) fn for_entry<'d>(&'d self, entry: &Entry<'_>, own: &'d Diff<'a>) -> &'d Diff<'a> {
        self.0.iter().find(|(version, _)| *version == entry.api_version).map_or(own, |(_, changes)| changes)
    }
}

impl Counterpart {
    /// `None` where the kind is not served in that version.
    pub(super) fn find(schema: Schema<'_>, own: &str, other: &str) -> Option<Self> {
        let (_, _, name) = schema.root.kinds.first()?;
        let own = registry::by_kind(own, name)?;
        let other = registry::by_kind(other, name)?;
        let related = !ptr::eq(own, other) && ptr::eq(own.stored(), other.stored());
        related.then_some(Self { own, other, schema: Schema::of(other)? })
    }

    /// An object in the other version.
    pub(super) fn there(self, object: &Value) -> Value {
        converted(self.own, self.other, object.clone())
    }

    /// An object of the other version in that of the write.
    pub(super) fn back(self, object: Value) -> Value {
        converted(self.other, self.own, object)
    }
}

fn converted(from: &Kind, to: &Kind, mut object: Value) -> Value {
    if let Some(conversion) = &from.stored_as {
        (conversion.to_storage)(&mut object);
    }
    if let Some(conversion) = &to.stored_as {
        (conversion.from_storage)(&mut object);
    }
    object
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::super::{apply, track_update, typed};
    use super::*;

    fn schema(version: &str) -> Schema<'static> {
        Schema::named(&format!("io.k8s.api.autoscaling.{version}.HorizontalPodAutoscaler")).unwrap()
    }

    fn writer<'w>(manager: &'w str, api_version: &'w str) -> Writer<'w> {
        Writer { manager, api_version, subresource: "", now_us: 0, reset: &[&["status"]] }
    }

    fn in_v1(object: &Value) -> Value {
        Counterpart::find(schema("v2"), "autoscaling/v2", "autoscaling/v1").unwrap().there(object)
    }

    fn fields<'v>(object: &'v Value, manager: &str) -> &'v Value {
        let all = object["metadata"]["managedFields"].as_array().unwrap();
        all.iter().find(|entry| entry["manager"] == manager).map_or(&Value::Null, |entry| &entry["fieldsV1"]["f:spec"])
    }

    fn made() -> Value {
        let memory = json!({"name": "memory", "target": {"type": "AverageValue", "averageValue": "1"}});
        let mut object = json!({
            "apiVersion": "autoscaling/v2", "metadata": {"name": "a"},
            "spec": {"maxReplicas": 3, "metrics": [{"type": "Resource", "resource": memory}]},
        });
        track_update(schema("v2"), None, &mut object, &writer("newer", "autoscaling/v2"));
        object
    }

    #[test]
    fn a_field_is_lost_to_a_writer_of_another_version() {
        let old = in_v1(&made());
        let mut new = old.clone();
        new["spec"]["targetCPUUtilizationPercentage"] = json!(50);
        track_update(schema("v1"), Some(&old), &mut new, &writer("older", "autoscaling/v1"));
        assert_eq!(*fields(&new, "newer"), json!({"f:maxReplicas": {}}), "the list of metrics is one value");
        assert_eq!(*fields(&new, "older"), json!({"f:targetCPUUtilizationPercentage": {}}));
    }

    #[test]
    fn an_apply_conflicts_with_what_was_written_in_another_version() {
        let live = in_v1(&made());
        let applied = |spec: Value| {
            let config = json!({"apiVersion": "autoscaling/v1", "metadata": {"name": "a"}, "spec": spec});
            apply(schema("v1"), Some(&live), &typed(schema("v1"), &config)?, &writer("me", "autoscaling/v1"), false)
        };
        assert_eq!(
            applied(json!({"targetCPUUtilizationPercentage": 50})).unwrap_err().to_string(),
            "Apply failed with 1 conflict: conflict with \"newer\" using autoscaling/v2: .spec.metrics"
        );
        assert_eq!(*fields(&applied(json!({"maxReplicas": 3})).unwrap(), "newer"), *fields(&live, "newer"));
    }

    #[test]
    fn fields_applied_in_another_version_are_pruned() {
        let config =
            |version: &str, spec: Value| json!({"apiVersion": version, "metadata": {"name": "a"}, "spec": spec});
        let older =
            config("autoscaling/v1", json!({"maxReplicas": 3, "minReplicas": 2, "targetCPUUtilizationPercentage": 50}));
        let first = apply(schema("v1"), None, &older, &writer("me", "autoscaling/v1"), false).unwrap();
        let live = Counterpart::find(schema("v1"), "autoscaling/v1", "autoscaling/v2").unwrap().there(&first);
        let newer = config("autoscaling/v2", json!({"maxReplicas": 3}));
        let second = apply(schema("v2"), Some(&live), &newer, &writer("me", "autoscaling/v2"), false).unwrap();
        assert_eq!(second["spec"], json!({"maxReplicas": 3}));
        assert_eq!(second["metadata"]["managedFields"].as_array().unwrap().len(), 1);
    }
}
