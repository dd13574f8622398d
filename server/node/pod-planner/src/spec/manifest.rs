//! The manifest of a static pod. No master sees it before it runs, so the node defaults and validates it.

use api_json::{Value, json};
use api_kinds::path::{default_text, remove, text};
use api_kinds::pod::POD;
use api_schema::{FieldValidation, Format, Schema, decode, fill_zero_values};

/// The pod of a manifest in YAML or JSON, on a node.
///
/// # Errors
/// Says what is wrong with it.
pub fn static_pod(manifest: &[u8], node: &str, uid: &str) -> Result<Value, String> {
    let schema = Schema::of(&POD).ok_or("the schema of pods is missing")?;
    let mut pod =
        decode(schema, manifest, Format::Yaml, FieldValidation::Strict).map_err(|error| error.to_string())?.object;
    if pod["kind"] != "Pod" {
        return Err("its kind is not Pod".to_owned());
    }
    let metadata = &mut pod["metadata"];
    metadata["name"] = format!("{}-{node}", text(metadata, "name")).into();
    metadata["uid"] = uid.into();
    metadata["annotations"]["kubernetes.io/config.source"] = "file".into();
    default_text(metadata, "namespace", "default");
    remove(metadata, "resourceVersion");
    pod["spec"]["nodeName"] = node.into();
    pod["spec"]["tolerations"] = json!([{"operator": "Exists", "effect": "NoExecute"}]);
    pod["status"] = json!({});
    (POD.strategy.default)(&mut pod);
    fill_zero_values(schema, &mut pod);
    match api_kinds::meta::validate(&POD, &pod).into_iter().chain((POD.strategy.validate)(&pod)).next() {
        Some(cause) => Err(format!("{}: {}", cause.field, cause.message)),
        None => Ok(pod),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_defaulted_or_refused() {
        let read = |rest: &str| static_pod(format!("apiVersion: v1\nkind: Pod\n{rest}").as_bytes(), "n", "u");
        let pod = read("metadata: {name: p}\nspec: {containers: [{name: c, image: i}]}").unwrap();
        assert_eq!((text(&pod["metadata"], "name"), text(&pod["spec"], "restartPolicy")), ("p-n", "Always"));
        for (manifest, field) in [
            ("metadata: {name: p}", "spec.containers"),
            ("metadata: {name: ../p}", "metadata.name"),
            ("spec: 1", "spec"),
        ] {
            assert!(read(manifest).unwrap_err().contains(field), "{manifest}");
        }
    }
}
