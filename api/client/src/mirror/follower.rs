//! The task of a mirror: it keeps a stream open at some master, and applies whole transactions.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Code, Status, Streaming};

use super::content::Content;
use super::source::{Event, Source, Start};
use crate::Error;
use crate::error::{is_unknown_call, may_resume, old_master};
use crate::masters::{Backoff, Connection, Masters};

/// How long a stream may be quiet while a revision is awaited, before it is opened again to ask for
/// it. A change that the stream matches takes less.
const PROMPT: Duration = Duration::from_millis(50);
/// How often each address is tried before all masters count as too old: one can lead to several.
const OLD_MASTER_ROUNDS: usize = 3;

pub(super) struct Follower<S: Source> {
    masters: Arc<Masters>,
    source: S,
    content: watch::Sender<Content<S::Key, S::Value>>,
    /// Whether the next stream must begin with the present content.
    starts_over: bool,
    /// That of the cluster which has sent the content.
    lineage: u64,
    /// It begins again only when the view advances, so that streams which fail early are paced.
    backoff: Backoff,
    refusals: Refusals,
}

/// The refusals since a master last sent a message.
#[derive(Default)]
struct Refusals {
    old_masters: usize,
    has_renewed_identity: bool,
}

impl<S: Source> Follower<S> {
    pub(super) fn new(
        masters: Arc<Masters>,
        source: S,
        content: watch::Sender<Content<S::Key, S::Value>>,
    ) -> Self {
        let backoff = Backoff::of(&masters);
        Self {
            masters,
            source,
            content,
            starts_over: true,
            lineage: 0,
            backoff,
            refusals: Refusals::default(),
        }
    }

    /// Runs until a permanent failure, which it leaves in the content.
    pub(super) async fn run(mut self) {
        loop {
            let connection = self.masters.failover.current();
            if let Err(status) = Box::pin(self.follow(&connection)).await
                && let Err(error) = self.recover(&connection, status).await
            {
                tracing::warn!(%error, "a mirror has ended");
                return self.content.send_modify(|content| content.error = Some(error));
            }
        }
    }

    /// Follows one stream until it fails, or another must ask for an awaited revision. The events
    /// of an unfinished transaction go with the stream, and the next one repeats them.
    async fn follow(&mut self, connection: &Arc<Connection>) -> Result<(), Status> {
        let start = {
            let content = self.content.borrow();
            let after = (!self.starts_over).then(|| content.view.revision());
            let lineage = if self.starts_over { 0 } else { self.lineage };
            Start { after, report_at: content.next_awaited().unwrap_or(0), lineage }
        };
        let opening = self.source.open(connection.channel(), self.masters.request(start)?);
        let mut stream =
            self.masters.failover.unless_silent(connection, opening).await?.into_inner();

        let mut pending = Vec::new();
        loop {
            let may_reopen = !self.starts_over && pending.is_empty();
            let message = tokio::select! {
                biased;
                message = self.receive(connection, &mut stream) => message?,
                () = self.until_overdue(start.report_at), if may_reopen => return Ok(()),
            };
            let batch = S::decode(message, self.starts_over)?;
            self.refusals = Refusals::default();
            pending.extend(batch.events);
            if batch.progress > 0 {
                self.commit(&mut pending, batch.progress, batch.lineage)?;
                // The next message may be here already. A reader that waits gets this state first.
                tokio::task::yield_now().await;
            }
        }
    }

    async fn receive(
        &self,
        connection: &Arc<Connection>,
        stream: &mut Streaming<S::Message>,
    ) -> Result<S::Message, Status> {
        let message = self.masters.failover.unless_silent(connection, stream.message()).await?;
        message.ok_or_else(|| Status::unavailable("the watch ended"))
    }

    /// Waits until a revision has been awaited for a while that the stream has not asked for.
    async fn until_overdue(&self, asked: u64) {
        let mut content = self.content.subscribe();
        let _ =
            content.wait_for(|content| content.next_awaited().is_some_and(|at| at != asked)).await;
        sleep(PROMPT).await;
    }

    /// Applies the events that `progress` completes.
    fn commit(
        &mut self,
        pending: &mut Vec<Event<S::Key, S::Value>>,
        progress: u64,
        lineage: u64,
    ) -> Result<(), Status> {
        let revision = self.content.borrow().view.revision();
        if self.starts_over && lineage == self.lineage && progress < revision {
            let message = format!("its revision {progress} is older than the mirror's {revision}");
            return Err(Status::unavailable(message));
        }

        let complete = pending.extract_if(.., |event| event.due_at <= progress);
        let complete = complete.map(|event| (event.key, event.value));
        if self.starts_over {
            let items = complete.filter_map(|(key, value)| Some((key, value?))).collect();
            self.content.send_modify(|content| content.replace(items, progress));
            self.lineage = lineage;
        } else if progress > revision {
            self.content.send_modify(|content| content.apply(complete, progress));
        } else {
            return Ok(());
        }
        self.starts_over = false;
        self.backoff = Backoff::of(&self.masters);
        Ok(())
    }

    /// Prepares the next stream after a failure. Fails if there must be none.
    async fn recover(&mut self, connection: &Connection, status: Status) -> Result<(), Error> {
        let failover = &self.masters.failover;
        let refusals = &mut self.refusals;
        // Only a refusal ends a mirror that has begun: a webhook or an upgraded master can return.
        let has_begun = self.content.borrow().view.revision() > 0;
        self.content.send_modify(|content| content.last_failure = Some(status.message().into()));
        if status.code() == Code::OutOfRange && !may_resume(&status) {
            tracing::debug!(reason = status.message(), "a mirror starts over");
            self.starts_over = true;
        } else if may_resume(&status) {
            failover.fail_over(connection, &status);
            self.backoff.check_trust(&status)?;
            refusals.has_renewed_identity = false;
        } else if has_begun && (status.code() == Code::Internal || is_unknown_call(&status)) {
            failover.fail_over(connection, &status);
        } else if is_unknown_call(&status) {
            let status = old_master("mirrors");
            refusals.old_masters += 1;
            if refusals.old_masters >= failover.masters() * OLD_MASTER_ROUNDS {
                return Err(status.into());
            }
            failover.fail_over(connection, &status);
        } else if !refusals.has_renewed_identity && self.masters.renew_identity(connection, &status)
        {
            refusals.has_renewed_identity = true;
        } else {
            return Err(status.into());
        }
        sleep(self.backoff.next()).await;
        Ok(())
    }
}
