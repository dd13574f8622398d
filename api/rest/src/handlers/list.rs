//! GET of a collection: a page of the objects that the selectors match, at one revision.

use std::sync::Arc;

use api_crd::CustomVersion;
use api_json::{Value, json};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raft_state::store::{PastRead, PastState, ReadError, ReadLevel};
use raft_state::{Entry, KeyRange};

use crate::request::{Context, Query, list_options};
use crate::response::list::respond;
use crate::response::negotiation::ResponseFormat;
use crate::response::table::Form;
use crate::storage::read;
use crate::storage::selection_predicate::SelectionPredicate;
use crate::{Api, Status, custom};

/// Custom objects that are converted before selectors look at them: kubectl's page.
const CONVERTED_AT_ONCE: usize = 500;

/// The revision of a continue token that goes on at the newest revision.
const NEWEST: u64 = 0;

/// How long the pages of one list can be read, as Kubernetes documents it. The history is kept at least as long.
const TOKEN_LIFETIME_US: i64 = 300_000_000;

/// A `continue` token: the revision of the list, and the last key sent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ContinueToken {
    revision: u64,
    after: String,
    /// `None` lasts until the revision is compacted.
    expires_us: Option<i64>,
}

impl ContinueToken {
    fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(
            json!({"v": "trireme/1", "rv": self.revision, "after": self.after, "expires": self.expires_us}).to_string(),
        )
    }

    fn decode(token: &str) -> Result<Self, Status> {
        let parsed = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| api_json::from_slice::<Value>(&bytes).ok());
        let read = parsed.and_then(|value| {
            (value["v"] == "trireme/1").then_some(())?;
            Some(Self {
                revision: value["rv"].as_u64()?,
                after: value["after"].as_str()?.to_owned(),
                expires_us: value["expires"].as_i64(),
            })
        });
        read.ok_or_else(|| {
            Status::bad_request("invalid continue token: continue key is not valid: it is not one of this cluster's")
        })
    }
}

/// A page of a list.
pub(crate) struct Page {
    pub(crate) entries: Vec<Arc<Entry>>,
    pub(crate) revision: u64,
    next: Option<String>,
    remaining: Option<usize>,
}

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    query: &Query,
    format: ResponseFormat,
) -> Result<Response, Status> {
    let filter =
        SelectionPredicate::parse(context.kind, query.label_selector.as_deref(), query.field_selector.as_deref())?;
    if format.form == Form::Metadata {
        return Err(Status::no_such_form("PartialObjectMetadata", "a list", context.kind, "List"));
    }
    let page = page(api, context, query, &filter).await?;
    Ok(respond(context, format, list_metadata(&page), page.entries, api.now_us()).await)
}

/// Reads a page.
pub(crate) async fn page(
    api: &Api,
    context: &Context,
    query: &Query,
    filter: &SelectionPredicate,
) -> Result<Page, Status> {
    list_options::check(query, false, &api.config.gates)?;
    if query.continue_token.is_some() && query.resource_version.as_deref().is_some_and(|version| version != "0") {
        return Err(Status::bad_request("specifying resource version is not allowed when using continue"));
    }
    let resumed = query.continue_token.as_deref().map(ContinueToken::decode).transpose()?;
    let prefix = context.prefix();
    let after = resumed.as_ref().map(|token| token.after.as_bytes());
    let limit = if query.limit == 0 { usize::MAX } else { query.limit };
    // One more than the page tells whether there is a next one.
    let wanted = limit.saturating_add(1);
    let PastState { snapshot, count } = match &resumed {
        // Selectors may skip any number of objects.
        Some(token) => at(api, context, token, if filter.is_empty() { wanted } else { usize::MAX }).await?,
        None => PastState { snapshot: read::snapshot(api, context, query, is_exact(query)).await?, count: None },
    };
    let stored = api.pods_by_node.candidates(&snapshot, (context.kind, filter), prefix.as_bytes(), after);
    let mut entries = match context.custom() {
        Some(version) => Box::pin(select_custom(api, version, stored, filter, wanted)).await?,
        None => stored.filter(|entry| filter.selects(context.kind, entry)).take(wanted).cloned().collect(),
    };
    let more = entries.len() > limit;
    entries.truncate(limit);
    let last = entries.last().map(|entry| String::from_utf8_lossy(&entry.key).into_owned()).filter(|_| more);
    let remaining = last.as_ref().filter(|_| filter.is_empty()).map(|last| match count {
        Some(count) => count - entries.len(),
        None => snapshot.range(prefix.as_bytes(), Some(last.as_bytes())).count(),
    });
    let expires_us = resumed.as_ref().and_then(|token| token.expires_us).or(Some(api.now_us() + TOKEN_LIFETIME_US));
    let next = last.map(|after| ContinueToken { revision: snapshot.revision(), after, expires_us }.encode());
    Ok(Page { entries, revision: snapshot.revision(), next, remaining })
}

/// At least `wanted` custom objects, if there are as many. Selectors see them as they are served.
async fn select_custom<'s>(
    api: &Api,
    version: &CustomVersion,
    mut stored: Box<dyn Iterator<Item = &'s Arc<Entry>> + Send + 's>,
    filter: &SelectionPredicate,
    wanted: usize,
) -> Result<Vec<Arc<Entry>>, Status> {
    let mut selected = Vec::new();
    while selected.len() < wanted {
        let mut batch: Vec<Arc<Entry>> = stored.by_ref().take(CONVERTED_AT_ONCE).cloned().collect();
        if batch.is_empty() {
            break;
        }
        custom::serve_all(api, version, batch.iter_mut().collect()).await?;
        selected.extend(batch.into_iter().filter(|entry| filter.selects(version.kind(), entry)));
    }
    Ok(selected)
}

/// Whether a list is of exactly the revision that it names. The first page of a list is by default, so that all pages are of one
/// revision.
fn is_exact(query: &Query) -> bool {
    query.resource_version_match.as_deref().map_or(query.limit > 0, |how| how == "Exact")
}

/// The next `limit` objects of a list, at the revision of its token.
async fn at(api: &Api, context: &Context, token: &ContinueToken, limit: usize) -> Result<PastState, Status> {
    let expired = || {
        Status::token_expired(ContinueToken { revision: NEWEST, after: token.after.clone(), expires_us: None }.encode())
    };
    if token.expires_us.is_some_and(|end_us| api.now_us() >= end_us) {
        return Err(expired());
    }
    let read = if token.revision == NEWEST {
        let newest = api.store.read(ReadLevel::Linearizable, context.deadline).await;
        newest.map(|snapshot| PastState { snapshot, count: None })
    } else {
        let mut keys = KeyRange::prefix(context.prefix().into());
        keys.start = keys.start.max(format!("{}\0", token.after).into());
        api.store.read_past(PastRead { revision: token.revision, keys, limit }, context.deadline).await
    };
    match read {
        Ok(state) => Ok(state),
        Err(ReadError::Compacted { .. }) => Err(expired()),
        Err(error) => Err(Status::from_read_error(&error, Some(token.revision))),
    }
}

fn list_metadata(page: &Page) -> Value {
    let mut metadata = json!({"resourceVersion": page.revision.to_string()});
    if let Some(next) = &page.next {
        metadata["continue"] = next.clone().into();
    }
    if let Some(remaining) = page.remaining {
        metadata["remainingItemCount"] = remaining.into();
    }
    metadata
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_back_and_another_is_refused() {
        let token =
            ContinueToken { revision: 7, after: "/registry/core/pods/default/a".to_owned(), expires_us: Some(9) };
        assert_eq!(ContinueToken::decode(&token.encode()).unwrap(), token);
        assert!(ContinueToken::decode("rubbish").is_err());
    }
}
