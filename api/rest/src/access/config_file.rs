//! kube-apiserver's configuration files: YAML or JSON with a kind.

use api_kinds::path::{remove, text};
use serde::de::DeserializeOwned;

/// Reads a file of a kind, in any version of an API group.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8], group: &str, kind: &str) -> Result<T, String> {
    let mut file = api_schema::parse::yaml(bytes).map_err(|error| error.to_string())?.value;
    if text(&file, "kind") != kind || text(&file, "apiVersion").split('/').next() != Some(group) {
        return Err(format!("expected apiVersion {group}/v1 and kind {kind}"));
    }
    for field in ["apiVersion", "kind", "metadata"] {
        remove(&mut file, field);
    }
    api_json::from_value(file).map_err(|error| error.to_string())
}
