//! Output formats of commands: a table, JSON, YAML.

use std::str::FromStr;

use api_json::Value;
use trireme_process::say;

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// A table, for people.
    Table,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

impl FromStr for Output {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "table" | "wide" | "text" => Ok(Self::Table),
            "json" => Ok(Self::Json),
            "yaml" => Ok(Self::Yaml),
            _ => Err("one of table, json, yaml".to_owned()),
        }
    }
}

impl Output {
    /// Prints a value as JSON or YAML; false when the command has to print a table.
    pub fn value(self, value: &Value) -> bool {
        match self {
            Self::Table => return false,
            Self::Json => say!("{value:#}"),
            Self::Yaml => say!("{}", yaml(value, 0).trim_end()),
        }
        true
    }
}

/// A value as YAML. Scalars are written as in JSON, which YAML reads alike.
fn yaml(value: &Value, indent: usize) -> String {
    let pad = "  ".repeat(indent);
    match value {
        Value::Object(fields) if !fields.is_empty() => fields
            .iter()
            .map(|(name, value)| match nested(value) {
                true => format!("{pad}{name}:\n{}", yaml(value, indent + 1)),
                false => format!("{pad}{name}: {value}\n"),
            })
            .collect(),
        Value::Array(items) if !items.is_empty() => items
            .iter()
            .map(|item| match nested(item) {
                true => format!("{pad}- {}", yaml(item, indent + 1).trim_start()),
                false => format!("{pad}- {item}\n"),
            })
            .collect(),
        scalar => format!("{pad}{scalar}\n"),
    }
}

fn nested(value: &Value) -> bool {
    match value {
        Value::Object(fields) => !fields.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn yaml_reads_back_as_the_same() {
        let value = json!({"a": 1, "b": [], "c": [{"d": "x: y", "e": null}, 2], "f": {"g": true}, "h": {}});
        let read = api_schema::parse::yaml(yaml(&value, 0).as_bytes()).unwrap().value;
        assert_eq!(read, value, "{}", yaml(&value, 0));
    }
}
