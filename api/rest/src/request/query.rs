//! Query parameters.

use std::time::Duration;

use api_json::{Value, json};
use api_schema::FieldValidation;
use axum::extract::Request;
use percent_encoding::percent_decode_str;

use crate::Status;

/// The query parameters that handlers read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    pub(crate) label_selector: Option<String>,
    pub(crate) field_selector: Option<String>,
    pub(crate) limit: usize,
    pub(crate) continue_token: Option<String>,
    pub(crate) resource_version: Option<String>,
    pub(crate) resource_version_match: Option<String>,
    pub(crate) watch: bool,
    pub(crate) allow_bookmarks: bool,
    pub(crate) send_initial_events: Option<bool>,
    pub(crate) timeout_s: Option<u64>,
    pub(crate) timeout: Option<Duration>,
    /// The values of `dryRun`. Any but `All` is refused.
    pub(crate) dry_run_values: Vec<String>,
    pub(crate) field_manager: Option<String>,
    pub(crate) field_validation: FieldValidation,
    pub(crate) field_validation_unknown: Option<String>,
    pub(crate) force: bool,
    pub(crate) include_object: Option<String>,
    pub(crate) propagation_policy: Option<String>,
    pub(crate) orphan_dependents: Option<bool>,
    pub(crate) grace_period_s: Option<i64>,
    /// Only the object with this uid is deleted.
    pub(crate) uid: Option<String>,
    pub(crate) verbose: bool,

    // The remaining fields are not query parameters: the server sets them.
    /// Authorization has waited for a read index, so this member's snapshot is linearizable.
    pub(crate) is_confirmed: bool,
    /// The request has the extension [`ResumableWatch`].
    pub(crate) is_resumable: bool,
    /// The request's extension [`BatchedWatch`].
    pub(crate) batched: Option<BatchedWatch>,
    /// A delete of a collection leaves alone an object that has taken the name of a listed one.
    pub(crate) spares_successors: bool,
    /// The request's extension [`PageBytes`].
    pub(crate) page_bytes: Option<PageBytes>,
}

/// A request extension: a page of a list has at most this many bytes of objects, or one object, and
/// is made in one piece.
#[derive(Clone, Copy, Debug)]
pub struct PageBytes(pub usize);

impl PageBytes {
    /// How many objects of these sizes the page has.
    pub(crate) fn count(
        self,
        account: &api_memory::Account,
        sizes: impl Iterator<Item = usize>,
    ) -> usize {
        /// What a gRPC message adds to an object: its type, its version, and their tags.
        const ITEM_BYTES: usize = 128;
        /// The page is in memory as JSON, as a copy of that, as messages, and encoded.
        const COPIES: usize = 4;

        let bytes_max = self.0.min(account.request_bytes_max() / COPIES);
        let mut bytes = 0;
        let fitting = sizes.take_while(|size| {
            bytes += size + ITEM_BYTES;
            bytes <= bytes_max
        });
        fitting.count().max(1)
    }
}

/// A request extension: a watch sends its initial objects in the order of their versions, and then
/// a bookmark.
#[derive(Clone, Copy, Debug)]
pub struct ResumableWatch;

/// A request extension: a bookmark follows the initial objects and each batch of events, and lies
/// only where a transaction ends. Without events, bookmarks come every few seconds.
#[derive(Clone, Copy, Debug)]
pub struct BatchedWatch {
    /// A bookmark is also sent as soon as this revision is reached.
    pub report_at: u64,
}

impl Query {
    /// Reads a query string. Unknown parameters are ignored, as Kubernetes does.
    pub(crate) fn parse(text: &str) -> Result<Self, Status> {
        let decoded = |text: &str| {
            percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
        };

        let mut query = Self::default();
        let mut seen = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decoded(name);
            // Of a repeated parameter the first value counts, except for the one that is a list.
            // Only names that are known are remembered: they are few, however many a client sends.
            if name == "dryRun" {
                query.set(&name, decoded(value))?;
            } else if !seen.contains(&name) && query.set(&name, decoded(value))? {
                seen.push(name);
            }
        }
        Ok(query)
    }

    /// `metav1.DeleteOptions` of a request without a body.
    pub(crate) fn delete_options(&self) -> Value {
        json!({
            "gracePeriodSeconds": self.grace_period_s,
            "propagationPolicy": self.propagation_policy,
            "orphanDependents": self.orphan_dependents,
            "preconditions": {"uid": self.uid},
            "dryRun": self.dry_run_values,
        })
    }

    /// Whether nothing is to be written.
    pub(crate) fn dry_run(&self) -> bool {
        !self.dry_run_values.is_empty()
    }

    /// Sets one parameter. Returns whether it is known.
    fn set(&mut self, name: &str, value: String) -> Result<bool, Status> {
        let non_empty = |value: String| if value.is_empty() { None } else { Some(value) };
        let bad = |value: &str| Status::bad_request(format!("invalid value for {name}: {value:?}"));
        match name {
            "labelSelector" => self.label_selector = Some(value),
            "fieldSelector" => self.field_selector = Some(value),
            // A negative limit is none, as in Kubernetes.
            "limit" => self.limit = usize::try_from(integer(&value)?).unwrap_or(0),
            "continue" => self.continue_token = non_empty(value),
            "resourceVersion" => self.resource_version = non_empty(value),
            "resourceVersionMatch" => self.resource_version_match = non_empty(value),
            "watch" => self.watch = is_set(&value),
            "allowWatchBookmarks" => self.allow_bookmarks = is_set(&value),
            "sendInitialEvents" => self.send_initial_events = Some(is_set(&value)),
            "timeoutSeconds" => self.timeout_s = Some(value.parse().map_err(|_| bad(&value))?),
            "timeout" if value.is_empty() => {}
            "timeout" => match duration(&value) {
                Some(length) => self.timeout = Some(length).filter(|length| !length.is_zero()),
                None => {
                    let why = format!("time: invalid duration {value:?}");
                    return Err(Status::bad_request(format!(
                        "invalid timeout specified in the request URL - {why}"
                    )));
                }
            },
            "dryRun" if !value.is_empty() => self.dry_run_values.push(value),
            "fieldManager" => self.field_manager = non_empty(value),
            "fieldValidation" => match FieldValidation::parse(&value) {
                Some(known) => self.field_validation = known,
                None => self.field_validation_unknown = Some(value),
            },
            "force" => self.force = is_set(&value),
            "includeObject" => self.include_object = Some(value),
            "propagationPolicy" => self.propagation_policy = non_empty(value),
            "orphanDependents" => self.orphan_dependents = Some(is_set(&value)),
            "uid" => self.uid = non_empty(value),
            "gracePeriodSeconds" => self.grace_period_s = Some(integer(&value)?),
            "verbose" => self.verbose = true,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// A request extension: the query string, when it is too long for the URI type, which holds 64 KiB.
/// The HTTP server sets it.
#[derive(Clone, Debug)]
pub struct LongQuery(pub String);

/// The query string of a request.
pub(crate) fn query_of(request: &Request) -> &str {
    let long = request.extensions().get::<LongQuery>().map(|long| long.0.as_str());
    long.or_else(|| request.uri().query()).unwrap_or_default()
}

/// The value of a boolean parameter: true unless it says `0` or `false`, as in Kubernetes.
pub(crate) fn is_set(value: &str) -> bool {
    value != "0" && !value.eq_ignore_ascii_case("false")
}

/// Parses an integer; the error has Go's words.
fn integer(text: &str) -> Result<i64, Status> {
    text.parse().map_err(|_| {
        Status::bad_request(format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
    })
}

/// A Go duration: `30s`, `1m30s`, `500ms`, `0`. A negative one is none, as zero is.
fn duration(text: &str) -> Option<Duration> {
    api_duration::parse_ns(text).map(|ns| Duration::from_nanos(u64::try_from(ns).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_read() {
        let query = Query::parse(
            "labelSelector=a%3Db%2Cc+in+%28d%29&limit=5&watch&timeout=1m30s&dryRun=All",
        )
        .unwrap();
        assert_eq!(query.label_selector.as_deref(), Some("a=b,c in (d)"));
        assert_eq!((query.limit, query.watch, query.dry_run()), (5, true, true));
        assert_eq!(query.timeout, Some(Duration::from_secs(90)));
        assert_eq!(
            Query::parse("field%53elector=a%3Db").unwrap().field_selector.as_deref(),
            Some("a=b")
        );
        assert!(Query::parse("limit=x").is_err());
        assert_eq!(
            Query::parse("fieldValidation=Maybe").unwrap().field_validation_unknown.as_deref(),
            Some("Maybe")
        );
        let check =
            |text: &str, expected: Option<Duration>| assert_eq!(duration(text), expected, "{text}");
        check("soon", None);
        check("5", None);
        check("10000000000000000000s10000000000000000000s", None);
        check("2562047h2562047h", None);
        check("-1s", Some(Duration::ZERO));
        check("0", Some(Duration::ZERO));
        check("1h0.5s", Some(Duration::from_millis(3_600_500)));
        check("20us", Some(Duration::from_micros(20)));
        let query =
            Query::parse("watch=yes&watch=false&allowWatchBookmarks=False&force=0&limit=3&limit=9")
                .unwrap();
        assert_eq!(
            (query.watch, query.allow_bookmarks, query.force, query.limit),
            (true, false, false, 3)
        );
        assert!(Query::parse("timeout=soon").is_err());
    }
}
