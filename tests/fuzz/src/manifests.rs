//! Objects of many kinds, as seeds.

use api_json::Value;
use api_kinds::{Kind, registry};

const FILES: [&str; 3] = [
    include_str!("../../../api/kinds/tests/manifests/extensions.yaml"),
    include_str!("../../../api/kinds/tests/manifests/platform.yaml"),
    include_str!("../../../api/kinds/tests/manifests/shop.yaml"),
];

/// Each document as YAML and as an object.
pub(crate) fn all() -> impl Iterator<Item = (&'static str, Value)> {
    let documents = FILES.into_iter().flat_map(|file| file.split("\n---\n"));
    let parsed = documents
        .filter_map(|text| Some((text, api_schema::parse::yaml(text.as_bytes()).ok()?.value)));
    parsed.filter(|(_, object)| kind_of(object).is_some())
}

pub(crate) fn kind_of(object: &Value) -> Option<&'static Kind> {
    registry::by_kind(object["apiVersion"].as_str()?, object["kind"].as_str()?)
}
