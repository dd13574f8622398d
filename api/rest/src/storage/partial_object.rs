//! Partial objects: for a write that changes little, most of a stored object is copied as text.

use std::fmt;

use api_json::{Map, RawJson, Text, Value, write_string};
use api_kinds::Kind;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};

use super::codec::{self, EncodedObject, Undecoded};
use crate::Status;

/// An object of metadata, spec and status, whose kind has one version.
pub(crate) struct PartialObject<'a> {
    /// Without managedFields, and with only the wanted fields of the spec.
    pub(crate) decoded: Value,
    managers: Option<RawJson<'a>>,
    /// The other fields of the spec, without braces.
    spec: Vec<u8>,
}

impl<'a> PartialObject<'a> {
    pub(crate) fn decode(stored: &'a [u8], wanted: &[&str]) -> api_json::Result<Self> {
        let Parts { metadata, spec, status } = api_json::from_slice(stored)?;

        let mut decoded_metadata = Map::with_capacity(metadata.0.len());
        let mut managers = None;
        for (name, text) in metadata.0 {
            match name.as_str() {
                "managedFields" => managers = Some(text),
                _ => drop(decoded_metadata.insert(name, api_json::from_str(text.get())?)),
            }
        }

        let mut decoded_spec = Map::new();
        let mut rest = Vec::with_capacity(stored.len());
        for (name, text) in spec.0 {
            if wanted.contains(&name.as_str()) {
                decoded_spec.insert(name, api_json::from_str(text.get())?);
                continue;
            }
            if !rest.is_empty() {
                rest.push(b',');
            }
            write_string(&name, &mut rest);
            rest.push(b':');
            rest.extend_from_slice(text.get().as_bytes());
        }

        let parts = [("metadata", decoded_metadata), ("spec", decoded_spec), ("status", status)];
        let decoded = parts
            .into_iter()
            .map(|(name, part)| (name, Value::Object(part)))
            .collect::<Map>()
            .into();
        Ok(Self { decoded, managers, spec: rest })
    }

    /// Serializes the whole object, with `changed` in place of [`PartialObject::decoded`].
    pub(crate) fn encode(&self, kind: &Kind, changed: &Value) -> Result<EncodedObject, Status> {
        let managers = self.managers.map(|text| text.get().as_bytes());
        codec::serialize(kind, changed, Undecoded { managers, spec: &self.spec })
    }
}

#[derive(Deserialize)]
struct Parts<'a> {
    #[serde(borrow)]
    metadata: RawFields<'a>,
    #[serde(borrow, default)]
    spec: RawFields<'a>,
    #[serde(default)]
    status: Map,
}

/// The fields of an object in their order, each as text. It is its own visitor.
#[derive(Default)]
struct RawFields<'a>(Vec<(Text, RawJson<'a>)>);

impl<'de: 'a, 'a> Deserialize<'de> for RawFields<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::with_capacity(16)))
    }
}

impl<'de: 'a, 'a> Visitor<'de> for RawFields<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut access: A) -> Result<Self, A::Error> {
        while let Some(field) = access.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;
    use api_kinds::pod::POD;

    use super::*;

    #[test]
    fn a_change_of_the_part_is_the_same_change_of_the_whole() {
        let managers = json!([{"manager": "]},\"spec", "fieldsV1": {"k:{\"name\":\"c\"}": {}}}]);
        for (metadata, spec) in [
            (json!({"name": "a"}), json!({})),
            (json!({"name": "a"}), json!({"nodeName": ""})),
            (json!({"name": "a"}), json!({"a": {"$serde_json::private::RawValue": "x"}})),
            (
                json!({"name": "a", "managedFields": managers, "uid": "u"}),
                json!({"a\"": "\u{e9}}", "nodeName": "", "b": [1]}),
            ),
            (
                json!({"name": "a", "labels": {"managedFields": "x"}}),
                json!({"containers": [{"nodeName": "other"}]}),
            ),
        ] {
            let mut whole = json!({"kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": spec, "status": {"phase": "Pending"}});
            let stored = whole.to_string();
            let partial = PartialObject::decode(stored.as_bytes(), &["nodeName"]).unwrap();
            let encoded = |part: &Value| {
                api_json::from_slice::<Value>(&partial.encode(&POD, part).unwrap().json).unwrap()
            };
            assert_eq!(encoded(&partial.decoded), whole);
            let mut part = partial.decoded.clone();
            for object in [&mut whole, &mut part] {
                object["spec"]["nodeName"] = "n".into();
                object["metadata"]["labels"]["zone"] = "z".into();
                object["status"]["phase"] = "Running".into();
            }
            assert_eq!(encoded(&part), whole);
        }
    }
}
