//! Validation of `spec.conversion`. Findings have the paths of Kubernetes' internal type, as there.

use api_json::Value;

use crate::certificates::x509;
use crate::findings::Findings;
use crate::names;
use crate::path::{Path, has, integer, items, text};

const AT: Path<'static> = Path::root("spec.conversion");
const CLIENT: Path<'static> = Path::root("spec.conversion.webhookClientConfig");
const REVIEW_VERSIONS: Path<'static> = Path::root("spec.conversion.conversionReviewVersions");

pub(super) fn validate(conversion: &Value, findings: &mut Findings) {
    let webhook = &conversion["webhook"];
    match text(conversion, "strategy") {
        "" => findings.required(AT.field("strategy"), ""),
        "Webhook" => {
            client(&webhook["clientConfig"], findings);
            return review_versions(webhook, findings);
        }
        other => findings.one_of(AT.field("strategy"), other, &["None", "Webhook"]),
    }
    for (field, at) in [("clientConfig", CLIENT), ("conversionReviewVersions", REVIEW_VERSIONS)] {
        if has(webhook, field) {
            findings.forbidden(at, "should not be set when strategy is not set to Webhook");
        }
    }
}

/// Whether a conversion has a `caBundle` without a certificate, such as the placeholder of a manifest.
pub(super) fn has_invalid_bundle(conversion: &Value) -> bool {
    let bundle = x509::bytes(&conversion["webhook"]["clientConfig"]["caBundle"]);
    !bundle.is_empty() && !x509::has_certificate(&bundle)
}

/// For an established definition: a placeholder must not replace the bundle that was injected.
pub(super) fn validate_update(new: &Value, old: &Value, findings: &mut Findings) {
    if has_invalid_bundle(new) && !has_invalid_bundle(old) {
        let why = "unable to load root certificates: unable to parse bytes as PEM block";
        findings.invalid(CLIENT.field("caBundle"), &new["webhook"]["clientConfig"]["caBundle"], why);
    }
}

fn client(config: &Value, findings: &mut Findings) {
    match (has(config, "url"), has(config, "service")) {
        _ if config.is_null() => findings.required(CLIENT, "required when strategy is set to Webhook"),
        (true, false) => url(text(config, "url"), findings),
        (false, true) => {
            let (service, at) = (&config["service"], CLIENT.field("service"));
            for field in ["name", "namespace"].into_iter().filter(|field| text(service, field).is_empty()) {
                findings.required(at.field(field), "");
            }
            for fault in names::port_number(integer(service, "port")) {
                findings.invalid(at.field("port"), &service["port"], &format!("port is not valid: {fault}"));
            }
            if text(service, "path").starts_with(|first| first != '/') {
                findings.invalid(at.field("path"), &service["path"], "must start with a '/'");
            }
        }
        _ => findings.required(CLIENT, "exactly one of url or service is required"),
    }
}

fn url(url: &str, findings: &mut Findings) {
    let (scheme, _) = url.split_once("://").unwrap_or_default();
    if scheme != "https" {
        let why = "'https' is the only allowed URL scheme; desired format: https://host[/path]";
        findings.invalid(CLIENT.field("url"), scheme, why);
    }
}

fn review_versions(webhook: &Value, findings: &mut Findings) {
    let versions = items(webhook, "conversionReviewVersions");
    if versions.is_empty() {
        return findings.required(REVIEW_VERSIONS, "");
    }
    let mut seen = std::collections::BTreeSet::new();
    for (index, version) in versions.iter().filter_map(Value::as_str).enumerate() {
        if !seen.insert(version) {
            findings.invalid(REVIEW_VERSIONS.index(index), version, "duplicate version");
        }
        findings.names(REVIEW_VERSIONS.index(index), version, names::dns1035_label(version));
    }
    if !seen.contains("v1") && !seen.contains("v1beta1") {
        let why = "must include at least one of v1, v1beta1";
        findings.invalid(REVIEW_VERSIONS, &webhook["conversionReviewVersions"], why);
    }
}
