//! The fields in which two objects differ.

use api_json::Value;

/// The paths of the fields that differ: `spec.replicas`, `status.conditions[0].reason`.
pub(crate) fn fields(old: &Value, new: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    collect(old, new, "", &mut paths);
    paths
}

fn collect(old: &Value, new: &Value, path: &str, paths: &mut Vec<String>) {
    match (old, new) {
        _ if old == new => {}
        (Value::Object(before), Value::Object(after)) => {
            for name in before.keys().chain(after.keys().filter(|name| !before.contains_key(name)))
            {
                let below =
                    if path.is_empty() { name.to_string() } else { format!("{path}.{name}") };
                collect(&old[name.as_str()], &new[name.as_str()], &below, paths);
            }
        }
        (Value::Array(before), Value::Array(after)) if before.len() == after.len() => {
            for (index, (before, after)) in before.iter().zip(after).enumerate() {
                collect(before, after, &format!("{path}[{index}]"), paths);
            }
        }
        _ => paths.push(path.to_owned()),
    }
}

/// A path without its indexes, so that equal findings about several items count as one.
pub(crate) fn without_indexes(path: &str) -> String {
    path.split('[').map(|part| part.split_once(']').map_or(part, |(_, rest)| rest)).collect()
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn paths_lead_to_what_differs() {
        let old = json!({"a": {"b": 1, "c": 2}, "d": [{"e": 1}], "f": [1], "g": null});
        let new = json!({"a": {"c": 2, "h": 3}, "d": [{"e": 2}], "f": [1, 2]});
        assert_eq!(fields(&old, &new), ["a.b", "a.h", "d[0].e", "f"]);
        assert_eq!(without_indexes("a[10].b[2]"), "a.b");
    }
}
