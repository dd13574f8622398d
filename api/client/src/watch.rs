//! Watches that continue at another master after a failure.

use std::sync::Arc;

use api_proto::v1;
use tonic::Streaming;

use crate::Error;
use crate::error::may_resume;
use crate::masters::{Backoff, Connection, Masters};
use crate::store_service::store_client;

/// A watch of keys that continues at another master after a failure.
#[derive(Debug)]
pub struct Watch {
    masters: Arc<Masters>,
    keys: v1::KeyRange,
    with_previous: bool,
    position: Position,
    /// The open stream, with its connection.
    stream: Option<(Arc<Connection>, Streaming<v1::WatchResponse>)>,
}

/// How far a watch has come, so that it can continue at another master.
#[derive(Debug, Default, PartialEq, Eq)]
struct Position {
    /// Every event up to this revision has arrived.
    progress: Option<u64>,
    /// How many later events have arrived. They belong to a revision that arrived in part.
    beyond: usize,
    /// How many of those a resumed stream has yet to repeat.
    skip: usize,
}

impl Position {
    /// Prepares for a new stream, which begins after `progress`.
    fn resume(&mut self) {
        self.skip = self.beyond;
    }

    /// Advances by a message, and returns the events that have not arrived before.
    fn take(&mut self, mut message: v1::WatchResponse) -> Vec<v1::Event> {
        let known = self.skip.min(message.events.len());
        self.skip -= known;
        message.events.drain(..known);

        let revision =
            |event: &v1::Event| event.entry.as_ref().map_or(0, |entry| entry.mod_revision);
        if self.progress.is_none_or(|progress| message.progress > progress) {
            self.progress = Some(message.progress);
            self.beyond = 0;
        }
        let progress = self.progress.unwrap_or_default();
        self.beyond += message.events.iter().filter(|event| revision(event) > progress).count();
        message.events
    }
}

impl Watch {
    pub(crate) fn new(
        masters: Arc<Masters>,
        keys: v1::KeyRange,
        after: Option<u64>,
        with_previous: bool,
    ) -> Self {
        let position = Position { progress: after, ..Position::default() };
        Self { masters, keys, with_previous, position, stream: None }
    }

    /// Every event up to this revision has been returned. `None` before the first answer of a watch
    /// from now on.
    pub fn progress(&self) -> Option<u64> {
        self.position.progress
    }

    /// The next events, in order of their revisions; none when only [`Watch::progress`] has moved.
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    /// [`Error::Compacted`] when the watch has fallen too far behind, or a master's permanent
    /// refusal. During an outage the call waits for a master.
    pub async fn next(&mut self) -> Result<Vec<v1::Event>, Error> {
        let mut backoff = Backoff::of(&self.masters);
        let mut has_just_renewed = false;
        loop {
            let status = match &mut self.stream {
                None => match self.open(!has_just_renewed).await {
                    Ok(()) => {
                        // `open` succeeds without a stream when it has replaced the connection.
                        has_just_renewed = self.stream.is_none();
                        continue;
                    }
                    Err(status) => status,
                },
                Some((connection, stream)) => {
                    let message = self.masters.failover.unless_silent(connection, stream.message());
                    let status = match message.await {
                        Ok(Some(message)) => return Ok(self.position.take(message)),
                        Ok(None) => tonic::Status::unavailable("the watch ended"),
                        Err(status) => status,
                    };
                    if may_resume(&status) {
                        self.masters.failover.fail_over(connection, &status);
                    }
                    status
                }
            };

            self.stream = None;
            if !may_resume(&status) {
                return Err(status.into());
            }
            backoff.check_trust(&status)?;
            tokio::time::sleep(backoff.next()).await;
        }
    }

    /// Opens the stream, or else replaces a connection whose certificate was refused.
    async fn open(&mut self, may_renew: bool) -> Result<(), tonic::Status> {
        let connection = self.masters.failover.current();
        let request = v1::WatchRequest {
            keys: Some(self.keys.clone()),
            after: self.position.progress,
            with_previous: self.with_previous,
            ..Default::default()
        };
        self.position.resume();

        let request = self.masters.request(request)?;
        let mut store = store_client(connection.channel());
        match self.masters.failover.unless_silent(&connection, store.watch(request)).await {
            Ok(response) => {
                self.stream = Some((connection, response.into_inner()));
                Ok(())
            }
            Err(status) if may_renew && self.masters.renew_identity(&connection, &status) => Ok(()),
            Err(status) => {
                if may_resume(&status) {
                    self.masters.failover.fail_over(&connection, &status);
                }
                Err(status)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(progress: u64, events: &[(u64, &'static str)]) -> v1::WatchResponse {
        let event = |(revision, key): &(u64, &'static str)| v1::Event {
            entry: Some(v1::Entry {
                key: (*key).into(),
                mod_revision: *revision,
                ..Default::default()
            }),
            ..Default::default()
        };
        v1::WatchResponse {
            events: events.iter().map(event).collect(),
            progress,
            ..Default::default()
        }
    }

    fn keys(events: &[v1::Event]) -> Vec<String> {
        let key = |event: &v1::Event| {
            String::from_utf8_lossy(&event.entry.as_ref().unwrap().key).into_owned()
        };
        events.iter().map(key).collect()
    }

    #[test]
    fn a_revision_that_came_in_part_is_not_repeated() {
        let mut position = Position::default();
        assert_eq!(position.take(message(5, &[])), []);
        assert_eq!(keys(&position.take(message(6, &[(6, "a"), (7, "b")]))), ["a", "b"]);
        assert_eq!(keys(&position.take(message(6, &[(7, "c")]))), ["c"]);
        // Broken off in the middle of revision 7, which comes again from its beginning.
        position.resume();
        assert_eq!(keys(&position.take(message(6, &[(7, "b")]))), Vec::<String>::new());
        assert_eq!(keys(&position.take(message(8, &[(7, "c"), (7, "d"), (8, "e")]))), ["d", "e"]);
        assert_eq!(position, Position { progress: Some(8), beyond: 0, skip: 0 });
        // Broken off between revisions: nothing is skipped.
        position.resume();
        assert_eq!(keys(&position.take(message(9, &[(9, "f")]))), ["f"]);
    }

    #[test]
    fn what_is_broken_off_again_while_it_is_repeated_is_still_known() {
        let mut position = Position { progress: Some(1), ..Position::default() };
        position.take(message(1, &[(2, "a"), (2, "b"), (2, "c")]));
        position.resume();
        assert_eq!(keys(&position.take(message(1, &[(2, "a")]))), Vec::<String>::new());
        position.resume();
        assert_eq!(
            keys(&position.take(message(2, &[(2, "a"), (2, "b"), (2, "c"), (2, "d")]))),
            ["d"]
        );
    }
}
