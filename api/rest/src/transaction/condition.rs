//! Conditions on objects. Each is authorized and audited as a get, and becomes a compare on the
//! object's key.

use std::num::NonZeroU64;

use axum::response::Response;
use bytes::Bytes;
use raft_state::txn::{Compare, Operand, Relation};
use raft_state::{Entry, KeyRange};
use serde::Deserialize;

use super::call::Call;
use super::object_request::{ObjectRequest, Routed};
use super::scope;
use crate::Status;

pub struct Condition {
    /// The GET of the object, as REST takes it.
    pub request: http::Request<Bytes>,
    pub expectation: Expectation,
}

/// What must be true of an object.
pub enum Expectation {
    ResourceVersion(String),
    Uid(String),
    Absent,
}

/// No entry has this revision, so a compare with it never holds.
const NO_REVISION: i64 = -1;

impl Condition {
    /// The compare that holds while the condition does.
    pub(super) async fn resolve(self, call: &Call) -> Result<Compare, Status> {
        let mut request = ObjectRequest::new(self.request)?;
        scope::check_condition(&call.api, &request.path)?;
        let key_of = |Routed { context, name, .. }| async move {
            // No object has such a key, so it would always be absent.
            if context.kind.namespaced() && context.namespace.is_empty() {
                return Err(Status::no_such_path());
            }
            Ok(context.key(&name))
        };
        let key = request.pass(call, key_of).await.flatten();
        let key = key.inspect_err(|status| request.fail(status))?;
        drop(request.respond(Response::default()));

        let number = |revision| i64::try_from(revision).unwrap_or(NO_REVISION);
        let operand = match self.expectation {
            Expectation::Absent => Operand::CreateRevision(0),
            Expectation::ResourceVersion(version) => {
                let invalid = |_| Status::bad_request("a condition has an invalid resourceVersion");
                Operand::ModRevision(number(version.parse::<NonZeroU64>().map_err(invalid)?.get()))
            }
            Expectation::Uid(uid) => {
                // A thousand large objects take a while to parse.
                tokio::task::yield_now().await;
                // An object keeps its UID for as long as its key lives.
                let snapshot = call.api.store.snapshot();
                let entry = snapshot.get(key.as_bytes()).filter(|entry| has_uid(entry, &uid));
                Operand::CreateRevision(
                    entry.map_or(NO_REVISION, |entry| number(entry.create_revision)),
                )
            }
        };
        Ok(Compare { keys: KeyRange::one(key.into()), relation: Relation::Equal, operand })
    }
}

fn has_uid(entry: &Entry, uid: &str) -> bool {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        uid: String,
    }
    api_json::from_slice::<Object>(&entry.value()).is_ok_and(|object| object.metadata.uid == uid)
}
