//! Strategies that several kinds share.

use api_json::Value;
use api_types::meta::{ObjectMeta, PartialObjectMetadata};
use api_types::{Field, View};

use crate::Strategy;
use crate::equality::same_in;
use crate::features::{FeatureGates, Gate};
use crate::kind::{bump_generation, keep_all_but_status, keep_status, set_generation, set_status};

/// A kind without a status, whose spec bumps the generation.
pub(crate) const SPEC_ONLY: Strategy =
    Strategy { prepare_create: |new| set_generation(new, 1), prepare_update: bump_generation, ..Strategy::PLAIN };

/// A kind with a status, and without a generation.
pub(crate) const STATUS_ONLY: Strategy = Strategy {
    prepare_create: |new| set_status(new, api_json::json!({})),
    prepare_update: keep_status,
    prepare_status: take_status_alone,
    ..Strategy::PLAIN
};

/// The rules of a subresource that takes the whole object and writes one part of it.
#[derive(Clone, Copy, Debug)]
pub struct PartialUpdate {
    /// Restores everything else from the old object.
    pub prepare: fn(new: &mut Value, old: &Value),
    /// Findings about the result.
    pub validate: fn(new: &Value, old: &Value) -> crate::Causes,
}

/// Of an update through `/status` the metadata is dropped too (`ResetObjectMetaForStatus`).
pub(crate) fn take_status_alone(new: &mut Value, old: &Value) {
    keep_all_but_status(new, old);
    keep_metadata(new, old);
}

/// The metadata that clients write stays as it was.
pub(crate) fn keep_metadata(new: &mut Value, old: &Value) {
    let old = PartialObjectMetadata::of(old).metadata();
    if let Some(metadata) = PartialObjectMetadata::of_mut(new).get_mut(PartialObjectMetadata::METADATA) {
        metadata.copy_from(old, ObjectMeta::LABELS);
        metadata.copy_from(old, ObjectMeta::ANNOTATIONS);
        metadata.copy_from(old, ObjectMeta::FINALIZERS);
        metadata.copy_from(old, ObjectMeta::OWNER_REFERENCES);
    }
}

/// Bumps the generation when a field has changed, for kinds that have no spec or begin without a generation.
pub(crate) fn bump_generation_by<K: View, T>(field: Field<K, T>, new: &mut Value, old: &Value) {
    if !same_in(field.name(), K::of(new).json_at(field), K::of(old).json_at(field)) {
        set_generation(new, PartialObjectMetadata::of(old).metadata().generation().unwrap_or(0) + 1);
    }
}

/// A field behind a feature gate, by the names that lead to it. Lists on the way are entered, and [`ANY_KEY`] enters a map.
pub(crate) type GatedField = (Gate, &'static [&'static str]);

/// In a [`GatedField`], every entry of a map.
pub(crate) const ANY_KEY: &str = "*";

/// Drops the fields whose gates are off, except those that the old object has: an update must not lose what was stored.
pub(crate) fn drop_gated(new: &mut Value, old: Option<&Value>, gates: &FeatureGates, fields: &[GatedField]) {
    fields.iter().filter(|(gate, _)| !gates.enabled(*gate)).for_each(|(_, path)| drop_unused(new, old, path));
}

/// Drops a field unless the old object has it.
pub(crate) fn drop_unused(new: &mut Value, old: Option<&Value>, path: &[&str]) {
    if has_field(new, path) && !old.is_some_and(|old| has_field(old, path)) {
        remove_field(new, path);
    }
}

fn has_field(value: &Value, path: &[&str]) -> bool {
    match (value, path) {
        (_, []) => !value.is_null(),
        (Value::Array(items), _) => items.iter().any(|item| has_field(item, path)),
        (Value::Object(map), [ANY_KEY, rest @ ..]) => map.values().any(|entry| has_field(entry, rest)),
        (_, [name, rest @ ..]) => value.get(*name).is_some_and(|field| has_field(field, rest)),
    }
}

fn remove_field(value: &mut Value, path: &[&str]) {
    match (value, path) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| remove_field(item, path)),
        (Value::Object(map), [name]) => drop(map.remove(name)),
        (Value::Object(map), [ANY_KEY, rest @ ..]) => map.iter_mut().for_each(|(_, entry)| remove_field(entry, rest)),
        (Value::Object(map), [name, rest @ ..]) => {
            map.get_mut(name).into_iter().for_each(|field| remove_field(field, rest))
        }
        _ => {}
    }
}
