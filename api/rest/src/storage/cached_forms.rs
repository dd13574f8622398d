//! Cached forms of a stored object: what selectors read of it, its protobuf message, and both in other versions of its kind. Each
//! is made when it is first needed, and kept beside the stored bytes.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use api_json::{Map, Value};
use api_kinds::Kind;
use api_schema::{Schema, protobuf};
use bytes::Bytes;
use panic_boundary::{Part, contain};
use raft_state::Entry;
use serde::Deserialize;

use super::cached_message::CachedMessage;
use super::codec::decode;
use super::partial_decoder::decode_without_lists;

/// A key and its value.
type Label = (Box<str>, Box<str>);

#[derive(Default)]
struct CachedForms {
    /// They are the same in all versions.
    labels: OnceLock<Box<[Label]>>,
    /// For the kind that the object is stored as.
    own: OnceLock<VersionForms>,
    /// See [`derived`].
    derived: OnceLock<Box<dyn Any + Send + Sync>>,
    /// For other versions of the kind.
    others: OnceLock<Box<OtherVersion>>,
    /// Decoded, once admission has looked it up: namespaces, service accounts, classes.
    decoded: OnceLock<Box<Value>>,
}

/// The forms for another version: a linked list, for there are one or two.
struct OtherVersion {
    group: &'static str,
    version: &'static str,
    forms: VersionForms,
    next: OnceLock<Box<OtherVersion>>,
}

/// The forms of an object for one version of its kind.
pub(super) struct VersionForms {
    /// Values of the kind's selectable fields, in their order.
    pub(super) fields: Vec<Box<str>>,
    /// The object in JSON, where it differs from the stored bytes.
    json: Option<Bytes>,
    /// Its protobuf message.
    protobuf: OnceLock<CachedMessage>,
}

/// An object of which the labels alone are decoded.
#[derive(Deserialize)]
struct LabelsOnly {
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
struct Metadata {
    #[serde(default)]
    labels: Map,
}

/// The labels of an object. Where the store knows the place of its metadata, nothing behind that is parsed.
pub(super) fn labels_of(entry: &Entry) -> &[Label] {
    entry.forms(|_| CachedForms::default()).labels.get_or_init(|| {
        let json = entry.value_without_managed_fields();
        // The revision follows the metadata's brace.
        let metadata = match entry.spliced().and_then(|spliced| json.get(spliced.range().start.checked_sub(1)?..)) {
            Some(from) => Metadata::deserialize(&mut api_json::Deserializer::from_slice(from)),
            None => api_json::from_slice(&json).map(|head: LabelsOnly| head.metadata),
        };
        let labels = metadata.unwrap_or_default().labels;
        labels.iter().map(|(key, value)| (key.as_str().into(), value.as_str().unwrap_or_default().into())).collect()
    })
}

pub(super) fn forms_of<'e>(kind: &Kind, entry: &'e Entry) -> &'e VersionForms {
    let forms = entry.forms(|_| CachedForms::default());
    if kind.stored_as.is_none() {
        return forms.own.get_or_init(|| build(kind, entry));
    }
    let (group, version) = (kind.group, kind.version);
    let mut place = &forms.others;
    loop {
        let new = || Box::new(OtherVersion { group, version, forms: build(kind, entry), next: OnceLock::new() });
        let other = place.get_or_init(new);
        if (other.group, other.version) == (group, version) {
            return &other.forms;
        }
        place = &other.next;
    }
}

/// An object that cannot be read has empty fields, so that lists and watches of the others go on.
fn build(kind: &Kind, entry: &Entry) -> VersionForms {
    contain(Part::View, || read_forms(kind, entry)).unwrap_or_else(|_| VersionForms {
        fields: vec![Box::default(); kind.selectable.len()],
        json: kind.stored_as.map(|_| entry.value().into_owned().into()),
        protobuf: OnceLock::new(),
    })
}

/// Lists cut `kind` and `apiVersion` off the front of an object's JSON, where the stored bytes have them.
fn with_type_first(kind: &Kind, object: &Value) -> Value {
    let mut fields = Map::new();
    fields.insert("kind", kind.kind.into());
    fields.insert("apiVersion", kind.api_version().into());
    for (name, value) in object.as_object().into_iter().flatten() {
        fields.insert(name.clone(), value.clone());
    }
    Value::Object(fields)
}

fn read_forms(kind: &Kind, entry: &Entry) -> VersionForms {
    let object = match kind.stored_as {
        None if kind.selectable.is_empty() => Value::Null,
        // No selectable field lies in a list.
        None => decode_without_lists(&entry.value_without_managed_fields()).unwrap_or_default(),
        Some(_) => decode(kind, entry).unwrap_or_default(),
    };
    let fields = kind.selectable.iter().map(|(_, read)| read(&object).into_boxed_str()).collect();
    let json = kind.stored_as.map(|_| with_type_first(kind, &object).to_string().into());
    VersionForms { fields, json, protobuf: OnceLock::new() }
}

/// A stored object, decoded once: for namespaces, accounts and classes, which admission looks up at every request. `Null` when
/// the value is no JSON.
pub(crate) fn decoded(entry: &Entry) -> &Value {
    entry
        .forms(|_| CachedForms::default())
        .decoded
        .get_or_init(|| Box::new(api_json::from_slice(&entry.value()).unwrap_or_default()))
}

/// What a layer above derives from a stored object, made once. There is room for one type: `None` when another one has it.
pub(crate) fn derived<T: Any + Send + Sync>(entry: &Entry, make: impl FnOnce() -> T) -> Option<&T> {
    entry.forms(|_| CachedForms::default()).derived.get_or_init(|| Box::new(make())).downcast_ref()
}

/// An object in JSON: the stored bytes, unless the kind is stored as another version.
pub(crate) fn json(kind: &Kind, entry: &Arc<Entry>) -> Bytes {
    if kind.stored_as.is_none() {
        return entry.bytes();
    }
    forms_of(kind, entry).json.clone().unwrap_or_default()
}

/// An object's message in protobuf, without its envelope.
pub(crate) fn message(kind: &'static Kind, entry: &Entry) -> Bytes {
    let encode = || {
        let object = decode(kind, entry).unwrap_or_default();
        let message = Schema::of(kind).map(|schema| protobuf::message(schema, &object)).unwrap_or_default();
        // Without its spare capacity, which may be as large as the message.
        message.into_boxed_slice().into()
    };
    forms_of(kind, entry).protobuf.get_or_init(|| CachedMessage::new(encode())).get(encode)
}

/// An object in protobuf, in its envelope.
pub(crate) fn enveloped(kind: &'static Kind, entry: &Entry) -> Bytes {
    let message = message(kind, entry);
    let mut out = protobuf::envelope(&kind.api_version(), kind.kind, message.len());
    out.extend_from_slice(&message);
    out.into()
}
