//! Reads of the store's history table, on threads that may block.

use std::time::Instant;

use api_kinds::registry;
use panic_boundary::{Part, contain};
use raft_state::object_history::{HistoryReader, Unreadable};
use raft_state::store::ReadLevel;
use raft_state::{Command, HistoryCommand, Snapshot};

use crate::{Api, Status};

/// Rows that one read looks at: some milliseconds, after which the request's deadline is checked.
pub(super) const BATCH_ROWS: usize = 500;
/// A read ends with the object that reaches this size.
pub(super) const BATCH_BYTES: usize = 4 << 20;

impl From<Unreadable> for Status {
    fn from(error: Unreadable) -> Self {
        Self::internal(error)
    }
}

/// The history up to the revision of a snapshot, for one request.
pub(crate) struct Table<'a> {
    pub(super) api: &'a Api,
    pub(super) live: Snapshot,
    pub(super) deadline: Instant,
}

impl<'a> Table<'a> {
    /// The history with every write that was acknowledged before this call.
    pub(super) async fn current(api: &'a Api) -> Result<Self, Status> {
        let deadline = Instant::now() + api.config.request_timeout;
        let live = api.store.read(ReadLevel::Linearizable, deadline).await;
        Ok(Self {
            api,
            live: live.map_err(|error| Status::from_read_error(&error, None))?,
            deadline,
        })
    }

    /// The history with the writes that this master has applied.
    pub(super) fn local(api: &'a Api) -> Self {
        Self {
            api,
            live: api.store.snapshot(),
            deadline: Instant::now() + api.config.request_timeout,
        }
    }

    /// Commits commands.
    pub(super) async fn propose(&self, commands: Vec<HistoryCommand>) -> Result<(), Status> {
        let commands = commands.into_iter().map(Command::History).collect();
        let proposed = self.api.store.propose(commands, self.deadline);
        proposed.await.map(drop).map_err(|error| Status::from_propose_error(&error))
    }

    /// Reads the history. Fails unless it is on and has every change above its floor.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut HistoryReader<'_>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.read_any(|reader| if reader.is_whole() { work(reader) } else { Err(not_kept()) }).await
    }

    /// Reads the history, even if it is off.
    pub(super) async fn read_any<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut HistoryReader<'_>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if Instant::now() >= self.deadline {
            return Err(Status::timeout("reading the history timed out; narrow the query"));
        }

        let table = self.api.store.history_table().ok_or_else(not_kept)?;
        let live = self.live.clone();
        let read = move || {
            // The table takes a closure that could run twice, and `work` runs only once.
            let mut work = Some(work);
            let mut result = Err(not_kept());
            table.read(&mut |rows| {
                if let Some(work) = work.take() {
                    result = HistoryReader::new(rows, &live)
                        .map_err(Status::from)
                        .and_then(|mut reader| work(&mut reader));
                }
            });
            result
        };
        tokio::task::spawn_blocking(move || contain(Part::Request, read)?)
            .await
            .map_err(Status::internal)?
    }
}

fn not_kept() -> Status {
    Status::unavailable("no history is kept: it is turned off, or has not begun yet")
}

/// The prefix of the keys of a resource. Its kind need not be defined any longer.
pub(super) fn key_prefix(group: &str, plural: &str) -> String {
    match registry::by_plural(group, plural) {
        Some(kind) => kind.key_prefix(),
        None => format!("/registry/{}/{plural}/", if group.is_empty() { "core" } else { group }),
    }
}

/// The parts of an object's key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyParts<'k> {
    pub(super) group: &'k str,
    pub(super) plural: &'k str,
    /// Empty for cluster-wide kinds.
    pub(super) namespace: &'k str,
    pub(super) name: &'k str,
}

impl<'k> KeyParts<'k> {
    pub(super) fn of(key: &'k [u8]) -> Option<Self> {
        let (group, rest) =
            str::from_utf8(key).ok()?.strip_prefix("/registry/")?.split_once('/')?;
        let (plural, rest) = rest.split_once('/')?;
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        Some(Self { group: if group == "core" { "" } else { group }, plural, namespace, name })
    }
}
