//! Converts spans to OTLP.

use std::time::{SystemTime, UNIX_EPOCH};

use api_proto::otlp as pb;
use raft_trace::{AttributeValue, SpanData, SpanKind};

/// The export request for a member's spans.
pub(super) fn request(member: &str, spans: Vec<SpanData>) -> pb::ExportTraceServiceRequest {
    let version = env!("CARGO_PKG_VERSION");
    let about = [
        ("service.name", "trireme"),
        ("service.version", version),
        ("service.instance.id", member),
    ];
    let attributes =
        about.into_iter().map(|(key, text)| attribute(key, &AttributeValue::from(text))).collect();
    let scope = Some(pb::Scope { name: "trireme".to_owned(), version: version.to_owned() });
    let spans = spans.into_iter().map(span).collect();
    let scope_spans = vec![pb::ScopeSpans { scope, spans }];
    let resource = Some(pb::Resource { attributes });
    pb::ExportTraceServiceRequest {
        resource_spans: vec![pb::ResourceSpans { resource, scope_spans }],
    }
}

fn span(ended: SpanData) -> pb::Span {
    let kind = match ended.kind {
        SpanKind::Internal => pb::span::Kind::Internal,
        SpanKind::Server => pb::span::Kind::Server,
    };
    let failed = |message| pb::Status { message, code: pb::status::Code::Error.into() };
    pb::Span {
        trace_id: ended.context.trace_id.to_vec().into(),
        span_id: ended.context.span_id.to_vec().into(),
        parent_span_id: ended.parent.map(|id| id.to_vec().into()).unwrap_or_default(),
        name: ended.name.into_owned(),
        kind: kind.into(),
        start_time_unix_nano: nanos(ended.began),
        end_time_unix_nano: nanos(ended.ended),
        attributes: ended.attributes.iter().map(|(key, value)| attribute(key, value)).collect(),
        status: ended.failure.map(failed),
    }
}

fn nanos(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn attribute(key: &str, value: &AttributeValue) -> pb::KeyValue {
    use pb::any_value::Value as Wire;
    let value = match value {
        AttributeValue::Text(text) => Wire::StringValue(text.clone()),
        AttributeValue::Number(number) => Wire::IntValue(*number),
    };
    pb::KeyValue { key: key.to_owned(), value: Some(pb::AnyValue { value: Some(value) }) }
}
