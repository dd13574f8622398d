//! Lenient decoding of webhooks' answers into structs: a value of the wrong type reads as the zero
//! of its field.
//!
//! The structs need `#[serde(default)]`. Their fields are texts, booleans, lists, maps, values and
//! structs. An `Option` holds a struct, and is `None` unless the value is an object.

use api_json::{Error, Result, Value};
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

/// Reads an answer. Unknown fields are ignored.
pub fn read<'a, T: Deserialize<'a> + Default>(answer: &'a Value) -> T {
    T::deserialize(Lenient(answer)).unwrap_or_default()
}

struct Lenient<'a>(&'a Value);

impl<'de> IntoDeserializer<'de, Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.0.as_bool().unwrap_or_default())
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.0.as_str().unwrap_or_default())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.0.is_object() { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor
            .visit_seq(SeqDeserializer::new(self.0.as_array().into_iter().flatten().map(Lenient)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let fields = self.0.as_object().into_iter().flatten();
        visitor.visit_map(MapDeserializer::new(
            fields.map(|(name, value)| (name.as_str(), Lenient(value))),
        ))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct enum identifier
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use api_json::json;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Answer {
        uid: String,
        allowed: bool,
        notes: BTreeMap<String, String>,
        items: Vec<Value>,
        inner: Option<Box<Answer>>,
    }

    #[test]
    fn a_wrong_value_reads_as_zero_and_spares_the_other_fields() {
        for wrong in [json!(null), json!(1.5)] {
            let answer = json!({"uid": wrong, "allowed": true, "notes": wrong, "items": wrong, "inner": wrong, "new": 1});
            assert_eq!(read::<Answer>(&answer), Answer { allowed: true, ..Answer::default() });
        }
        let answer: Answer = read(
            &json!({"uid": "u", "allowed": "true", "notes": {"a": 1}, "items": [null], "inner": {}}),
        );
        let notes = [("a".to_owned(), String::new())].into();
        let inner = Some(Box::default());
        assert_eq!(
            answer,
            Answer { uid: "u".to_owned(), allowed: false, notes, items: vec![Value::Null], inner }
        );
    }

    #[test]
    fn a_list_is_no_struct() {
        assert_eq!(read::<Answer>(&json!(["u", true])), Answer::default());
        assert_eq!(read::<Answer>(&json!({"uid": "u", "inner": ["u", true]})).inner, None);
    }
}
