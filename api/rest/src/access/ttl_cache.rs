//! A bounded cache of answers that expire. Keys are stored as digests, so it holds no credentials.

use std::collections::HashMap;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The entries of one generation. Two generations hold as many as kube-apiserver's authorization
/// cache.
const GENERATION_MAX: usize = 4096;

/// A SHA-256 digest. The time that a comparison of these takes reveals nothing about the secret.
pub(crate) type Fingerprint = [u8; 32];

pub(crate) fn fingerprint(secret: &[u8]) -> Fingerprint {
    digest(&SHA256, secret).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// The new generation and the old one, which is dropped when the new one is full.
pub(crate) struct TtlCache<V>(Mutex<[HashMap<Fingerprint, (Instant, V)>; 2]>);

impl<V> Default for TtlCache<V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<V: Clone> TtlCache<V> {
    pub(crate) fn get(&self, key: &Fingerprint) -> Option<V> {
        let generations = self.0.lock();
        let (expires_at, value) = generations.iter().find_map(|generation| generation.get(key))?;
        (Instant::now() < *expires_at).then(|| value.clone())
    }

    pub(crate) fn insert(&self, key: Fingerprint, value: V, ttl: Duration) {
        let Some(expires_at) = Instant::now().checked_add(ttl) else { return };
        let [new, old] = &mut *self.0.lock();
        if new.len() >= GENERATION_MAX {
            *old = std::mem::take(new);
        }
        new.insert(key, (expires_at, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entries_leave_by_age_and_by_number() {
        let (cache, ttl, last) = (TtlCache::default(), Duration::from_secs(1), 2 * GENERATION_MAX);
        let key = |number: usize| fingerprint(&number.to_le_bytes());
        (0..=last).for_each(|number| cache.insert(key(number), number, ttl));
        assert_eq!(
            [0, last - 1, last].map(|number| cache.get(&key(number))),
            [None, Some(last - 1), Some(last)]
        );
        tokio::time::advance(ttl).await;
        assert_eq!(cache.get(&key(last)), None);
    }
}
