//! GET of a collection: a page of the objects that the selectors match, at one revision.

use std::sync::Arc;

use api_json::{Value, json};
use api_memory::{MemoryStage, Reservation};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raft_state::KeyRange;
use raft_state::store::{PastRead, PastState, ReadLevel};

use super::selection::select;
use crate::request::{Context, Query, list_options};
use crate::response::items::Items;
use crate::response::list::respond;
use crate::response::negotiation::ResponseFormat;
use crate::response::table::ResponseForm;
use crate::storage::read;
use crate::storage::selection_predicate::SelectionPredicate;
use crate::{Api, Status, StatusReason};

/// A page ends after this many bytes of objects that have changed since its revision. Such old
/// versions are in memory for this page alone.
const OLD_VERSION_BYTES_MAX: usize = 8 << 20;

/// The revision in a continue token that resumes at the newest revision.
const NEWEST: u64 = 0;

/// How long the pages of one list can be read, as Kubernetes documents it. The history is kept at
/// least as long.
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
        let token = json!({
            "v": "trireme/1",
            "rv": self.revision,
            "after": self.after,
            "expires": self.expires_us,
        });
        URL_SAFE_NO_PAD.encode(token.to_string())
    }

    fn decode(token: &str) -> Result<Self, Status> {
        Self::parse(token).ok_or_else(|| {
            Status::bad_request(
                "invalid continue token: continue key is not valid: it is not one of this cluster's",
            )
        })
    }

    fn parse(token: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let token: Value = api_json::from_slice(&bytes).ok()?;
        if token["v"] != "trireme/1" {
            return None;
        }
        Some(Self {
            revision: token["rv"].as_u64()?,
            after: token["after"].as_str()?.to_owned(),
            expires_us: token["expires"].as_i64(),
        })
    }
}

/// A page of a list.
pub(crate) struct Page {
    pub(crate) items: Items,
    pub(crate) revision: u64,
    next: Option<String>,
    remaining: Option<usize>,
}

pub(crate) async fn serve(
    api: &Arc<Api>,
    context: &Context,
    query: &Query,
    format: ResponseFormat,
) -> Result<Response, Status> {
    let filter = SelectionPredicate::parse(
        context.kind,
        query.label_selector.as_deref(),
        query.field_selector.as_deref(),
    )?;
    if format.form == ResponseForm::Metadata {
        return Err(Status::no_such_form("PartialObjectMetadata", "a list", context.kind, "List"));
    }
    let page = page(api, context, query, &filter).await?;
    respond(context, query, format, list_metadata(&page), page.items, api.now_us()).await
}

/// Reads the page of a list that the query asks for.
pub(crate) async fn page(
    api: &Arc<Api>,
    context: &Context,
    query: &Query,
    filter: &SelectionPredicate,
) -> Result<Page, Status> {
    list_options::check(query, false)?;
    if query.continue_token.is_some()
        && query.resource_version.as_deref().is_some_and(|version| version != "0")
    {
        return Err(Status::bad_request(
            "specifying resource version is not allowed when using continue",
        ));
    }
    let resumed = query.continue_token.as_deref().map(ContinueToken::decode).transpose()?;

    let prefix = context.prefix();
    let after = resumed.as_ref().map(|token| token.after.as_bytes());
    let mut limit = if query.limit == 0 { usize::MAX } else { query.limit };
    // One more than the page tells whether there is a next one.
    let wanted = limit.saturating_add(1);
    let past = PastRead {
        // Selectors may skip any number of objects.
        limit: if filter.is_empty() { wanted } else { usize::MAX },
        bytes_max: if query.limit == 0 { usize::MAX } else { OLD_VERSION_BYTES_MAX },
        ..PastRead::of(KeyRange::prefix(prefix.clone().into()), NEWEST)
    };
    let (PastState { snapshot, count, cut_after, .. }, reservation) = match &resumed {
        Some(token) => continued(api, context, token, past).await?,
        None => first(api, context, query, past).await?,
    };

    let candidates = || {
        let stored =
            api.pods_by_node.candidates(&snapshot, context.kind, filter, prefix.as_bytes(), after);
        stored.take_while(|entry| cut_after.as_ref().is_none_or(|last| entry.key <= *last))
    };
    let account = reservation.account().clone();
    let wanted = match query.page_bytes {
        Some(page) if filter.is_empty() => {
            page.count(&account, candidates().take(limit).map(|entry| entry.value_len())) + 1
        }
        _ => wanted,
    };
    let mut items = select(api, context, candidates, filter, wanted, reservation).await?;

    // Cut the selection to the page. `last` is set if another page follows.
    if let Some(page) = query.page_bytes {
        items.prepare().await?;
        limit = limit.min(wanted - 1).min(page.count(&account, items.ready_sizes()));
    }
    let mut last = cut_after;
    if items.len() > limit {
        items.truncate(limit);
        last = items.iter().next_back().map(|entry| entry.key.clone());
    }

    let last = last.map(|key| String::from_utf8_lossy(&key).into_owned());
    let remaining = match &last {
        Some(last) if filter.is_empty() => Some(match count {
            Some(count) => count - items.len(),
            None => snapshot.count_between(&KeyRange {
                start: format!("{last}\0").into(),
                ..KeyRange::prefix(prefix.clone().into())
            }),
        }),
        _ => None,
    };
    let expires_us = resumed
        .as_ref()
        .and_then(|token| token.expires_us)
        .or(Some(api.now_us() + TOKEN_LIFETIME_US));
    let next = last
        .map(|after| ContinueToken { revision: snapshot.revision(), after, expires_us }.encode());
    Ok(Page { items, revision: snapshot.revision(), next, remaining })
}

/// Whether a list must be read at exactly the revision that it names. That is the default for a
/// paged list, so that all of its pages have one revision.
fn is_exact(query: &Query) -> bool {
    query.resource_version_match.as_deref().map_or(query.limit > 0, |how| how == "Exact")
}

/// The state of a list's first page.
async fn first(
    api: &Api,
    context: &Context,
    query: &Query,
    past: PastRead,
) -> Result<(PastState, Reservation), Status> {
    let latest = read::at_least(api, context, query).await?;
    match read::revision(query)? {
        Some(revision @ 1..) if is_exact(query) => {
            read::past(api, context, PastRead { revision, ..past }).await
        }
        _ => Ok((PastState::whole(latest), api.tenants.current().empty(MemoryStage::Data))),
    }
}

/// The state of a later page, at the revision of its token.
async fn continued(
    api: &Api,
    context: &Context,
    token: &ContinueToken,
    mut past: PastRead,
) -> Result<(PastState, Reservation), Status> {
    let expired = || {
        Status::token_expired(
            ContinueToken { revision: NEWEST, after: token.after.clone(), expires_us: None }
                .encode(),
        )
    };
    if token.expires_us.is_some_and(|end_us| api.now_us() >= end_us) {
        return Err(expired());
    }

    if token.revision == NEWEST {
        let newest = api.store.read(ReadLevel::Linearizable, context.deadline).await;
        let newest = newest.map_err(|error| Status::from_read_error(&error, Some(NEWEST)))?;
        return Ok((PastState::whole(newest), api.tenants.current().empty(MemoryStage::Data)));
    }

    past.revision = token.revision;
    past.keys.start = past.keys.start.max(format!("{}\0", token.after).into());
    read::past(api, context, past)
        .await
        .map_err(|status| if status.reason == StatusReason::Expired { expired() } else { status })
}

pub(super) fn list_metadata(page: &Page) -> Value {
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
        let token = ContinueToken {
            revision: 7,
            after: "/registry/core/pods/default/a".to_owned(),
            expires_us: Some(9),
        };
        assert_eq!(ContinueToken::decode(&token.encode()).unwrap(), token);
        assert!(ContinueToken::decode("rubbish").is_err());
    }
}
