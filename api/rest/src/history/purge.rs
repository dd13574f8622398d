//! `DELETE /trireme/v1/history`: drops the past of one object on every master.

use api_json::json;
use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use raft_state::object_history::{HistoryReader, Operation, Scope, namespace_of};
use raft_state::{HistoryCommand, Revision};

use super::access::attributes;
use super::changes::Selection;
use super::table::{BATCH_ROWS, KeyParts, Table};
use crate::authorization::Attributes;
use crate::authorization::attributes::HISTORY;
use crate::authorization::request_info::parameter;
use crate::{Api, Identity, Status, response};

pub(crate) async fn serve(api: &Api, identity: &Identity, query: &str) -> Result<Response, Status> {
    let key = Bytes::from(Selection::parse(query)?.key.unwrap_or_default());
    let parts =
        KeyParts::of(&key).ok_or_else(|| Status::bad_request("a purge needs resource and name"))?;
    // A client that sends one of these expects that less is dropped.
    if let Some(name) = ["since", "until", "user", "dryRun"]
        .into_iter()
        .find(|name| parameter(query, name).is_some())
    {
        return Err(Status::bad_request(format!("a purge does not take {name}")));
    }

    let table = Table::current(api).await?;
    // Rights in a namespace are not enough: its administrators must not be able to remove their own
    // traces.
    for verb in [HISTORY, "purge"] {
        let cluster_wide = Attributes { namespace: "", ..attributes(parts, true) };
        table.check(identity, verb, cluster_wide).await?;
    }

    let mut purged = 0;
    loop {
        let read_key = key.clone();
        let (revisions, count) = table.read(move |reader| oldest(reader, &read_key)).await?;
        if count == 0 {
            return Ok(response::json(StatusCode::OK, json!({"purged": purged}).to_string(), &[]));
        }
        table.propose(vec![HistoryCommand::Purge { key: key.clone(), revisions }]).await?;
        purged += count;
    }
}

/// The revisions of the oldest rows of a key, and how many of them are changes: the first may be
/// what a purge has left.
fn oldest(reader: &mut HistoryReader<'_>, key: &[u8]) -> Result<(Vec<Revision>, usize), Status> {
    // The index by key does not reach changes from before a resource was left out.
    let scope = if reader.coverage().floor_of(key) == Some(reader.coverage().floor) {
        Scope::Key(key)
    } else {
        namespace_of(key).map_or(Scope::Cluster, Scope::Namespace)
    };

    let mut revisions = Vec::new();
    let mut count = 0;
    let mut after = 0;
    while revisions.len() < BATCH_ROWS
        && let Some(change) = reader.next_change(scope, after)?
    {
        after = change.revision;
        if change.key == key {
            revisions.push(change.revision);
            count += usize::from(change.operation != Operation::Purged);
        }
    }
    Ok((revisions, count))
}
