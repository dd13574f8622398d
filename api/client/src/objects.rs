//! Calls of the `Objects` service: Kubernetes objects of every kind, as JSON.

use std::collections::VecDeque;
use std::sync::Arc;

use api_proto::v1;
use api_proto::v1::objects_client::ObjectsClient;
use tonic::{Status, Streaming};

use crate::channel::Channel;
use crate::error::may_resume;
use crate::masters::{ANSWER_BYTES_MAX, Backoff, Connection, Masters, RetryPolicy};
use crate::{Client, Error};

/// The service on one connection.
pub(crate) fn objects_client(channel: Channel) -> ObjectsClient<Channel> {
    ObjectsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

impl Client {
    /// Reads an object.
    ///
    /// # Errors
    /// What the API refuses, and when no master answers.
    pub async fn get_object(&self, request: v1::GetObjectRequest) -> Result<v1::Object, Error> {
        let send = |channel, request| async move { objects_client(channel).get(request).await };
        self.masters.call(RetryPolicy::Read, request, send).await
    }

    /// Reads one page of a list.
    ///
    /// # Errors
    /// What the API refuses, and when no master answers.
    pub async fn list_objects(
        &self,
        request: v1::ListObjectsRequest,
    ) -> Result<v1::ObjectList, Error> {
        let send = |channel, request| async move { objects_client(channel).list(request).await };
        self.masters.call(RetryPolicy::Read, request, send).await
    }

    /// Reads one page of past changes.
    ///
    /// # Errors
    /// What the API refuses, and when no master answers.
    pub async fn history(&self, request: v1::HistoryRequest) -> Result<v1::HistoryPage, Error> {
        let send = |channel, request| async move { objects_client(channel).history(request).await };
        self.masters.call(RetryPolicy::Read, request, send).await
    }

    /// Drops the past of one object.
    ///
    /// # Errors
    /// What the API refuses, and when no master answers.
    pub async fn purge_history(
        &self,
        request: v1::HistorySelector,
    ) -> Result<v1::PurgeHistoryResponse, Error> {
        let send =
            |channel, request| async move { objects_client(channel).purge_history(request).await };
        self.masters.call(RetryPolicy::Always, request, send).await
    }

    /// Creates an object.
    ///
    /// # Errors
    /// What the API refuses; [`Error::OutcomeUnknown`] when no master has told the outcome by the
    /// deadline.
    pub async fn create_object(
        &self,
        request: v1::WriteObjectRequest,
    ) -> Result<v1::Object, Error> {
        let send = |channel, request| async move { objects_client(channel).create(request).await };
        self.masters.call(RetryPolicy::ObjectWrite, request, send).await
    }

    /// Replaces an object.
    ///
    /// # Errors
    /// What the API refuses; [`Error::OutcomeUnknown`] when no master has told the outcome by the
    /// deadline.
    pub async fn update_object(
        &self,
        request: v1::WriteObjectRequest,
    ) -> Result<v1::Object, Error> {
        let send = |channel, request| async move { objects_client(channel).update(request).await };
        self.masters.call(RetryPolicy::ObjectWrite, request, send).await
    }

    /// Patches or applies an object.
    ///
    /// # Errors
    /// What the API refuses; [`Error::OutcomeUnknown`] when no master has told the outcome by the
    /// deadline.
    pub async fn patch_object(&self, request: v1::PatchObjectRequest) -> Result<v1::Object, Error> {
        let send = |channel, request| async move { objects_client(channel).patch(request).await };
        self.masters.call(RetryPolicy::ObjectWrite, request, send).await
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// What the API refuses; [`Error::OutcomeUnknown`] when no master has told the outcome by the
    /// deadline.
    pub async fn delete_object(
        &self,
        request: v1::DeleteObjectRequest,
    ) -> Result<v1::Object, Error> {
        let send = |channel, request| async move { objects_client(channel).delete(request).await };
        self.masters.call(RetryPolicy::ObjectWrite, request, send).await
    }

    /// Deletes the objects that the selectors match.
    ///
    /// # Errors
    /// As [`Client::delete_object`]. Some objects may be deleted.
    pub async fn delete_collection(
        &self,
        request: v1::DeleteCollectionRequest,
    ) -> Result<v1::DeleteCollectionResponse, Error> {
        let send = |channel, request| async move {
            objects_client(channel).delete_collection(request).await
        };
        self.masters.call(RetryPolicy::ObjectWrite, request, send).await
    }

    /// The resources that the cluster serves.
    ///
    /// # Errors
    /// When no master answers.
    pub async fn discover(&self) -> Result<v1::DiscoverResponse, Error> {
        let send =
            |channel, request| async move { objects_client(channel).discover(request).await };
        self.masters.call(RetryPolicy::Read, v1::DiscoverRequest {}, send).await
    }

    /// Watches the changes after the `resource_version` of a list or an object. With "0" all
    /// objects come first, and one bookmark ends them.
    ///
    /// # Errors
    /// [`Error::Setup`] without a `resource_version`: such a watch could not continue at another
    /// master.
    pub fn watch_objects(&self, request: v1::WatchObjectsRequest) -> Result<ObjectWatch, Error> {
        if request.resource_version.is_empty() {
            return Err(Error::Setup(
                "a watch begins at the resource_version of a list".to_owned(),
            ));
        }
        Ok(ObjectWatch {
            masters: self.masters.clone(),
            request,
            connection: self.masters.failover.current(),
            stream: None,
            held: VecDeque::new(),
        })
    }
}

/// A watch of objects that continues at another master after a failure.
#[derive(Debug)]
pub struct ObjectWatch {
    masters: Arc<Masters>,
    /// The request that resumes the watch: it has the version of the last event.
    request: v1::WatchObjectsRequest,
    /// The connection of the stream, or of the last attempt to open it.
    connection: Arc<Connection>,
    stream: Option<Streaming<v1::ObjectEvent>>,
    /// Initial objects are held back until they are all there: their versions may be too old to
    /// resume from.
    held: VecDeque<v1::ObjectEvent>,
}

impl ObjectWatch {
    /// The next change. Dropping the future loses nothing.
    ///
    /// # Errors
    /// `OUT_OF_RANGE` when the watch has fallen too far behind, or the API's refusal. During an
    /// outage the call waits for a master.
    pub async fn next(&mut self) -> Result<v1::ObjectEvent, Error> {
        let mut backoff = Backoff::of(&self.masters);
        let mut has_just_renewed = false;
        loop {
            if self.request.resource_version != "0"
                && let Some(event) = self.held.pop_front()
            {
                return Ok(event);
            }

            match self.receive().await {
                Ok(()) => has_just_renewed = false,
                Err(status) if may_resume(&status) => {
                    self.stream = None;
                    self.held.clear();
                    self.masters.failover.fail_over(&self.connection, &status);
                    backoff.check_trust(&status)?;
                    tokio::time::sleep(backoff.next()).await;
                }
                Err(status)
                    if !has_just_renewed
                        && self.masters.renew_identity(&self.connection, &status) =>
                {
                    has_just_renewed = true
                }
                Err(status) => return Err(status.into()),
            }
        }
    }

    async fn receive(&mut self) -> Result<(), Status> {
        let failover = &self.masters.failover;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            closed => {
                self.connection = failover.current();
                let request = self.masters.request(self.request.clone())?;
                let mut objects = objects_client(self.connection.channel());
                let opened = failover.unless_silent(&self.connection, objects.watch(request));
                closed.insert(opened.await?.into_inner())
            }
        };
        let event = failover.unless_silent(&self.connection, stream.message()).await?;
        let event = event.ok_or_else(|| Status::unavailable("the watch ended"))?;

        // The caller gets only the bookmark that ends the initial objects.
        let is_initial = self.request.resource_version == "0";
        let is_bookmark = event.r#type() == v1::object_event::Type::Bookmark;
        if (!is_initial || is_bookmark)
            && let Some(object) = &event.object
        {
            self.request.resource_version.clone_from(&object.resource_version);
        }
        if is_initial || !is_bookmark {
            self.held.push_back(event);
        }
        Ok(())
    }
}
