//! Entries: one version of a key in memory, shared by all readers and watchers.

pub(crate) mod delta;
pub mod derived_size;
mod json_weight;
pub(crate) mod managed_fields;
mod siblings;

use std::any::Any;
use std::borrow::Cow;
use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

use bytes::Bytes;
use once_cell::race::OnceBox;
use planted_bugs::planted;
use twox_hash::xxhash3_128::{RawHasher, SecretBuffer};

pub use self::siblings::Siblings;
use crate::Revision;
use crate::keyring::Keyring;
use crate::payload::Payload;
use crate::version_record::{RevisionKey, VersionRecord};

/// A version of a key. It is shared as an `Arc`; the same bytes serve GET, LIST and WATCH.
pub struct Entry {
    /// The full key.
    pub key: Arc<[u8]>,
    value: StoredValue,
    /// Revision at which the key was created.
    pub create_revision: Revision,
    /// Revision of this version.
    pub mod_revision: Revision,
    /// Its number among the changes of that revision.
    pub sub: u32,
    /// 1 at creation, then counting up.
    pub version: u64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: i64,
    layout: Layout,
    /// Digest of key, stored bytes and revisions: a summand of
    /// [`Snapshot::hash`](crate::Snapshot::hash).
    pub digest: u128,
    /// See [`Entry::forms`]. The outer box makes the pointer a thin one.
    forms: OnceBox<Box<dyn Any + Send + Sync>>,
}

// With the counts of its `Arc` this fills a size class of the allocator. One more byte would cost
// 16 for each key.
const _: () = assert!(size_of::<Entry>() <= 96);

enum StoredValue {
    Whole(Box<[u8]>),
    Shared(Box<SharedValue>),
}

/// A value as a delta of a sibling's, which is whole.
struct SharedValue {
    base: Arc<Entry>,
    delta: Box<[u8]>,
    length: u32,
    /// [`Entry::derived_bytes`], if it is known and fits. A wider number would cost 16 bytes for
    /// each object.
    derived_bytes: Option<u16>,
}

/// The kind of a value's payload in the lowest bits, and above them the offset of the resource
/// version in an object.
#[derive(Clone, Copy)]
struct Layout(u32);

impl Layout {
    const OPAQUE: Self = Self(0);
    const OBJECT: u32 = 1;
    const SEALED: u32 = 2;
    /// The stored value ends with the [`SEAL_BYTES`] that it was encrypted with.
    const HAS_SEAL: u32 = 4;
    const OFFSET_UNIT: u32 = 8;

    fn object(splice_at: u32, is_sealed: bool) -> Option<Self> {
        let offset = splice_at.checked_mul(Self::OFFSET_UNIT)?;
        let sealed = if is_sealed { Self::SEALED } else { 0 };
        Some(Self(offset | Self::OBJECT | sealed))
    }

    /// Splits a whole stored value into the value and its seal, which is empty for most.
    fn split(self, stored: &[u8]) -> (&[u8], &[u8]) {
        let seal_bytes = if self.0 & Self::HAS_SEAL == 0 { 0 } else { SEAL_BYTES };
        stored.split_at(stored.len() - seal_bytes)
    }
}

/// The id of an encryption key, and a nonce. With them the stored form of an encrypted version can
/// be made again from memory, after the disk has lost it.
const SEAL_BYTES: usize = 16;

/// The position of the spliced resource version in a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spliced {
    /// Byte offset in the value.
    pub at: u32,
    len: u32,
}

impl Spliced {
    /// Its bytes in the value, with the trailing comma.
    pub fn range(self) -> Range<usize> {
        self.at as usize..self.at as usize + self.len as usize
    }
}

impl Entry {
    /// Makes the entry of a stored version. `None` for a deletion, or when the value cannot be
    /// decrypted.
    pub fn from_record<B: Deref<Target = [u8]>>(
        at: RevisionKey,
        record: &VersionRecord<B>,
        keyring: &dyn Keyring,
    ) -> Option<Self> {
        let revision = at.revision;
        let (value, layout) = match record.payload.as_ref()? {
            Payload::Opaque(bytes) => (StoredValue::Whole(bytes[..].into()), Layout::OPAQUE),
            Payload::Object { json, splice_at } => {
                (splice(json, *splice_at, revision)?, Layout::object(*splice_at, false)?)
            }
            Payload::Sealed { key_id, nonce, ciphertext, splice_at } => {
                let json = keyring.open(&record.key, *key_id, nonce, ciphertext)?;
                let (head, tail) = json.split_at_checked(*splice_at as usize)?;
                let tail = [tail, &key_id.to_le_bytes(), nonce].concat();
                let layout = Layout::object(*splice_at, true)?;
                (join(head, &tail, revision), Layout(layout.0 | Layout::HAS_SEAL))
            }
        };
        Some(Self {
            key: record.key[..].into(),
            value,
            create_revision: record.create_revision,
            mod_revision: revision,
            sub: at.sub,
            version: record.version,
            lease: record.lease,
            layout,
            digest: record.digest(revision)?,
            forms: OnceBox::new(),
        })
    }

    /// The stored form of this version, without the link to the one before it. `None` unless that
    /// has this entry's digest, and so is what was stored.
    pub fn to_record(&self, keyring: &dyn Keyring) -> Option<VersionRecord> {
        let proposed = Bytes::from(self.proposed());
        let payload = match (self.spliced(), &self.value) {
            (None, _) => Payload::Opaque(proposed),
            (Some(Spliced { at, .. }), StoredValue::Whole(stored)) if self.is_sealed() => {
                let (key_id, nonce) = self.layout.split(stored).1.split_first_chunk()?;
                let key_id = u32::from_le_bytes(*key_id);
                let nonce = nonce.try_into().ok()?;
                let ciphertext = keyring.seal_again(&self.key, key_id, &nonce, &proposed)?;
                Payload::Sealed { key_id, nonce, ciphertext, splice_at: at }
            }
            (Some(Spliced { at, .. }), _) => Payload::Object { json: proposed, splice_at: at },
        };
        let record = VersionRecord {
            key: self.key_bytes(),
            payload: Some(payload),
            create_revision: self.create_revision,
            version: self.version,
            lease: self.lease,
            previous: None,
        };
        (record.digest(self.mod_revision) == Some(self.digest)).then_some(record)
    }

    /// This version with other JSON, as [`Payload::Object`] has it. `None` when the offset is
    /// outside of it.
    pub fn with_json(&self, json: &[u8], splice_at: u32) -> Option<Self> {
        let value = splice(json, splice_at, self.mod_revision)?;
        let layout = Layout::object(splice_at, self.is_sealed())?;
        Some(Self { key: self.key.clone(), value, layout, forms: OnceBox::new(), ..*self })
    }

    /// This version with an empty value.
    #[must_use]
    pub fn without_value(&self) -> Self {
        let value = StoredValue::Whole(Default::default());
        Self {
            key: self.key.clone(),
            value,
            layout: Layout::OPAQUE,
            forms: OnceBox::new(),
            ..*self
        }
    }

    /// Position of the spliced bytes `"resourceVersion":"N",` in the value; `None` for opaque
    /// values.
    pub fn spliced(&self) -> Option<Spliced> {
        const AROUND_DIGITS: u32 = r#""resourceVersion":"","#.len() as u32;
        if self.layout.0 & Layout::OBJECT == 0 {
            return None;
        }
        let digits = self.mod_revision.checked_ilog10().unwrap_or(0) + 1;
        Some(Spliced { at: self.layout.0 / Layout::OFFSET_UNIT, len: AROUND_DIGITS + digits })
    }

    /// Whether the value is encrypted at rest: then the plaintext is in memory only.
    pub fn is_sealed(&self) -> bool {
        self.layout.0 & Layout::SEALED != 0
    }

    /// The value that readers get: JSON with `metadata.resourceVersion` spliced in, or opaque
    /// bytes. It may be put together for each call.
    pub fn value(&self) -> Cow<'_, [u8]> {
        match &self.value {
            StoredValue::Whole(stored) => Cow::Borrowed(self.layout.split(stored).0),
            StoredValue::Shared(shared) => {
                let mut value = Vec::with_capacity(shared.length as usize);
                // Only damaged memory makes it fail, and the scrub finds that by the digest.
                let _ = delta::apply(&shared.base.value(), &shared.delta, &mut value);
                Cow::Owned(value)
            }
        }
    }

    /// [`Entry::value`] for a reader that ignores every list named `managedFields`. The first such
    /// list is usually left out.
    pub fn value_without_managed_fields(&self) -> Cow<'_, [u8]> {
        let value = self.value();
        match managed_fields::find(&value) {
            Some(field) => [&value[..field.start], &value[field.end..]].concat().into(),
            None => value,
        }
    }

    /// The length of [`Entry::value`].
    pub fn value_len(&self) -> usize {
        match &self.value {
            StoredValue::Whole(stored) => self.layout.split(stored).0.len(),
            StoredValue::Shared(shared) => shared.length as usize,
        }
    }

    /// The size of its [derived data](derived_size) that counts towards the memory budget.
    pub(crate) fn derived_bytes(&self) -> u64 {
        if let StoredValue::Shared(shared) = &self.value
            && let Some(bytes) = shared.derived_bytes
        {
            return bytes.into();
        }
        if self.spliced().is_some() {
            derived_size::derived_bytes(&self.key, &self.value())
        } else {
            0
        }
    }

    /// Its approximate size in memory when it shares nothing.
    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.value_len()
    }

    /// [`Entry::value`], to be kept or sent. It may hold on to the entry, so it must not be kept in
    /// [`Entry::forms`].
    pub fn bytes(self: &Arc<Self>) -> Bytes {
        struct Owner(Arc<Entry>);
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                let StoredValue::Whole(stored) = &self.0.value else { return &[] };
                self.0.layout.split(stored).0
            }
        }
        match self.value() {
            Cow::Borrowed(_) => Bytes::from_owner(Owner(self.clone())),
            Cow::Owned(value) => value.into(),
        }
    }

    /// The key, as commands and messages hold it.
    pub fn key_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(&self.key)
    }

    /// The storage key of this version.
    pub fn revision_key(&self) -> RevisionKey {
        RevisionKey { revision: self.mod_revision, sub: self.sub }
    }

    /// This entry as its deletion event shows it: with the deletion's revision.
    #[must_use]
    pub fn deleted_at(&self, at: RevisionKey) -> Self {
        let value = self.read_unspliced(|head, tail| match self.spliced() {
            None => StoredValue::Whole(head.into()),
            Some(_) => join(head, tail, at.revision),
        });
        Self {
            key: self.key.clone(),
            value,
            mod_revision: at.revision,
            sub: at.sub,
            layout: Layout(self.layout.0 & !Layout::HAS_SEAL),
            digest: 0,
            forms: OnceBox::new(),
            ..*self
        }
    }

    /// Other forms of this entry (decoded, table rows …), computed on first use and shared by all
    /// readers. Each entry has one type of forms, owned by the layer that serves the key's resource
    /// (`api/rest` for objects).
    ///
    /// # Panics
    /// When two callers ask for different types.
    pub fn forms<T: Any + Send + Sync>(&self, make: impl FnOnce(&Entry) -> T) -> &T {
        let forms: &(dyn Any + Send + Sync) =
            &**self.forms.get_or_init(|| Box::new(Box::new(make(self))));
        forms.downcast_ref().expect("one type of forms per entry")
    }

    /// The value as proposed, without the spliced resource version.
    pub fn proposed(&self) -> Vec<u8> {
        self.read_unspliced(|head, tail| [head, tail].concat())
    }

    /// Reads the parts of the value before and after the spliced resource version.
    pub(crate) fn read_unspliced<T>(&self, read: impl FnOnce(&[u8], &[u8]) -> T) -> T {
        let value = self.value();
        let spliced = self.spliced().map_or(value.len()..value.len(), Spliced::range);
        read(
            value.get(..spliced.start).unwrap_or_default(),
            value.get(spliced.end..).unwrap_or_default(),
        )
    }

    /// Recomputes the digest from the bytes in memory. For an encrypted version, whose stored form
    /// is not in memory, the digest is the remembered one.
    pub(crate) fn recomputed_digest(&self) -> u128 {
        if self.is_sealed() {
            return self.digest;
        }
        let numbers =
            [self.mod_revision, self.create_revision, self.version, self.lease.cast_unsigned()];
        self.read_unspliced(|head, tail| digest(&self.key, numbers, [head, tail]))
    }

    /// Whether proposed bytes equal this version's, so that a write would change nothing.
    pub fn same_as(&self, proposed: &[u8]) -> bool {
        self.read_unspliced(|head, tail| {
            proposed.len() == head.len() + tail.len()
                && proposed.starts_with(head)
                && proposed.ends_with(tail)
        })
    }
}

fn splice(json: &[u8], at: u32, revision: Revision) -> Option<StoredValue> {
    let (head, tail) = json.split_at_checked(at as usize)?;
    Some(join(head, tail, revision))
}

fn join(head: &[u8], tail: &[u8], revision: Revision) -> StoredValue {
    let revision = if planted!(ResourceVersionSplicedWrong) { revision - 1 } else { revision };
    let member = format!("\"resourceVersion\":\"{revision}\",");
    StoredValue::Whole([head, member.as_bytes(), tail].concat().into())
}

/// Digest of a live version. It covers the stored form, so that replicas agree whichever encryption
/// keys they hold.
fn digest(key: &[u8], numbers: [u64; 4], stored: [&[u8]; 2]) -> u128 {
    let length = (key.len() as u64).to_le_bytes();
    let numbers = numbers.map(u64::to_le_bytes);

    // Unlike xxhash-rust's, this XXH3 is quick to set up, and finds the processor's vector
    // instructions at run time.
    let mut hasher = RawHasher::new(SecretBuffer::default());
    for part in [&length, key, numbers.as_flattened(), stored[0], stored[1]] {
        hasher.write(part);
    }
    hasher.finish_128()
}

impl<B: Deref<Target = [u8]>> VersionRecord<B> {
    /// The digest that this version adds to the state's hash while it is live; a deletion has none.
    pub fn digest(&self, revision: Revision) -> Option<u128> {
        let stored: [&[u8]; 2] = match self.payload.as_ref()? {
            Payload::Opaque(bytes) => [bytes, &[]],
            Payload::Object { json, .. } => [json, &[]],
            Payload::Sealed { nonce, ciphertext, .. } => [nonce, ciphertext],
        };
        let numbers = [revision, self.create_revision, self.version, self.lease.cast_unsigned()];
        Some(digest(&self.key, numbers, stored))
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key_bytes())
            .field("mod_revision", &self.mod_revision)
            .field("version", &self.version)
            .field("bytes", &self.value_len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::keyring::NoKeys;

    pub(crate) fn entry(key: &str, payload: Payload, revision: Revision) -> Entry {
        let (key, payload) = (Bytes::from(key.to_owned()), Some(payload));
        let record = VersionRecord {
            key,
            payload,
            create_revision: 2,
            version: 1,
            lease: 0,
            previous: None,
        };
        Entry::from_record(RevisionKey { revision, sub: 0 }, &record, &NoKeys)
            .expect("an open value")
    }

    /// The JSON begins with its metadata.
    pub(crate) fn object(key: &str, json: &str, revision: Revision) -> Entry {
        entry(key, Payload::Object { json: json.to_owned().into(), splice_at: 13 }, revision)
    }

    #[test]
    fn a_digest_is_the_xxh3_of_its_parts_wherever_they_are_cut() {
        let bytes: Vec<u8> = (0..4200_u32).map(|n| (n * 7 + n / 256).to_le_bytes()[0]).collect();
        for length in 0..bytes.len() {
            let (key, value) = bytes[..length].split_at(length * 7919 % 301 % (length + 1));
            let numbers = [1, 2, 3, 4];
            let whole = [
                &(key.len() as u64).to_le_bytes(),
                key,
                numbers.map(u64::to_le_bytes).as_flattened(),
                value,
            ]
            .concat();
            for cut in [0, value.len() / 3, value.len()] {
                assert_eq!(
                    digest(key, numbers, value.split_at(cut).into()),
                    xxhash_rust::xxh3::xxh3_128(&whole),
                    "{length} at {cut}"
                );
            }
        }
    }

    #[test]
    fn the_resource_version_is_found_whatever_its_digits() {
        for revision in [0, 9, 10, 99_999, 100_000, Revision::MAX] {
            let created = object("k", r#"{"metadata":{"name":"a"}}"#, 5);
            let entry = created.deleted_at(RevisionKey { revision, sub: 0 });
            let member = format!(r#""resourceVersion":"{revision}","#);
            assert_eq!(&entry.value()[entry.spliced().unwrap().range()], member.as_bytes());
            assert_eq!(entry.proposed(), created.proposed());
        }
    }
}
