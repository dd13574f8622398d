//! What an undo needs of a cluster: requests with the caller's rights, and time.

use std::fmt;
use std::time::Duration;

use api_json::Value;
use futures::future::BoxFuture;

use crate::change::{Change, Key};

/// A request to a path of Kubernetes' API.
#[derive(Clone, Copy, Debug)]
pub enum Request<'a> {
    /// GET of an object or a list.
    Get,
    /// POST of this object.
    Create(&'a Value),
    /// PUT of this object.
    Update(&'a Value),
    /// DELETE with these options.
    Delete(&'a Value),
}

/// Why a request failed.
#[derive(Clone, Debug)]
pub struct Error {
    /// The HTTP status; 0 when there was no answer.
    pub code: u16,
    /// For people.
    pub message: String,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// A cluster, as one user reaches it.
pub trait Api: Sync {
    /// Sends a request, and returns the body of the answer.
    fn send<'a>(&'a self, path: &'a str, request: Request<'a>) -> BoxFuture<'a, Result<Value, Error>>;

    /// The changes of the objects that a key stands for, from a revision on, the oldest first, without those of Events.
    fn changes_since<'a>(&'a self, key: &'a Key, revision: u64) -> BoxFuture<'a, anyhow::Result<Vec<Change>>>;

    /// The collections in a namespace whose objects can be deleted, each with its API version. The empty namespace stands for
    /// the resources that have none.
    fn collections<'a>(&'a self, namespace: &'a str) -> BoxFuture<'a, anyhow::Result<Vec<(Key, String)>>>;

    /// The time since any fixed moment.
    fn now(&self) -> Duration;

    /// Lets time pass.
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    /// Tells the user of progress.
    fn tell(&self, line: &str);
}

impl dyn Api + '_ {
    /// An object; `None` if there is none.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Value>, Error> {
        match self.send(path, Request::Get).await {
            Err(error) if error.code == 404 => Ok(None),
            answer => answer.map(Some),
        }
    }
}
