//! A small cache of pages of history, so that watches which resume together read each page once.
//!
//! A read under way is a shared future, which any of its readers drives. With a lock in its place,
//! a watch whose client does not read could hold up all others. Apply never waits for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use futures::future::{Shared, WeakShared};

use crate::RevisionKey;
use crate::store::{BoxFuture, WatchError};

/// Changes that were read from disk, from some storage key on.
pub(super) trait Page {
    /// Whether it serves a reader that begins at `first`, which is not before its own beginning.
    fn covers(&self, first: RevisionKey) -> bool;

    /// Its size in memory; `None` when it is not worth keeping.
    fn kept_bytes(&self) -> Option<usize>;
}

type Read<P> = BoxFuture<'static, Result<Arc<P>, WatchError>>;

/// What a page has of the changes, and where it begins.
type PageId<S> = (S, RevisionKey);

pub(super) struct SharedPages<S, P>(Mutex<Pages<S, P>>);

struct Pages<S, P> {
    kept: BTreeMap<PageId<S>, Arc<P>>,
    /// The kept pages with their sizes, oldest first: the watches move through them in that order.
    order: VecDeque<(PageId<S>, usize)>,
    bytes: usize,
    /// A read ends when its last reader has left.
    reading: BTreeMap<PageId<S>, WeakShared<Read<P>>>,
}

impl<S, P> Default for Pages<S, P> {
    fn default() -> Self {
        Self { kept: BTreeMap::new(), order: VecDeque::new(), bytes: 0, reading: BTreeMap::new() }
    }
}

impl<S, P> Default for SharedPages<S, P> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: Clone + Ord, P: Page> SharedPages<S, P> {
    fn lock(&self) -> MutexGuard<'_, Pages<S, P>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets all pages, and keeps none of those that are being read.
    pub(super) fn clear(&self) {
        let _freed_without_the_lock = std::mem::take(&mut *self.lock());
    }

    /// A page that covers `first`: a kept one, one that is being read, or the result of `read`.
    pub(super) async fn get(
        &self,
        selection: S,
        first: RevisionKey,
        bytes_max: usize,
        read: impl Fn() -> Read<P>,
    ) -> Result<Arc<P>, WatchError> {
        let wanted = (selection, first);
        let mut has_waited = false;
        loop {
            let (id, reading, is_own) = {
                let mut pages = self.lock();
                if let Some((_, page)) = nearest(&pages.kept, &wanted)
                    && page.covers(first)
                {
                    return Ok(page.clone());
                }

                // An earlier page may reach this far. The reader tries that once, so that it does
                // not wait for all pages of a watch that is far behind.
                let under_way = nearest(&pages.reading, &wanted)
                    .filter(|(id, _)| !has_waited || **id == wanted)
                    .and_then(|(id, reading)| Some((id.clone(), reading.upgrade()?)));
                match under_way {
                    Some((id, reading)) => (id, reading, false),
                    None => (wanted.clone(), pages.begin(wanted.clone(), read()), true),
                }
            };

            let result = reading.clone().await;
            self.lock().finish(&id, &reading, result.as_ref().ok(), bytes_max);
            match result {
                Ok(page) if is_own || page.covers(first) => return Ok(page),
                Err(error) if id == wanted => return Err(error),
                _ => has_waited = true,
            }
        }
    }
}

impl<S: Clone + Ord, P: Page> Pages<S, P> {
    fn begin(&mut self, id: PageId<S>, read: Read<P>) -> Shared<Read<P>> {
        self.reading.retain(|_, reading| reading.upgrade().is_some());
        let reading = read.shared();
        self.reading.extend(reading.downgrade().map(|weak| (id, weak)));
        reading
    }

    /// Keeps the result of a read. Only the first of its readers does.
    fn finish(
        &mut self,
        id: &PageId<S>,
        reading: &Shared<Read<P>>,
        page: Option<&Arc<P>>,
        bytes_max: usize,
    ) {
        let current = self.reading.get(id).and_then(WeakShared::upgrade);
        if !current.is_some_and(|current| current.ptr_eq(reading)) {
            return;
        }
        self.reading.remove(id);

        if let Some(page) = page
            && let Some(bytes) = page.kept_bytes()
            && self.kept.insert(id.clone(), page.clone()).is_none()
        {
            self.order.push_back((id.clone(), bytes));
            self.bytes += bytes;
        }
        while self.bytes > bytes_max
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.kept.remove(&oldest);
            self.bytes -= bytes;
        }
    }
}

/// The page of the same selection that begins last, and not after the wanted one.
fn nearest<'a, S: Ord, T>(
    pages: &'a BTreeMap<PageId<S>, T>,
    wanted: &PageId<S>,
) -> Option<(&'a PageId<S>, &'a T)> {
    pages.range(..=wanted).next_back().filter(|(id, _)| id.0 == wanted.0)
}
