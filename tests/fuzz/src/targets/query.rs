//! Query strings, as `route?query`, up to the handlers that use them: none is an internal error.

use api_rest::LongQuery;
use axum::body::Body;
use http::Request;

use crate::api;
use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "query", seeds: || lines(SEEDS), check };

const SEEDS: &str = r#"
list?labelSelector=app%3Dweb%2Cc+notin+%28d%29&fieldSelector=metadata.name!%3Dx&limit=1&timeout=1m0.5s&pretty=true
list?limit=1&continue=`{"v":"trireme/1","rv":0,"after":"/registry/core/configmaps/default/a","expires":9000000000}`
list?resourceVersion=1&resourceVersionMatch=NotOlderThan&includeObject=Metadata&timeoutSeconds=30
list?watch=1&allowWatchBookmarks=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&timeoutSeconds=4294967296
get?resourceVersion=0&timeout=2562047h
apply?fieldManager=m&force=true&fieldValidation=Strict
delete?gracePeriodSeconds=9223372036&propagationPolicy=Foreground
log?container=c&tailLines=10&limitBytes=100&sinceSeconds=5&follow=true&timestamps=1
log?sinceTime=2026-01-31T12:00:00Z&previous=false
ready?verbose&exclude=etcd
"#;

fn check(input: &[u8]) -> Option<()> {
    let input = api::with_base64(input);
    let (route, query) = input.split_once('?')?;
    let request = match route {
        "list" => Request::get("/api/v1/namespaces/default/configmaps"),
        "get" => Request::get("/api/v1/namespaces/default/configmaps/a"),
        "apply" => Request::patch("/api/v1/namespaces/default/configmaps/a"),
        "delete" => Request::delete("/api/v1/namespaces/default/pods/p"),
        "log" => Request::get("/api/v1/namespaces/default/pods/p/log"),
        "ready" => Request::get("/readyz"),
        _ => return None,
    };
    let body = if route == "apply" {
        r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}"#
    } else {
        ""
    };
    // No input changes what the next one finds.
    let request =
        request.extension(LongQuery(format!("dryRun=All&{query}"))).extension(api::admin());
    api::send(
        request
            .header("content-type", "application/apply-patch+yaml")
            .body(Body::from(body))
            .ok()?,
    )
}
