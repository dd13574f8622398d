//! Values with only some of their fields. Skipping text is several times cheaper than building its
//! values.

use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::map::Map;
use crate::value::{Text, Value};

/// The part of a value that a reader needs.
#[derive(Clone, Copy, Debug)]
pub enum Fields {
    All,
    /// These fields of an object, or of each object in a list.
    Only(&'static [(&'static str, Fields)]),
}

impl Fields {
    /// Reads this part of a JSON text.
    ///
    /// # Errors
    /// When the bytes are not JSON, or [`Fields::Only`] meets a string, number or boolean.
    pub fn read(self, bytes: &[u8]) -> serde_json::Result<Value> {
        let text = str::from_utf8(bytes).map_err(Error::custom)?;
        self.deserialize(&mut serde_json::Deserializer::from_str(text))
    }
}

impl<'de> DeserializeSeed<'de> for Fields {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self {
            Self::All => Value::deserialize(deserializer),
            Self::Only(wanted) => deserializer.deserialize_any(OnlyVisitor(wanted)),
        }
    }
}

struct OnlyVisitor(&'static [(&'static str, Fields)]);

impl<'de> Visitor<'de> for OnlyVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object, or a list of objects")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut source: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = source.next_element_seed(Fields::Only(self.0))? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut source: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(wanted) = source.next_key_seed(NameSeed(self.0))? {
            match wanted {
                Some((name, fields)) => {
                    drop(map.insert(Text::from(name), source.next_value_seed(fields)?));
                }
                None => drop(source.next_value::<IgnoredAny>()?),
            }
        }
        Ok(Value::Object(map))
    }
}

/// Looks a field's name up without copying it.
struct NameSeed(&'static [(&'static str, Fields)]);

impl<'de> DeserializeSeed<'de> for NameSeed {
    type Value = Option<(&'static str, Fields)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for NameSeed {
    type Value = Option<(&'static str, Fields)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|(wanted, _)| *wanted == name).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::Fields::{All, Only};
    use crate::json;

    #[test]
    fn only_the_named_fields_are_read() {
        let fields = Only(&[("a", All), ("b", Only(&[("c", All)]))]);
        for (text, expected) in [
            (r#"{"x":[{}],"a":{"x":1}}"#, Some(json!({"a": {"x": 1}}))),
            (r#"{"b":[{"c":1,"d":2},{"d":3},null]}"#, Some(json!({"b": [{"c": 1}, {}, null]}))),
            (r#"{"\u0061":1,"b":{"c":[2]}}"#, Some(json!({"a": 1, "b": {"c": [2]}}))),
            (r#"{"b":1}"#, None),
            (r#"{"x":["#, None),
        ] {
            assert_eq!(fields.read(text.as_bytes()).ok(), expected, "{text}");
        }
    }
}
