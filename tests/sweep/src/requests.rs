//! Every route and verb, with wrong and extreme query parameters, headers, paths and bodies.

use crate::cluster::JSON;
use crate::seeds::{Seed, Verb};
use crate::values::TEXTS;
use crate::{Report, Sample};

const PARAMETERS: &str = "allowWatchBookmarks command container continue dryRun fieldManager fieldSelector fieldValidation follow \
    force gracePeriodSeconds includeObject labelSelector limit limitBytes orphanDependents ports pretty propagationPolicy \
    resourceVersion resourceVersionMatch sendInitialEvents sinceSeconds sinceTime tailLines timeout timeoutSeconds uid watch hash";
const HEADERS: &str = "accept accept-encoding audit-id authorization content-encoding content-type if-none-match impersonate-user \
    impersonate-group impersonate-uid impersonate-extra-%zz origin sec-websocket-protocol upgrade user-agent x-forwarded-for";
const HEADER_VALUES: [&str; 12] = [
    "",
    ",;=",
    "application/json;q=NaN,application/yaml;q=1e999",
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    "application/vnd.kubernetes.protobuf",
    "application/apply-patch+yaml",
    "Bearer e30.e30.AA",
    "system:serviceaccount:",
    "system:node:",
    "websocket",
    "é😀",
];
const BODIES: [&str; 10] =
    ["", "null", "1", "[]", "\"a\"", "{", "{}", "[{\"op\":1}]", "k8s\0", "a: &a [*a]"];
/// Paths of no kind. They are tried with the first seed.
const OTHER_PATHS: &str = "/ /api /api/v1 /apis /apis/apps /apis/apps/v1 /version /healthz /readyz/ping /openapi/v2 /openapi/v3 \
    /openapi/v3/apis/apps/v1 /openid/v1/jwks /.well-known/openid-configuration /network/pods /api/v1/componentstatuses \
    /apis/metrics.k8s.io/v1beta1/pods /api/v1/nodes/n1/proxy/stats";
const SUBRESOURCES: [&str; 6] = ["status", "scale", "log", "exec", "portforward", "proxy"];
const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

/// What a case changes in a request.
enum Change {
    Query(String),
    Header(&'static str, String),
    Suffix(String),
    Body(&'static str),
}

fn escaped(text: &str) -> String {
    text.bytes()
        .map(|byte| {
            if byte.is_ascii_alphanumeric() {
                char::from(byte).into()
            } else {
                format!("%{byte:02x}")
            }
        })
        .collect()
}

/// Each with its name.
fn changes() -> Vec<(String, Change)> {
    let long = ["x".repeat(50_000), "a,".repeat(10_000), "é".repeat(200)];
    let texts = || TEXTS.iter().map(|text| (*text).to_owned()).chain(long.clone());
    let mut changes = Vec::new();
    for (name, text) in
        PARAMETERS.split_whitespace().flat_map(|name| texts().map(move |text| (name, text)))
    {
        changes.push((
            format!("?{name}={text:.50}"),
            Change::Query(format!("{name}={}", escaped(&text))),
        ));
    }
    let values = || HEADER_VALUES.iter().map(|text| (*text).to_owned()).chain(long.clone());
    for (name, text) in
        HEADERS.split_whitespace().flat_map(|name| values().map(move |text| (name, text)))
    {
        changes.push((format!("{name}: {text:.50}"), Change::Header(name, text)));
    }
    changes.extend(texts().map(|text| (format!("/{text:.50}"), Change::Suffix(escaped(&text)))));
    changes.extend(BODIES.map(|body| (format!("body {body:?}"), Change::Body(body))));
    changes
}

fn routes(seed: &Seed) -> Vec<(String, String)> {
    if let Some(call) = &seed.call {
        return vec![call.clone()];
    }
    let (list, object) = (&seed.collection, seed.path());
    let mut routes = vec![("GET".to_owned(), format!("{list}?watch=1"))];
    routes.extend(["GET", "POST", "DELETE"].map(|method| (method.to_owned(), list.clone())));
    routes.extend(METHODS[..5].iter().map(|method| ((*method).to_owned(), object.clone())));
    if seed.name.ends_with("#1") {
        let below = SUBRESOURCES.map(|name| format!("{object}/{name}"));
        let paths = OTHER_PATHS.split_whitespace().map(str::to_owned).chain(below);
        routes
            .extend(paths.flat_map(|path| METHODS.map(|method| (method.to_owned(), path.clone()))));
    }
    routes
}

pub(crate) fn run(seed: &Seed, sample: &Sample, report: &mut Report) {
    if !seed.is_first {
        return;
    }
    let (changes, own_body) = (changes(), seed.body.to_string());
    let verb = if seed.name.contains("Review") { Verb::Create } else { Verb::Update };
    let mut cluster = seed.cluster(verb);
    for (method, target) in routes(seed) {
        for (name, change) in &changes {
            let case = format!("{method} {target} {name}");
            if !sample.includes(&case) {
                continue;
            }
            let (path, query) = target.split_once('?').unwrap_or((&target, ""));
            let media_type =
                if method == "PATCH" { "application/strategic-merge-patch+json" } else { JSON };
            let mut headers = vec![("content-type", media_type)];
            let mut body = if matches!(&*method, "POST" | "PUT" | "PATCH") || seed.call.is_some() {
                &own_body
            } else {
                ""
            };
            let mut url = target.clone();
            match change {
                Change::Query(pair) => url = format!("{path}?{pair}&{query}"),
                Change::Header(name, value) => headers.insert(0, (name, value)),
                Change::Suffix(more) => url = format!("{path}/{more}?{query}"),
                Change::Body(other) => body = other,
            }
            // An emptied collection would make the cases after it trivial. Its options are read as
            // for any other.
            if method == "DELETE" && !matches!(change, Change::Body(_)) && !url.contains("dryRun") {
                url = format!("{url}{}dryRun=All", if url.contains('?') { '&' } else { '?' });
            }
            let is_accepted = cluster.send(&method, &url, &headers, body.to_owned()).code < 300;
            report.add(&case, is_accepted, cluster.take_findings());
            if is_accepted && method == "DELETE" && !url.contains("dryRun=All") {
                cluster = seed.cluster(verb);
            }
        }
    }
}
