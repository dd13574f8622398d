//! The calls of `trireme.v1.Objects` about the history: each is a request to its REST route.

use api_json::RawJson;
use api_proto::v1;
use axum::Router;
use http::Method;
use serde::Deserialize;
use tonic::{Request, Status};

use crate::rest_call::{RestCall, parse, read};

const PATH: &str = "/trireme/v1/history";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page<'a> {
    #[serde(borrow)]
    items: Vec<Item<'a>>,
    r#continue: String,
    oldest: String,
    oldest_revision: String,
    revision: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Item<'a> {
    revision: String,
    time: String,
    user: String,
    client: String,
    operation: String,
    group: String,
    resource: String,
    namespace: String,
    name: String,
    uid: String,
    #[serde(borrow)]
    object: Option<RawJson<'a>>,
    #[serde(borrow)]
    previous: Option<RawJson<'a>>,
    unreadable: bool,
}

fn select(call: RestCall, selector: &v1::HistorySelector) -> RestCall {
    let v1::HistorySelector { group, resource, namespace, name } = selector;
    call.with("group", group)
        .with("resource", resource)
        .with("namespace", namespace)
        .with("name", name)
}

pub(super) async fn page(
    api: &Router,
    request: Request<v1::HistoryRequest>,
) -> Result<v1::HistoryPage, Status> {
    let (call, query) = RestCall::of(request);
    let call = select(call, &query.selector.unwrap_or_default())
        .with("user", &query.user)
        .with("since", &query.since)
        .with("until", &query.until)
        .with("continue", &query.continue_token)
        .with_if(query.objects, "objects", "true");
    let body = call.page(api, PATH, query.limit).await?;

    let Page { items, r#continue, oldest, oldest_revision, revision } = parse(&body)?;
    let json = |raw: Option<RawJson<'_>>| {
        raw.map(|raw| body.slice_ref(raw.get().as_bytes())).unwrap_or_default()
    };
    let change = |item: Item<'_>| v1::ObjectChange {
        revision: item.revision,
        time: item.time,
        user: item.user,
        client: item.client,
        operation: item.operation,
        target: Some(v1::HistorySelector {
            group: item.group,
            resource: item.resource,
            namespace: item.namespace,
            name: item.name,
        }),
        uid: item.uid,
        object: json(item.object),
        previous: json(item.previous),
        unreadable: item.unreadable,
    };
    let items = items.into_iter().map(change).collect();
    Ok(v1::HistoryPage { items, continue_token: r#continue, oldest, oldest_revision, revision })
}

pub(super) async fn purge(
    api: &Router,
    request: Request<v1::HistorySelector>,
) -> Result<v1::PurgeHistoryResponse, Status> {
    #[derive(Deserialize)]
    struct Purged {
        purged: u64,
    }
    let (call, selector) = RestCall::of(request);
    let body = read(select(call, &selector).send_to(api, Method::DELETE, PATH).await?).await?;
    Ok(v1::PurgeHistoryResponse { purged: parse::<Purged>(&body)?.purged })
}
