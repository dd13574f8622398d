//! Mirrors: copies in memory of a prefix or a collection, which a task keeps current.
//!
//! Invariants:
//! - a view is the store's content at its revision, and has all of a transaction or nothing;
//! - the revision never decreases.

mod content;
mod follower;
mod source;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;

use api_proto::v1;
use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::content::Content;
use self::follower::Follower;
use self::source::Source;
pub use self::view::{Change, View};
use crate::masters::Masters;
use crate::{Client, Error, store_service};

/// The revision of an empty store.
const FIRST_REVISION: u64 = 1;

/// A copy of keys or objects that follows the cluster through failovers, compactions and restores.
/// During an outage it keeps its last view. It stops when it and its [`Changes`] are dropped.
///
/// ```no_run
/// # async fn example(client: api_client::Client) -> Result<(), api_client::Error> {
/// let workers = client.mirror("/workers/").await?;
/// let revision = client.put("/workers/a", "idle").await?;
/// assert!(!workers.wait_for(revision).await?.is_empty());
///
/// let mut changes = workers.changes();
/// loop {
///     let update = changes.next().await?;
///     eprintln!("{} workers, {} changed", update.view.len(), update.changes.len());
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Mirror<K: Ord, V> {
    masters: Arc<Masters>,
    content: watch::Sender<Content<K, V>>,
    /// Dropping it ends the task.
    _follower: Arc<JoinSet<()>>,
}

/// A reader of a mirror's changes.
#[derive(Debug)]
pub struct Changes<K: Ord, V> {
    mirror: Mirror<K, V>,
    /// The view of the last update.
    reported: Option<View<K, V>>,
}

/// A view, and how it differs from the reader's last one.
#[derive(Clone, Debug)]
pub struct Update<K: Ord, V> {
    /// The content after the changes.
    pub view: View<K, V>,
    /// In key order.
    pub changes: Vec<Change<K, V>>,
}

impl Client {
    /// Mirrors the keys with a prefix. It returns once their present content is there.
    ///
    /// # Errors
    /// As [`Client::get`]; `UNIMPLEMENTED` if the masters run 0.6.0.
    pub async fn mirror(
        &self,
        prefix: impl Into<Bytes>,
    ) -> Result<Mirror<Bytes, v1::Entry>, Error> {
        self.start_mirror(source::Keys(store_service::prefix(prefix))).await
    }

    /// As [`Client::mirror`], for the objects of a collection that the selectors match. An empty
    /// selector matches all.
    ///
    /// # Errors
    /// As [`Client::mirror`], and what the API refuses.
    pub async fn mirror_objects(
        &self,
        collection: v1::ObjectRef,
        label_selector: &str,
        field_selector: &str,
    ) -> Result<Mirror<String, v1::Object>, Error> {
        let request = v1::WatchBatchesRequest {
            target: Some(collection),
            label_selector: label_selector.to_owned(),
            field_selector: field_selector.to_owned(),
            ..Default::default()
        };
        self.start_mirror(source::Objects(request)).await
    }

    async fn start_mirror<S: Source>(&self, source: S) -> Result<Mirror<S::Key, S::Value>, Error> {
        let content = watch::Sender::new(Content::new());
        let mut follower = JoinSet::new();
        follower.spawn(Follower::new(self.masters.clone(), source, content.clone()).run());

        let mirror = Mirror { masters: self.masters.clone(), content, _follower: follower.into() };
        mirror.wait_for(FIRST_REVISION).await?;
        Ok(mirror)
    }
}

impl<K: Ord + Clone, V: Clone> Mirror<K, V> {
    /// The latest view that has arrived.
    ///
    /// # Errors
    /// The refusal that has ended the mirror, such as after the loss of a grant.
    pub fn view(&self) -> Result<View<K, V>, Error> {
        self.content.borrow().view()
    }

    /// A view at this revision or a later one, such as that of the program's own write.
    ///
    /// # Errors
    /// As [`Mirror::view`], and when the timeout of the mirror's client passes.
    pub async fn wait_for(&self, revision: u64) -> Result<View<K, V>, Error> {
        self.content.send_if_modified(|content| content.record_awaited(revision));
        let reached = self.first_view(|view| view.revision >= revision);
        tokio::time::timeout(self.masters.timeout, reached).await.map_err(|_| {
            let content = self.content.borrow();
            let lag = || format!("it is at revision {}, not {revision}", content.view.revision);
            self.masters.timeout_error(content.last_failure.clone().unwrap_or_else(lag))
        })?
    }

    /// A new reader of changes.
    pub fn changes(&self) -> Changes<K, V> {
        Changes { mirror: self.clone(), reported: None }
    }

    async fn first_view(
        &self,
        is_wanted: impl Fn(&View<K, V>) -> bool,
    ) -> Result<View<K, V>, Error> {
        let mut content = self.content.subscribe();
        let found = content.wait_for(|content| content.error.is_some() || is_wanted(&content.view));
        found.await.expect("the mirror has a sender").view()
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> Changes<K, V> {
    /// The next update. The first has the whole content as additions, also if that is empty. Each
    /// later one has what differs from the one before, so a slow reader skips states, and a reader
    /// learns what changed during an outage. Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`Mirror::view`]. During an outage the call waits for a master.
    pub async fn next(&mut self) -> Result<Update<K, V>, Error> {
        loop {
            let is_first = self.reported.is_none();
            let last = self.reported.clone().unwrap_or_else(View::empty);
            // The content of another lineage can have any revision.
            let is_new = |view: &View<K, V>| {
                view.revision != last.revision || !view.items.ptr_eq(&last.items)
            };
            let view = self.mirror.first_view(is_new).await?;

            let changes = view.changes_since(&last);
            self.reported = Some(view.clone());
            if is_first || !changes.is_empty() {
                return Ok(Update { view, changes });
            }
        }
    }
}
