//! Which calls of `trireme.v1` are audited, and what their events say beyond the path.

use api_rest::access::AuditedCall;
use axum::Router;
use axum::extract::Request;
use axum::middleware::map_request;
use raft_state::KeyRange;
use raft_state::Txn;
use raft_state::txn::Op;

use crate::grants::pattern_of;

/// Calls that change nothing and return no key and no backup. Their verb is `get`; all
/// other calls have `post`.
const READS: [&str; 8] = [
    "Cluster/Authority",
    "Cluster/ListRevocations",
    "Cluster/Status",
    "Maintenance/Hash",
    "Store/Get",
    "Store/GetLease",
    "Store/List",
    "Store/Watch",
];

/// Marks the calls of `trireme.v1` for the audit. Of `Objects`, only a transaction comes here: the
/// others pass the API's own filters.
pub fn mark_audited(router: Router) -> Router {
    router.layer(map_request(mark))
}

async fn mark(mut request: Request) -> Request {
    if let Some(method) = request.uri().path().strip_prefix("/trireme.v1.") {
        let verb = if READS.contains(&method) { "get" } else { "post" };
        request.extensions_mut().insert(AuditedCall { verb });
    }
    request
}

/// The longest annotation. Clients without credentials choose some of the values.
const VALUE_CHARS_MAX: usize = 1024;

/// Adds `trireme.io/<key>` to the annotations of the call's event.
pub(super) fn annotate(key: &str, value: &str) {
    let value: String = value.chars().take(VALUE_CHARS_MAX).collect();
    api_rest::access::annotate(&format!("trireme.io/{key}"), &value);
}

/// Adds `trireme.io/written-keys`: what the puts and deletions of both branches name, as a JSON list in the
/// form of grants. The list is never cut, so that no write can hide behind others.
pub(super) fn annotate_keys(txn: &Txn) {
    api_rest::access::annotate_with("trireme.io/written-keys", || {
        let mut keys = Vec::new();
        add_written_keys(txn, &mut keys);
        api_json::json!(keys).to_string()
    });
}

fn add_written_keys(txn: &Txn, keys: &mut Vec<String>) {
    for op in txn.then.iter().chain(&txn.otherwise) {
        match op {
            Op::Put(put) => keys.push(pattern_of(&KeyRange::one(put.key.clone()))),
            Op::Delete(delete) => keys.push(pattern_of(&delete.keys)),
            Op::Txn(nested) => add_written_keys(nested, keys),
            Op::Range(_) => {}
        }
    }
}
