//! One attempt of [`Client::atomically`]: the reads that it has made, and the writes that it wants.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use api_proto::v1;
use api_proto::v1::key_range::End;
use api_proto::v1::write::Write;
use bytes::Bytes;
use tonic::Code;

use super::condition::{self, Condition};
use crate::store_service::single_key;
use crate::{Client, Error, Freshness};

/// One attempt of [`Client::atomically`]. It commits only if all that it has read is unchanged.
#[derive(Clone, Debug)]
pub struct Transaction {
    client: Client,
    deadline: Instant,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<Bytes, Option<v1::Entry>>,
    objects: HashMap<v1::ObjectRef, Option<v1::Object>>,
    writes: Vec<v1::Write>,
}

impl Transaction {
    pub(super) fn new(client: Client, deadline: Instant) -> Self {
        Self { client, deadline, state: Arc::default() }
    }

    /// The entry of a key, which is read once for each attempt. After the attempt's own put, it has
    /// that value, and no revisions.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<v1::Entry>, Error> {
        let key = key.into();
        if let Some(known) = self.state().known(&key) {
            return Ok(known);
        }
        let client = self.client.until(self.deadline);
        let (entry, _) = client.get(key.clone(), Freshness::Linearizable).await?;
        Ok(self.state().entries.entry(key).or_insert(entry).clone())
    }

    /// An object, which is read once for each attempt. The attempt's own writes do not show.
    ///
    /// # Errors
    /// As [`Client::get_object`], but a missing object is `None`.
    pub async fn get_object(&self, target: v1::ObjectRef) -> Result<Option<v1::Object>, Error> {
        if let Some(known) = self.state().objects.get(&target) {
            return Ok(known.clone());
        }
        let request = v1::GetObjectRequest { target: Some(target.clone()), ..Default::default() };
        let object = match self.client.until(self.deadline).get_object(request).await {
            Err(error) if error.code() == Some(Code::NotFound) => None,
            found => Some(found?),
        };
        Ok(self.state().objects.entry(target).or_insert(object).clone())
    }

    /// Queues a [write](crate::write) for the commit. The last write of a key counts, and an object
    /// may be written once.
    pub fn write(&self, write: v1::Write) {
        self.state().queue(write);
    }

    /// The conditions that the reads are unchanged, and the writes.
    pub(super) fn finish(&self) -> (Vec<Condition>, Vec<v1::Write>) {
        let State { entries, objects, writes } = std::mem::take(&mut *self.state());
        let entries = entries.into_iter().map(|(key, entry)| {
            condition::key_revision(key, entry.map_or(0, |entry| entry.mod_revision))
        });
        let objects = objects.into_iter().map(|(target, object)| {
            let target = v1::ObjectRef { subresource: String::new(), ..target };
            match object {
                Some(object) => condition::object_version(target, object.resource_version),
                None => condition::object_absent(target),
            }
        });
        (entries.chain(objects).collect(), writes)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// What the attempt has last written to a key or read of it.
    fn known(&self, key: &Bytes) -> Option<Option<v1::Entry>> {
        let writes_key = |write: &&v1::Write| keys_of(write).is_some_and(|keys| covers(&keys, key));
        match self.writes.iter().rfind(writes_key).map(|write| &write.write) {
            Some(Some(Write::Put(put))) => Some(Some(v1::Entry {
                key: put.key.clone(),
                value: put.value.clone(),
                lease: put.lease,
                ..Default::default()
            })),
            Some(_) => Some(None),
            None => self.entries.get(key).cloned(),
        }
    }

    /// Masters refuse a key that is written twice, so a write replaces those that it covers.
    fn queue(&mut self, write: v1::Write) {
        if let Some(keys) = keys_of(&write) {
            let is_covered =
                |earlier: v1::KeyRange| earlier.end.is_none() && covers(&keys, &earlier.start);
            self.writes.retain(|earlier| !keys_of(earlier).is_some_and(is_covered));
        }
        self.writes.push(write);
    }
}

/// `None` for a write of an object.
fn keys_of(write: &v1::Write) -> Option<v1::KeyRange> {
    match write.write.as_ref()? {
        Write::Put(put) => Some(single_key(put.key.clone())),
        Write::DeleteKeys(delete) => delete.keys.clone(),
        _ => None,
    }
}

fn covers(keys: &v1::KeyRange, key: &Bytes) -> bool {
    match &keys.end {
        Some(End::Prefix(true)) => key.starts_with(&keys.start),
        Some(End::Before(end)) => (&keys.start..end).contains(&key),
        Some(End::ToLast(true)) => *key >= keys.start,
        _ => *key == keys.start,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::{delete, delete_prefix, put};

    #[test]
    fn the_last_write_of_a_key_counts_and_is_read_back() {
        let mut state = State::default();
        let value = |state: &State, key: &'static str| {
            state.known(&key.into()).map(|entry| entry.map(|entry| entry.value))
        };
        for write in [put("/a/1", "x"), put("/b", "x"), delete("/b"), put("/b", "y")] {
            state.queue(write);
        }
        assert_eq!(value(&state, "/a/1"), Some(Some("x".into())));
        assert_eq!(value(&state, "/b"), Some(Some("y".into())));
        assert_eq!(value(&state, "/a/2"), None, "it must be read");

        state.queue(delete_prefix("/a/"));
        assert_eq!([value(&state, "/a/1"), value(&state, "/a/2")], [Some(None), Some(None)]);
        assert_eq!(state.writes, [put("/b", "y"), delete_prefix("/a/")]);
    }
}
