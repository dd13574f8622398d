//! Derived forms of a stored object: what selectors read of it, its protobuf message, its other
//! versions, and what is compiled from it. Each is made when it is first needed, and is freed with
//! the object at the latest.
//!
//! All forms live in the bounded cache, with two exceptions: short lists of labels and fields, and
//! the forms that the store's size counts (see [`resident`]).

use std::any::Any;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use api_cache::{Slot, StringList, decoded_bytes};
use api_json::{Map, RawJson, Value};
use api_kinds::Kind;
use api_schema::{Schema, protobuf};
use bytes::Bytes;
use once_cell::race::OnceBox;
use panic_boundary::{Part, contain};
use parking_lot::Mutex;
use raft_state::entry::Spliced;
use raft_state::{Entry, Revision};
use serde::Deserialize;

use super::codec::decode;
use super::partial_decoder::decode_without_lists;

/// Labels or fields are never evicted if their object is at least this many times their size. A
/// selector reads them from every object, so the usual ones must not compete with larger forms.
const OBJECT_PER_RESIDENT_BYTE: usize = 4;

/// The size that the cache counts for an object's list of rare forms, with a few slots in it.
const RARE_FORMS_BYTES: usize = 384;

/// The forms of one object. Every object that was ever listed may have this, so it is small.
#[derive(Default)]
struct Forms {
    labels: OnceBox<StringList>,
    /// Values of the selectable fields of the kind that it is stored as, in their order.
    fields: OnceBox<StringList>,
    /// The protobuf message, in the kind that it is stored as.
    message: Slot<Box<[u8]>>,
    resident: OnceBox<Box<dyn Any + Send + Sync>>,
    /// The list is itself in the cache, so that evicted forms leave nothing behind.
    rare: Slot<Mutex<Vec<RareForm>>>,
}

type RareForm = (FormKey, Arc<dyn Any + Send + Sync>);

/// The name of a rare form. Each has one type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FormKey {
    Decoded,
    Quota,
    Labels,
    /// These four are for a version of a built-in kind, by the name of its schema.
    Fields(&'static str),
    Json(&'static str),
    Message(&'static str),
    MetadataMessage(&'static str),
    /// A custom object in a version, under one revision of its definition.
    Converted(&'static str, Revision),
}

/// The place of a rare form. While it is held, every reader of the entry finds the same one.
pub(crate) struct Place<T> {
    pub(crate) state: Arc<T>,
    _list: Arc<Mutex<Vec<RareForm>>>,
}

/// Labels, or the values of selectable fields.
pub(super) enum Selectable<'e> {
    Resident(&'e StringList),
    Cached(Arc<StringList>),
}

impl Deref for Selectable<'_> {
    type Target = StringList;

    fn deref(&self) -> &StringList {
        match self {
            Self::Resident(list) => list,
            Self::Cached(list) => list,
        }
    }
}

fn forms(entry: &Entry) -> &Forms {
    entry.forms(|_| Forms::default())
}

/// Finds or adds the place of a rare form. Adding a conversion drops those that were made under
/// earlier definitions.
pub(crate) fn place<T: Any + Default + Send + Sync>(entry: &Entry, form: FormKey) -> Place<T> {
    let list = forms(entry).rare.get_or_insert_with(|| (Mutex::default(), RARE_FORMS_BYTES));
    let mut all = list.lock();
    let known = all
        .iter()
        .find(|(name, _)| *name == form)
        .and_then(|(_, state)| state.clone().downcast().ok());
    let state = known.unwrap_or_else(|| {
        if let FormKey::Converted(_, current) = form {
            all.retain(
                |(name, _)| !matches!(name, FormKey::Converted(_, definition) if *definition < current),
            );
        }
        let state = Arc::<T>::default();
        all.push((form, state.clone()));
        state
    });
    drop(all);
    Place { state, _list: list }
}

/// A rare form. On a miss, `compute` returns it with its size in bytes.
pub(crate) fn cached<T: Any + Send + Sync>(
    entry: &Entry,
    form: FormKey,
    compute: impl FnOnce() -> (T, usize),
) -> Arc<T> {
    place::<Slot<T>>(entry, form).state.get_or_insert_with(compute)
}

fn cached_list(entry: &Entry, form: FormKey, read: impl FnOnce() -> StringList) -> Selectable<'_> {
    Selectable::Cached(cached(entry, form, || {
        let list = read();
        let bytes = list.heap_bytes();
        (list, bytes)
    }))
}

/// A list that stays in `home` if it is short, and is cached otherwise.
fn selectable<'e>(
    entry: &'e Entry,
    home: &'e OnceBox<StringList>,
    form: FormKey,
    read: impl FnOnce() -> StringList,
) -> Selectable<'e> {
    if let Some(list) = home.get() {
        return Selectable::Resident(list);
    }
    if forms(entry).rare.get().is_some()
        && let Some(list) = place::<Slot<StringList>>(entry, form).state.get()
    {
        return Selectable::Cached(list);
    }

    let list = read();
    if list.heap_bytes() * OBJECT_PER_RESIDENT_BYTE > entry.value_len() {
        return cached_list(entry, form, || list);
    }
    Selectable::Resident(home.get_or_init(|| Box::new(list)))
}

#[derive(Default, Deserialize)]
struct Metadata {
    #[serde(default)]
    labels: Map,
}

/// Decodes the metadata of an object's JSON. If the store knows where it begins, nothing else is
/// parsed.
fn read_metadata<'a, T: Deserialize<'a>>(json: &'a [u8], spliced: Option<Spliced>) -> Option<T> {
    #[derive(Deserialize)]
    struct Head<T> {
        metadata: T,
    }

    // The revision is spliced in right after the opening brace of the metadata.
    match spliced.and_then(|spliced| json.get(spliced.range().start.checked_sub(1)?..)) {
        Some(from) => T::deserialize(&mut api_json::Deserializer::from_slice(from)).ok(),
        None => api_json::from_slice(json).ok().map(|head: Head<T>| head.metadata),
    }
}

/// Appends the text of an object's metadata, which is `null` if it cannot be read.
pub(crate) fn write_metadata(kind: &Kind, entry: &Arc<Entry>, out: &mut Vec<u8>) {
    let json = json(kind, entry);
    let spliced = if kind.stored_as.is_none() { entry.spliced() } else { None };
    out.extend_from_slice(read_metadata(&json, spliced).map_or("null", RawJson::get).as_bytes());
}

/// The message of an object's `PartialObjectMetadata` in protobuf.
pub(crate) fn metadata_message(kind: &Kind, entry: &Arc<Entry>) -> Bytes {
    shared_bytes(cached(entry, FormKey::MetadataMessage(kind.schema), || {
        let mut object = br#"{"metadata":"#.to_vec();
        write_metadata(kind, entry, &mut object);
        object.push(b'}');
        with_size(protobuf::partial_message(&api_json::from_slice(&object).unwrap_or_default()))
    }))
}

/// The labels of an object.
pub(super) fn labels_of(entry: &Entry) -> Selectable<'_> {
    selectable(entry, &forms(entry).labels, FormKey::Labels, || {
        let json = entry.value_without_managed_fields();
        let labels = read_metadata::<Metadata>(&json, entry.spliced()).unwrap_or_default().labels;
        let pairs =
            labels.iter().map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()));
        StringList::of_pairs(pairs.collect())
    })
}

/// The values of a kind's selectable fields, in their order. They are empty for an object that
/// cannot be read, so that lists and watches of the others go on.
pub(super) fn fields_of<'e>(kind: &Kind, entry: &'e Entry) -> Selectable<'e> {
    let read = || contain(Part::View, || read_fields(kind, entry)).unwrap_or_default();
    match kind.stored_as {
        None => selectable(entry, &forms(entry).fields, FormKey::Fields(kind.schema), read),
        Some(_) => cached_list(entry, FormKey::Fields(kind.schema), read),
    }
}

/// Puts `kind` and `apiVersion` first, as in the stored bytes: lists cut them off the front of an
/// object's JSON.
fn with_type_first(kind: &Kind, object: &Value) -> Value {
    let mut fields = Map::new();
    fields.insert("kind", kind.kind.into());
    fields.insert("apiVersion", kind.api_version().into());
    for (name, value) in object.as_object().into_iter().flatten() {
        fields.insert(name.clone(), value.clone());
    }
    Value::Object(fields)
}

fn read_fields(kind: &Kind, entry: &Entry) -> StringList {
    let object = match kind.stored_as {
        // No selectable field lies in a list.
        None => decode_without_lists(&entry.value_without_managed_fields()).unwrap_or_default(),
        Some(_) => decode(kind, entry).unwrap_or_default(),
    };
    let fields: Vec<String> = kind.selectable.iter().map(|(_, read)| read(&object)).collect();
    StringList::new(fields.iter().map(String::as_str))
}

/// Decodes a stored object without the cache. Returns `Null` if the value is not JSON.
pub(crate) fn parse(entry: &Entry) -> Value {
    api_json::from_slice(&entry.value()).unwrap_or_default()
}

/// As [`parse`], through the cache. It is for namespaces, accounts and classes, which admission
/// looks up at every request.
pub(crate) fn decoded(entry: &Entry) -> Value {
    Value::clone(&cached(entry, FormKey::Decoded, || {
        let object = parse(entry);
        let bytes = decoded_bytes(&object);
        (object, bytes)
    }))
}

/// A form that is never evicted, because a request may read it from every object of the kind.
/// `raft_state::store::derived_size` must count it. An object holds one such form: the result is
/// `None` if it holds one of another type.
pub(crate) fn resident<T: Any + Send + Sync>(
    entry: &Entry,
    make: impl FnOnce() -> T,
) -> Option<&T> {
    let form = forms(entry).resident.get_or_init(|| Box::new(Box::new(OnceLock::<T>::new())));
    form.downcast_ref::<OnceLock<T>>().map(|form| form.get_or_init(make))
}

/// Cached bytes for a response. They stay shared for as long as any response holds them.
pub(crate) fn shared_bytes<T: AsRef<[u8]> + Send + Sync + 'static>(bytes: Arc<T>) -> Bytes {
    struct Owner<T>(Arc<T>);
    impl<T: AsRef<[u8]>> AsRef<[u8]> for Owner<T> {
        fn as_ref(&self) -> &[u8] {
            (*self.0).as_ref()
        }
    }
    Bytes::from_owner(Owner(bytes))
}

/// A buffer and its size, for the cache. Drops the spare capacity, which may be as large as the
/// content.
fn with_size(buffer: Vec<u8>) -> (Box<[u8]>, usize) {
    let bytes = buffer.len();
    (buffer.into(), bytes)
}

/// An object in JSON: the stored bytes, unless the kind is stored as another version.
pub(crate) fn json(kind: &Kind, entry: &Arc<Entry>) -> Bytes {
    if kind.stored_as.is_none() {
        return entry.bytes();
    }
    let convert =
        || with_type_first(kind, &decode(kind, entry).unwrap_or_default()).to_string().into_bytes();
    shared_bytes(cached(entry, FormKey::Json(kind.schema), || {
        with_size(contain(Part::View, convert).unwrap_or_else(|_| entry.value().into_owned()))
    }))
}

/// An object's message in protobuf, without its envelope.
pub(crate) fn message(kind: &'static Kind, entry: &Entry) -> Bytes {
    let encode = || {
        let object = decode(kind, entry).unwrap_or_default();
        with_size(
            Schema::of(kind).map(|schema| protobuf::message(schema, &object)).unwrap_or_default(),
        )
    };
    shared_bytes(match kind.stored_as {
        None => forms(entry).message.get_or_insert_with(encode),
        Some(_) => cached(entry, FormKey::Message(kind.schema), encode),
    })
}

/// An object in protobuf, in its envelope.
pub(crate) fn enveloped(kind: &'static Kind, entry: &Entry) -> Bytes {
    let message = message(kind, entry);
    let mut out = protobuf::envelope(&kind.api_version(), kind.kind, message.len());
    out.extend_from_slice(&message);
    out.into()
}
