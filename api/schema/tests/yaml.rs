//! Texts that Kubernetes' own reader of YAML was given (`recorded/yaml.jsonl`), read alike.
//!
//! A line holds a text, the JSON that came of it or the error, and what strict reading says of it.

use api_json::Value;
use api_schema::{parse, set_twice};
use serde::Deserialize;

#[derive(Deserialize)]
struct Recorded {
    text: String,
    json: Option<Value>,
    #[serde(default)]
    error: String,
    #[serde(default)]
    strict: String,
}

/// What differs; `None` when nothing does.
fn difference(recorded: &Recorded) -> Option<String> {
    match (parse::yaml(recorded.text.as_bytes()), &recorded.json) {
        (Err(_), None) => None,
        (Err(error), Some(json)) => Some(format!("{json} became: {error}")),
        (Ok(read), None) if recorded.error.is_empty() && read.value.is_null() => None,
        (Ok(read), None) => Some(format!("{:?} became: {}", recorded.error, read.value)),
        (Ok(read), Some(json)) if read.value != *json => {
            Some(format!("{json} became: {}", read.value))
        }
        (Ok(read), Some(_)) => {
            let strict = if read.duplicates.is_empty() {
                String::new()
            } else {
                set_twice(&read.duplicates)
            };
            (strict != recorded.strict).then(|| format!("{:?} became: {strict:?}", recorded.strict))
        }
    }
}

#[test]
fn texts_are_read_as_kubernetes_reads_them() {
    let mut findings = Vec::new();
    for line in include_str!("recorded/yaml.jsonl").lines() {
        let recorded: Recorded = api_json::from_str(line).unwrap();
        findings.extend(
            difference(&recorded).map(|difference| format!("{:?}: {difference}", recorded.text)),
        );
    }
    assert!(findings.is_empty(), "{} differences:\n{}", findings.len(), findings.join("\n"));
}
