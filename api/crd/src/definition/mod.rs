//! Validation of the schemas in a CustomResourceDefinition, in Kubernetes' words. Everything else about a definition is judged in
//! `api/kinds`.

mod defaults;
mod keywords;
mod list_types;
mod rules;
mod selectable_fields;
mod structure;
mod walk;

use api_json::Value;
use api_kinds::Causes;
use api_kinds::apiextensions::{each_schema, each_selectable_fields};
use api_kinds::findings::Findings;
use api_kinds::path::{Path, has, items};

use crate::nesting;
use crate::structural::Node;

/// Findings about the schemas of a definition. Versions that are as in the `old` definition were judged before.
pub fn validate_schemas(crd: &Value, old: Option<&Value>) -> Causes {
    if let Some(cause) = nesting::validate(crd) {
        return vec![cause];
    }
    let mut findings = Findings::default();
    let known = old.map(|old| items(&old["spec"], "versions")).unwrap_or_default();
    each_schema(crd, |version, at| {
        if let Some(schema) = version["schema"].get("openAPIV3Schema").filter(|_| !known.contains(version)) {
            findings.extend(validate(schema, has(&version["subresources"], "status"), at.field("openAPIV3Schema")));
        }
    });
    each_selectable_fields(crd, |version, at| {
        selectable_fields::validate(version, at, &mut findings);
    });
    findings.done()
}

fn validate(schema: &Value, has_status: bool, at: Path<'_>) -> Causes {
    let mut findings = Findings::default();
    keywords::validate_root(schema, has_status, at, &mut findings);
    structure::validate(schema, at, &mut findings);
    keywords::validate(schema, at, &mut findings);
    // Defaults and rules have a meaning only in a sound schema.
    if findings.is_empty() {
        let root = Node::root(schema);
        rules::validate_compiled(&root, at, &mut findings);
        if findings.is_empty() {
            defaults::validate(&root, at, &mut findings);
        }
    }
    findings.done()
}
