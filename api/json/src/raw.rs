//! A value's span in a JSON text, for readers that copy or hash the value without decoding it.
//!
//! serde_json's `RawValue` reads its text twice. It also refuses an object whose first key is
//! [`TOKEN`], so one user's object would fail everybody's lists.

use std::fmt;

use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The name of the struct for which serde_json's parser returns a span, and whose field its writer
/// copies. serde_json does not export it; the tests below fail if it changes.
const TOKEN: &str = "$serde_json::private::RawValue";

/// One well-formed value, borrowed from the text that it was read from. Only JSON text can be read
/// into it, or written from it.
#[derive(Clone, Copy, Debug)]
pub struct RawJson<'a>(&'a str);

impl<'a> RawJson<'a> {
    /// The value's text, without the whitespace around it.
    pub fn get(self) -> &'a str {
        self.0
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for RawJson<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(TOKEN, SpanVisitor).map(Self)
    }
}

struct SpanVisitor;

impl<'de> Visitor<'de> for SpanVisitor {
    type Value = &'de str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    /// The parser presents the span as the only field of a map.
    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<&'de str, A::Error> {
        let (IgnoredAny, span) = fields.next_entry()?.ok_or_else(|| Error::missing_field(TOKEN))?;
        Ok(span)
    }
}

impl Serialize for RawJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct(TOKEN, 1)?;
        fields.serialize_field(TOKEN, self.0)?;
        fields.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_is_read_and_written_as_its_text() {
        let with_token = format!(r#"{{"{TOKEN}": {{"{TOKEN}":"1"}}}}"#);
        let values = ["null", "-1.50", r#""a\"\u00e9""#, r#"[ {"a": []} ]"#, &with_token];
        let text = format!("[ {} ]", values.join(" , "));

        let read: Vec<RawJson<'_>> = crate::from_slice(text.as_bytes()).unwrap();

        assert_eq!(read.iter().map(|raw| raw.get()).collect::<Vec<_>>(), values);
        assert_eq!(crate::to_string(&read).unwrap(), format!("[{}]", values.join(",")));
    }

    #[test]
    fn a_malformed_value_is_refused() {
        for text in ["", "{", "[1,]", r#"{"a"}"#, "1 2"] {
            assert!(crate::from_str::<RawJson<'_>>(text).is_err(), "{text}");
        }
    }
}
