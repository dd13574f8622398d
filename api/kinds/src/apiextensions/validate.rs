//! Validation of a CustomResourceDefinition, but for its schemas.

use std::collections::BTreeSet;

use api_json::Value;

use super::{approval, conversion};
use crate::findings::{Findings, Shown};
use crate::path::{Path, has, is_true, items, text};
use crate::{Causes, names};

const SPEC: Path<'static> = Path::root("spec");
const VERSIONS: Path<'static> = Path::root("spec.versions");
const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] = ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];
const NO_JSON_PATH: &str = "must be a simple json path starting with .";

/// Visits the versions that have a field, with the path of that field in findings. What all versions have alike is visited once, and
/// is at `spec.<shared>`, where Kubernetes' internal type keeps it.
pub fn each_version(crd: &Value, field: &str, shared: &str, mut visit: impl FnMut(&Value, Path<'_>)) {
    match items(&crd["spec"], "versions") {
        [first, others @ ..] if has(first, field) && others.iter().all(|other| other[field] == first[field]) => {
            visit(first, SPEC.field(shared));
        }
        versions => {
            for (index, version) in versions.iter().enumerate().filter(|(_, version)| has(version, field)) {
                visit(version, VERSIONS.index(index).field(field));
            }
        }
    }
}

pub(super) fn validate(crd: &Value) -> Causes {
    let mut findings = Findings::default();
    let (spec, name) = (&crd["spec"], text(&crd["metadata"], "name"));
    if !name.is_empty() && name != format!("{}.{}", text(&spec["names"], "plural"), text(spec, "group")) {
        findings.invalid(Path::root("metadata.name"), name, "must be spec.names.plural+\".\"+spec.group");
    }
    group(text(spec, "group"), &mut findings);
    match text(spec, "scope") {
        "" => findings.required(SPEC.field("scope"), ""),
        scope => findings.one_of(SPEC.field("scope"), scope, &["Cluster", "Namespaced"]),
    }
    versions(items(spec, "versions"), &mut findings);
    for field in ["plural", "singular", "kind", "listKind"] {
        if text(&spec["names"], field).is_empty() {
            findings.required(SPEC.field("names").field(field), "");
        }
    }
    resource_names(&spec["names"], SPEC.field("names"), &mut findings);
    each_version(crd, "subresources", "subresources", |version, at| {
        scale(&version["subresources"]["scale"], at.field("scale"), &mut findings);
    });
    each_version(crd, "additionalPrinterColumns", "additionalPrinterColumns", |version, at| {
        for (index, found) in items(version, "additionalPrinterColumns").iter().enumerate() {
            column(found, at.index(index), &mut findings);
        }
    });
    conversion::validate(&spec["conversion"], &mut findings);
    stored_versions(crd, &mut findings);
    if is_true(spec, "preserveUnknownFields") {
        let why =
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        findings.invalid(SPEC.field("preserveUnknownFields"), &spec["preserveUnknownFields"], why);
    }
    findings.done()
}

pub(super) fn is_established(crd: &Value) -> bool {
    let mut conditions = items(&crd["status"], "conditions").iter();
    conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

pub(super) fn validate_update(new: &Value, old: &Value) -> Causes {
    let mut findings = Findings::default();
    let (spec, before) = (&new["spec"], &old["spec"]);
    if is_established(old) {
        findings.immutable(SPEC.field("scope"), &spec["scope"], &before["scope"]);
        findings.immutable(SPEC.field("names.kind"), &spec["names"]["kind"], &before["names"]["kind"]);
        conversion::validate_update(&spec["conversion"], &before["conversion"], &mut findings);
    }
    findings.immutable(SPEC.field("group"), &spec["group"], &before["group"]);
    findings.immutable(SPEC.field("names.plural"), &spec["names"]["plural"], &before["names"]["plural"]);
    findings.extend(approval::validate(new, Some(old)));
    findings.done()
}

pub(super) fn validate_status(new: &Value, _old: &Value) -> Causes {
    let mut findings = Findings::default();
    resource_names(&new["status"]["acceptedNames"], Path::root("status.acceptedNames"), &mut findings);
    findings.done()
}

fn group(group: &str, findings: &mut Findings) {
    let (at, faults) = (SPEC.field("group"), names::dns1123_subdomain(group));
    if group.is_empty() {
        findings.required(at, "");
    } else if !faults.is_empty() {
        findings.invalid(at, group, &faults.join(","));
    } else if !group.contains('.') {
        findings.invalid(at, group, "should be a domain with at least one dot");
    }
}

fn label(name: &str, at: Path<'_>, findings: &mut Findings) {
    let faults = names::dns1035_label(name);
    if !faults.is_empty() {
        findings.invalid(at, name, &faults.join(","));
    }
}

fn versions(versions: &[Value], findings: &mut Findings) {
    for (index, version) in versions.iter().enumerate() {
        let at = VERSIONS.index(index);
        if !has(&version["schema"], "openAPIV3Schema") {
            findings.required(at.field("schema.openAPIV3Schema"), "");
        }
        label(text(version, "name"), at.field("name"), findings);
        let Some(warning) = version["deprecationWarning"].as_str() else { continue };
        let why = match warning.len() {
            _ if !is_true(version, "deprecated") => "can only be set for deprecated versions",
            0 => "must not be an empty string",
            257.. => "must be <= 256 characters long",
            _ if warning.contains(char::is_control) => "must only contain printable UTF-8 characters",
            _ => continue,
        };
        findings.invalid(at.field("deprecationWarning"), warning, why);
    }
    if versions.iter().map(|version| text(version, "name")).collect::<BTreeSet<_>>().len() < versions.len() {
        findings.invalid(VERSIONS, Shown::Omitted, "must contain unique version names");
    }
    if versions.iter().filter(|version| is_true(version, "storage")).count() != 1 {
        findings.invalid(VERSIONS, Shown::Omitted, "must have exactly one version marked as storage version");
    }
}

fn resource_names(names: &Value, at: Path<'_>, findings: &mut Findings) {
    let given = |field: &'static str| Some((field, text(names, field))).filter(|(_, name)| !name.is_empty());
    for (field, name) in ["plural", "singular"].into_iter().filter_map(given) {
        label(name, at.field(field), findings);
    }
    for (field, name) in ["kind", "listKind"].into_iter().filter_map(given) {
        let faults = names::dns1035_label(&name.to_ascii_lowercase()).join(",");
        if !faults.is_empty() {
            findings.invalid(
                at.field(field),
                name,
                &format!("may have mixed case, but should otherwise match: {faults}"),
            );
        }
    }
    if given("kind").is_some() && names["kind"] == names["listKind"] {
        findings.invalid(at.field("listKind"), &names["listKind"], "kind and listKind may not be the same");
    }
    for field in ["shortNames", "categories"] {
        for (index, name) in items(names, field).iter().filter_map(Value::as_str).enumerate() {
            label(name, at.field(field).index(index), findings);
        }
    }
}

fn scale(scale: &Value, at: Path<'_>, findings: &mut Findings) {
    if scale.is_null() {
        return;
    }
    let fields: [(&str, &[&str], &str); 3] = [
        ("specReplicasPath", &[".spec."], ".spec"),
        ("statusReplicasPath", &[".status."], ".status"),
        ("labelSelectorPath", &[".spec.", ".status."], "either .spec or .status"),
    ];
    for (field, prefixes, shown) in fields {
        match text(scale, field) {
            "" if field == "labelSelectorPath" => {}
            "" => findings.required(at.field(field), ""),
            path if !path.starts_with('.') => findings.invalid(at.field(field), path, NO_JSON_PATH),
            path if prefixes.iter().any(|prefix| path.starts_with(prefix)) => {}
            path => findings.invalid(at.field(field), path, &format!("should be a json path under {shown}")),
        }
    }
}

fn column(column: &Value, at: Path<'_>, findings: &mut Findings) {
    let one_of = |known: &[&str]| format!("must be one of {}", known.join(","));
    if text(column, "name").is_empty() {
        findings.required(at.field("name"), "");
    }
    match text(column, "type") {
        "" => findings.required(at.field("type"), &one_of(&COLUMN_TYPES)),
        ty if COLUMN_TYPES.contains(&ty) => {}
        ty => findings.invalid(at.field("type"), ty, &one_of(&COLUMN_TYPES)),
    }
    let format = text(column, "format");
    if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
        findings.invalid(at.field("format"), format, &one_of(&COLUMN_FORMATS));
    }
    match text(column, "jsonPath") {
        "" => findings.required(at.field("JSONPath"), ""),
        path if path.starts_with('.') => {}
        path => findings.invalid(at.field("JSONPath"), path, NO_JSON_PATH),
    }
}

fn stored_versions(crd: &Value, findings: &mut Findings) {
    let (stored, at) = (items(&crd["status"], "storedVersions"), Path::root("status.storedVersions"));
    if stored.is_empty() {
        findings.invalid(at, &Value::Null, "must have at least one stored version");
    }
    let known: BTreeSet<&str> = items(&crd["spec"], "versions").iter().map(|version| text(version, "name")).collect();
    for (index, name) in stored.iter().filter_map(Value::as_str).enumerate().filter(|(_, name)| !known.contains(name)) {
        let why = format!(
            "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
        );
        findings.invalid(at.index(index), name, &why);
    }
}
