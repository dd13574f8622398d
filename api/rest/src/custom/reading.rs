//! Stored custom objects as a version serves them: pruned and defaulted by the current schema, and converted.
//!
//! An object that was written in that version under the current definition is served as its stored bytes, like a built-in one. For
//! any other an entry with the served bytes is made once, and stands in for the stored one in selectors, tables, lists and watches.

use std::sync::Arc;

use api_crd::CustomVersion;
use api_json::Value;
use api_kinds::Kind;
use parking_lot::Mutex;
use raft_state::{Entry, Revision};

use super::conversion::convert;
use crate::request::Context;
use crate::storage::{cached_forms, codec};
use crate::{Api, Status};

/// Bytes of objects that are decoded and converted together. Webhooks of controller-runtime read a few megabytes at most.
const BATCH_BYTES: usize = 1 << 20;

/// What a stored entry is served as.
struct Served {
    definition: Revision,
    kind: &'static Kind,
    /// `None` when it is the stored entry.
    substitute: Option<Arc<Entry>>,
}

/// One for each version that was asked for, under one revision of the definition.
type ServedForms = Mutex<Vec<Served>>;

/// An entry as the kind of a request serves it.
pub(crate) async fn served(api: &Api, context: &Context, entry: &Arc<Entry>) -> Result<Arc<Entry>, Status> {
    let mut entry = entry.clone();
    if let Some(version) = context.custom() {
        Box::pin(serve_all(api, version, vec![&mut entry])).await?;
    }
    Ok(entry)
}

/// Whether a version serves an entry's stored bytes.
pub(crate) fn is_served_as_stored(version: &CustomVersion, entry: &Entry) -> bool {
    let head = format!("{{\"kind\":\"{}\",\"apiVersion\":\"{}\"", version.kind().kind, version.kind().api_version());
    entry.mod_revision > version.resource().revision() && entry.value().starts_with(head.as_bytes())
}

/// Replaces entries by what a version serves.
pub(crate) async fn serve_all(api: &Api, version: &CustomVersion, entries: Vec<&mut Arc<Entry>>) -> Result<(), Status> {
    let head = format!("{{\"kind\":\"{}\",\"apiVersion\":\"{}\"", version.kind().kind, version.kind().api_version());
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        if entry.mod_revision > version.resource().revision() && entry.value().starts_with(head.as_bytes()) {
            continue;
        }
        if let Some(known) = cached_conversion(version, entry) {
            *entry = known;
            continue;
        }
        bytes += entry.value_len();
        batch.push(entry);
        if bytes >= BATCH_BYTES {
            substitute(api, version, std::mem::take(&mut batch)).await?;
            bytes = 0;
            tokio::task::yield_now().await;
        }
    }
    substitute(api, version, batch).await
}

async fn substitute(api: &Api, version: &CustomVersion, entries: Vec<&mut Arc<Entry>>) -> Result<(), Status> {
    let mut objects = entries.iter().map(|entry| decode(version, entry)).collect::<Result<Vec<_>, _>>()?;
    convert(api, version, &mut objects).await?;
    for (entry, object) in entries.into_iter().zip(objects) {
        let encoded = codec::serialize_unlimited(version.kind(), &object, codec::Undecoded::default())?;
        let substitute = (!entry.same_as(&encoded.json))
            .then(|| entry.with_json(&encoded.json, encoded.splice_at))
            .flatten()
            .map(Arc::new);
        remember(version, entry, substitute.clone());
        if let Some(substitute) = substitute {
            *entry = substitute;
        }
    }
    Ok(())
}

/// An object in the version in which it is stored, by the current schema of that version.
fn decode(version: &CustomVersion, entry: &Entry) -> Result<Value, Status> {
    let mut object: Value = api_json::from_slice(&entry.value()).map_err(Status::internal)?;
    let own = version.resource().versions().find(|known| known.is_version_of(&object));
    if let Some(own) = own {
        // Embedded metadata that a later schema finds malformed must not make the object unreadable.
        let _ = own.schema().prune(&mut object);
        own.schema().default(&mut object);
    }
    Ok(object)
}

fn cached_conversion(version: &CustomVersion, entry: &Arc<Entry>) -> Option<Arc<Entry>> {
    let forms = cached_forms::derived(entry, ServedForms::default)?.lock();
    let known = forms
        .iter()
        .find(|known| known.definition == version.resource().revision() && known.kind.is(version.kind()))?;
    Some(known.substitute.as_ref().unwrap_or(entry).clone())
}

fn remember(version: &CustomVersion, entry: &Entry, substitute: Option<Arc<Entry>>) {
    let Some(mut forms) = cached_forms::derived(entry, ServedForms::default).map(Mutex::lock) else { return };
    let (definition, kind) = (version.resource().revision(), version.kind());
    forms.retain(|known| known.definition == definition && !known.kind.is(kind));
    forms.push(Served { definition, kind, substitute });
}
