//! DNS lookups of members.
//!
//! A name is looked up for every connection, so that a member is found after its address changed.
//! When the answer takes long or fails, the last one is used: members that have not moved must not
//! lose each other because DNS is slow or down.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long to wait for a fresh answer. Most arrive within a millisecond.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(100);

/// Resolves names, and remembers the answers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolver(Arc<Mutex<BTreeMap<String, Name>>>);

#[derive(Debug, Default)]
struct Name {
    last: Vec<SocketAddr>,
    /// Only one lookup runs at a time, because each takes a thread.
    is_in_progress: bool,
}

impl Resolver {
    /// The addresses of `host:port`.
    ///
    /// # Errors
    /// If the name cannot be resolved, and there is no earlier answer.
    pub(crate) async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }

        let fresh = match self.look_up(address) {
            Some(answer) => timeout(LOOKUP_TIMEOUT, answer).await,
            None => Ok(Err(io::Error::other("its name is still being looked up"))),
        };
        let last = || {
            self.0.lock().get(address).map(|name| name.last.clone()).filter(|last| !last.is_empty())
        };
        match fresh {
            Ok(Ok(addresses)) => Ok(addresses),
            Ok(Err(error)) => last().ok_or(error),
            Err(_) => last().ok_or_else(|| io::Error::other("its name is still being looked up")),
        }
    }

    /// Starts a lookup, unless one is in progress. It goes on when the caller stops waiting.
    fn look_up(
        &self,
        address: &str,
    ) -> Option<impl Future<Output = io::Result<Vec<SocketAddr>>> + use<>> {
        let mut names = self.0.lock();
        let name = names.entry(address.to_owned()).or_default();
        if std::mem::replace(&mut name.is_in_progress, true) {
            return None;
        }

        let (done, answer) = oneshot::channel();
        let names = self.0.clone();
        let address = address.to_owned();
        tokio::spawn(async move {
            let found = tokio::net::lookup_host(&address).await.map(Vec::from_iter);
            if let Some(name) = names.lock().get_mut(&address) {
                name.is_in_progress = false;
                if let Ok(addresses) = &found {
                    name.last.clone_from(addresses);
                }
            }
            // Sending fails if the caller has used the last answer.
            drop(done.send(found));
        });
        Some(async move { answer.await.map_err(io::Error::other)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_answer_is_used_while_a_lookup_takes_long() {
        let resolver = Resolver::default();
        assert_eq!(
            resolver.resolve("10.0.0.7:1").await.expect("a literal"),
            ["10.0.0.7:1".parse().expect("one")]
        );
        let found = resolver.resolve("localhost:1").await.expect("a name");
        assert!(
            found.iter().all(|place| place.ip().is_loopback() && place.port() == 1),
            "{found:?}"
        );
        // As if another lookup were in progress.
        resolver.0.lock().get_mut("localhost:1").expect("a name").is_in_progress = true;
        assert_eq!(resolver.resolve("localhost:1").await.expect("the last answer"), found);
        resolver
            .0
            .lock()
            .insert("elsewhere:1".to_owned(), Name { is_in_progress: true, ..Name::default() });
        let error = resolver.resolve("elsewhere:1").await.expect_err("no answer");
        assert!(error.to_string().contains("still being looked up"), "{error}");
    }
}
