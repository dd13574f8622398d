//! A large history for the training load: updates applied by the state machine to the files of a
//! stopped master. Without requests and a log that takes a tenth of the time.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use raft_log::StateStore;
use raft_state::{
    Action, Attribution, Author, Command, CommandId, Expect, ObjectCommand, Payload,
    SequencedCommand,
};
use serde_json::Value;
use tests_solo::TestKeyring;

/// Updates in one write of the state.
const BATCH: usize = 100;
/// Stands for the number of a version.
const PLACEHOLDER: &str = "############";

/// An object as it is stored, and the offsets of its revision and of its version's number.
struct Template {
    key: Bytes,
    json: String,
    splice_at: u32,
    number_at: usize,
}

impl Template {
    /// `None` for an object that is not the benchmark's.
    fn of(key: &[u8], json: &[u8]) -> Option<Self> {
        let mut object: Value = serde_json::from_slice(json).ok()?;
        *object.pointer_mut("/data/version")? = PLACEHOLDER.into();
        object["metadata"].as_object_mut()?.remove("resourceVersion");
        let (json, metadata) = (object.to_string(), r#""metadata":{"#);
        let splice_at = u32::try_from(json.find(metadata)? + metadata.len()).ok()?;
        Some(Self {
            key: Bytes::copy_from_slice(key),
            splice_at,
            number_at: json.find(PLACEHOLDER)?,
            json,
        })
    }

    fn update(&self, number: usize, time_ms: i64) -> Command {
        let (head, tail) =
            (&self.json[..self.number_at], &self.json[self.number_at + PLACEHOLDER.len()..]);
        let json = [head, &number.to_string(), tail].concat().into();
        let action = Action::Put(Payload::Object { json, splice_at: self.splice_at });
        let write = Command::Object(ObjectCommand {
            key: self.key.clone(),
            epoch: None,
            expect: Expect::Any,
            action,
        });
        let authors = vec![Author { user: "admin".to_owned(), client: "bench".to_owned() }];
        Command::Attributed(Attribution { time_ms, authors, is_heartbeat: false }, Box::new(write))
    }
}

/// Updates the benchmark's ConfigMaps in turn, so often in all, and compacts the state. The cluster
/// must have no Secrets.
pub(super) fn fill(directory: &Path, count: usize) -> Result<()> {
    let (store, mut state, applied) =
        StateStore::open(directory, Arc::new(TestKeyring)).context("opening the state")?;
    let live = state.snapshot();
    let maps = live.range(b"/registry/core/configmaps/", None);
    let objects: Vec<Template> =
        maps.filter_map(|entry| Template::of(&entry.key, &entry.value())).collect();
    let boot = rand::random();
    let sequenced = |number: usize, command| {
        let low_water = number as u64;
        SequencedCommand { id: CommandId { boot, sequence: low_water + 1 }, low_water, command }
    };
    for first in (0..count).step_by(BATCH) {
        let (end, time_ms) = (count.min(first + BATCH), jiff::Timestamp::now().as_millisecond());
        let update = |number: usize| {
            sequenced(number, objects[number % objects.len()].update(number, time_ms))
        };
        let mut delta = state.apply(&(first..end).map(update).collect::<Vec<_>>()).delta;
        if end + objects.len() <= count {
            // The compaction would delete them.
            delta.records.clear();
        }
        store.write(&delta, &applied)?;
    }
    let revision = state.snapshot().revision();
    store
        .write(&state.apply(&[sequenced(count, Command::Compact { revision })]).delta, &applied)?;
    Ok(store.flush()?)
}
