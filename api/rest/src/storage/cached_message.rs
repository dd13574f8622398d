//! The protobuf message of a stored object. A small one stays with its object, and a large one only while it is among the latest.
//!
//! One informer would otherwise nearly double the memory of Helm's Secrets and of large ConfigMaps. Such objects are mostly long strings,
//! which are quick to encode again. The watchers of one event still share a message.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;

/// Above a usual pod or node, whose lists are frequent and slow to encode.
const SMALL_BYTES_MAX: usize = 32 << 10;
/// Room for the largest object.
const RECENT_BYTES_MAX: usize = 4 << 20;

/// The latest large messages, oldest first.
static RECENT: Mutex<VecDeque<Arc<Bytes>>> = Mutex::new(VecDeque::new());

pub(super) enum CachedMessage {
    Small(Bytes),
    Large(Mutex<Weak<Bytes>>),
}

impl CachedMessage {
    pub(super) fn new(message: Bytes) -> Self {
        if message.len() <= SMALL_BYTES_MAX {
            return Self::Small(message);
        }
        Self::Large(Mutex::new(Arc::downgrade(&keep_recent(message))))
    }

    /// The message, encoded again if it has been dropped.
    pub(super) fn get(&self, encode: impl FnOnce() -> Bytes) -> Bytes {
        let mut kept = match self {
            Self::Small(message) => return message.clone(),
            Self::Large(kept) => kept.lock().unwrap_or_else(PoisonError::into_inner),
        };
        let message = kept.upgrade().unwrap_or_else(|| keep_recent(encode()));
        *kept = Arc::downgrade(&message);
        Bytes::from_owner(InUse(message))
    }
}

/// Keeps a message shared for as long as any response holds it.
struct InUse(Arc<Bytes>);

impl AsRef<[u8]> for InUse {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn keep_recent(message: Bytes) -> Arc<Bytes> {
    let message = Arc::new(message);
    let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
    recent.push_back(message.clone());
    while recent.iter().map(|message| message.len()).sum::<usize>() > RECENT_BYTES_MAX {
        recent.pop_front();
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_messages_that_are_old_and_unused_are_encoded_again() {
        let cached = |bytes| CachedMessage::new(vec![0; bytes].into());
        let length = |message: &CachedMessage| message.get(|| "again".into()).len();
        let [small, unused, used] = [1000, 100_000, 200_000].map(cached);
        assert_eq!(length(&unused), 100_000);
        let _response = used.get(Bytes::new);

        cached(RECENT_BYTES_MAX);
        assert_eq!([&small, &unused, &used].map(length), [1000, "again".len(), 200_000]);
    }
}
