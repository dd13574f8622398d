//! Settings of a kubeconfig that stand in it or in a file of their own.

use std::path::Path;

use anyhow::{Context, Result};
use api_json::Value;
use api_kinds::path::text;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

/// What `<field>-data` holds, or the file that `<field>` names.
pub(super) fn content(kubeconfig: &Path, entry: &Value, field: &str) -> Result<Option<Bytes>> {
    let bytes = match (text(entry, &format!("{field}-data")), text(entry, field)) {
        ("", "") => return Ok(None),
        ("", file) => std::fs::read(kubeconfig.with_file_name(file)).with_context(|| format!("reading {file}"))?,
        (data, _) => STANDARD.decode(data).with_context(|| format!("{field}-data"))?,
    };
    Ok(Some(bytes.into()))
}
