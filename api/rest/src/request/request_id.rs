//! Request ids: the header `Idempotency-Key`, which gRPC calls carry as metadata.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api_kinds::Kind;
use aws_lc_rs::digest;
use http::{HeaderMap, HeaderName};
use raft_state::store::Store;
use raft_state::{Action, Command, Expect, Keyring, RequestId, RequestPosition, RequestRecord};

use super::allowance::tenant_name;
use crate::{Identity, Status};

/// The header of a request that names its id.
pub static HEADER: HeaderName = HeaderName::from_static("idempotency-key");
/// The header of a response that repeats an earlier outcome.
pub const REPLAYED: &str = "idempotent-replayed";

/// The longest id. A UUID has 36 characters.
const ID_BYTES_MAX: usize = 255;

/// A request extension: the records that the master had when the request arrived.
///
/// An attempt can wait in the socket or the memory of a paused master while the cluster applies
/// another attempt, and then forgets its id. With this, the log refuses the late one.
#[derive(Clone, Copy, Debug)]
pub struct Arrival(pub RequestPosition);

/// Every form in which a master may have recorded a request's id.
///
/// All forms have the same [`RequestId::key`], so the log applies one attempt even while the
/// keys change. The user's UID is therefore in the digest: the id of a former
/// account of the same name counts as used for another request.
#[derive(Clone, Debug)]
pub struct IdForms {
    /// The form in records of 0.3.0, and of a store without keys. A reader of such a record can
    /// confirm a guess at the request, which may hold a Secret.
    unkeyed: RequestId,
    /// One form for each key, the active one first.
    keyed: Vec<RequestId>,
    arrival: Option<Arrival>,
}

impl IdForms {
    /// The form for a new record.
    pub fn to_record(&self) -> RequestId {
        *self.keyed.first().unwrap_or(&self.unkeyed)
    }

    /// Binds the id to one attempt. Below its feature level, an attempt has no [`Arrival`].
    #[must_use]
    pub fn of_attempt(self, arrival: Option<Arrival>) -> Self {
        Self { arrival, ..self }
    }

    /// The command with the id, and the note for its record.
    pub fn wrap(&self, note: String, command: Command) -> Command {
        let command = Box::new(command);
        match self.arrival {
            Some(Arrival(since)) => {
                Command::IdentifiedSince(self.to_record(), since, note, command)
            }
            None => Command::Identified(self.to_record(), note, command),
        }
    }

    fn contains(&self, id: &RequestId) -> bool {
        self.unkeyed == *id || self.keyed.contains(id)
    }
}

/// The id of a request with these headers and this content.
///
/// # Errors
/// 400 unless there is exactly one id of a valid length.
pub fn parse(
    headers: &HeaderMap,
    user: &Identity,
    content: &[&[u8]],
    keyring: &dyn Keyring,
) -> Result<IdForms, Status> {
    let mut values = headers.get_all(&HEADER).iter();
    let (Some(id), None) = (values.next(), values.next()) else {
        return Err(Status::bad_request("Idempotency-Key must be given once"));
    };
    if id.is_empty() || id.len() > ID_BYTES_MAX {
        return Err(Status::bad_request(format!(
            "Idempotency-Key must have 1 to {ID_BYTES_MAX} characters"
        )));
    }

    let name = user.user.as_bytes();
    let key = hash(&[name, id.as_bytes()]);
    let unkeyed =
        RequestId { user: u64::from_le_bytes(hash(&[name])), key, content: hash(content) };

    let tenant = u64::from_le_bytes(hash(&[tenant_name(&user.user).as_bytes()]));
    // With the id in the message, equal requests have different digests.
    let digests = keyring.keyed_digests(&[&key, &unkeyed.content, user.uid.as_bytes()].concat());
    let keyed =
        digests.into_iter().map(|content| RequestId { user: tenant, key, content }).collect();
    Ok(IdForms { unkeyed, keyed, arrival: None })
}

fn hash<const BYTES: usize>(parts: &[&[u8]]) -> [u8; BYTES] {
    let mut sha256 = digest::Context::new(&digest::SHA256);
    for part in parts {
        sha256.update(&(part.len() as u64).to_le_bytes());
        sha256.update(part);
    }
    let whole = sha256.finish();
    std::array::from_fn(|index| whole.as_ref()[index])
}

/// The record of an id, as far as this master has applied the log.
///
/// # Errors
/// 422 if the id belongs to another request.
pub fn find(store: &dyn Store, id: &IdForms) -> Result<Option<Arc<RequestRecord>>, Status> {
    match store.snapshot().request(&id.unkeyed) {
        Some(record) if !id.contains(&record.id) => Err(Status::unprocessable(
            "this Idempotency-Key was used for a different request; use a new one",
        )),
        record => Ok(record.cloned()),
    }
}

/// As [`find`], after the log has recorded the id or refused it as known.
///
/// # Errors
/// Also 503 without a record: the table has dropped it meanwhile.
pub fn recorded(store: &dyn Store, id: &IdForms) -> Result<Arc<RequestRecord>, Status> {
    find(store, id)?
        .ok_or_else(|| Status::unavailable("the outcome of this request is no longer stored"))
}

/// The notes of records begin with one of these, followed by the object's key. Notes are stored.
pub(crate) const CREATED: &str = "C";
pub(crate) const UPDATED: &str = "U";
pub(crate) const DELETED: &str = "D";
/// Followed by a Status.
pub(crate) const FAILED: &str = "F";

/// One attempt at a REST request with an id.
#[derive(Debug)]
pub(crate) struct IdentifiedWrite {
    id: IdForms,
    kind: &'static Kind,
    is_committed: AtomicBool,
}

impl IdentifiedWrite {
    pub(crate) fn new(id: IdForms, kind: &'static Kind) -> Self {
        Self { id, kind, is_committed: AtomicBool::new(false) }
    }

    /// Whether a write of this kind is the one that the request is for. A request may also write a
    /// namespace or a budget.
    pub(crate) fn awaits(&self, kind: &Kind) -> bool {
        self.kind.is(kind) && !self.is_committed()
    }

    /// The command with the id.
    pub(crate) fn wrap(&self, command: Command) -> Command {
        let note = command.object_writes().first().map_or_else(String::new, |write| {
            let effect = match (&write.action, write.expect) {
                (Action::Delete, _) => DELETED,
                (Action::Put(_), Expect::Absent) => CREATED,
                (Action::Put(_), _) => UPDATED,
            };
            format!("{effect}{}", String::from_utf8_lossy(&write.key))
        });
        self.id.wrap(note, command)
    }

    pub(crate) fn set_committed(&self) {
        self.is_committed.store(true, Ordering::Relaxed);
    }

    /// Whether the log has taken this attempt's write, and not another attempt's.
    pub(crate) fn is_committed(&self) -> bool {
        self.is_committed.load(Ordering::Relaxed)
    }
}
