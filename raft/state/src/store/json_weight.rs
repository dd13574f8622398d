//! The weighted size of a JSON object, found in one pass and without allocating.
//!
//! It reads the compact JSON that the API stores. Any other bytes give some number, and no panic.

use std::ops::Range;

use crate::entry::managed_fields;

/// What a part of an object takes in memory once it is decoded.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    /// For each value in it. A list or a map counts twice, because it allocates.
    value_bytes: u64,
    /// For each byte of its JSON.
    text_copies: u64,
    /// The fields that weigh differently. Of a list, these are its items' fields.
    fields: &'static [(&'static str, Weight)],
}

impl Weight {
    pub(super) const NOTHING: Self = Self::new(0, 0);

    pub(super) const fn new(value_bytes: u64, text_copies: u64) -> Self {
        Self { value_bytes, text_copies, fields: &[] }
    }

    pub(super) const fn only(fields: &'static [(&'static str, Self)]) -> Self {
        Self::NOTHING.except(fields)
    }

    pub(super) const fn except(self, fields: &'static [(&'static str, Self)]) -> Self {
        Self { fields, ..self }
    }

    /// The weighted size of an object.
    pub(super) fn of(self, json: &[u8]) -> u64 {
        // Where only the named fields weigh, nothing after the last of them is read.
        let named_max = if self.value_bytes == 0 { self.fields.len() } else { usize::MAX };
        Scanner { json, at: 0, managed_fields: managed_fields::find(json).unwrap_or_default() }.map(self, named_max)
    }
}

struct Scanner<'a> {
    json: &'a [u8],
    at: usize,
    /// They weigh nothing, and would take half of the time.
    managed_fields: Range<usize>,
}

impl<'a> Scanner<'a> {
    fn value(&mut self, weight: Weight) -> u64 {
        if weight.fields.is_empty() {
            return self.uniform(weight);
        }
        if !self.skip(b'[') {
            return self.map(weight, usize::MAX);
        }
        let mut bytes = self.map(weight, usize::MAX);
        while self.skip(b',') {
            bytes += self.map(weight, usize::MAX);
        }
        self.skip(b']');
        bytes
    }

    fn map(&mut self, weight: Weight, mut named_max: usize) -> u64 {
        if !self.skip(b'{') {
            return self.uniform(weight);
        }
        let mut bytes = 2 * weight.value_bytes;
        while named_max > 0 && self.skip(b'"') {
            let name = self.rest_of_string();
            self.skip(b':');
            if let Some((_, own)) = weight.fields.iter().find(|(known, _)| known.as_bytes() == name) {
                named_max -= 1;
                bytes += self.value(*own);
            } else {
                bytes += self.uniform(weight);
            }
            if self.at == self.managed_fields.start {
                self.at = self.managed_fields.end;
            }
            self.skip(b',');
        }
        self.skip(b'}');
        bytes
    }

    /// A value in which all parts weigh the same.
    fn uniform(&mut self, weight: Weight) -> u64 {
        let start = self.at;
        let mut values = 1;
        let mut depth = 0_usize;
        while let Some(&byte) = self.json.get(self.at) {
            if depth == 0 && matches!(byte, b',' | b'}' | b']') {
                break;
            }
            self.at += 1;
            match byte {
                b'"' => _ = self.rest_of_string(),
                b',' => values += 1,
                b'{' | b'[' if !self.skip(b'}') && !self.skip(b']') => {
                    depth += 1;
                    // The allocation, and the first value in it.
                    values += 2;
                }
                b'}' | b']' => depth -= 1,
                _ => {}
            }
        }
        values * weight.value_bytes + (self.at - start) as u64 * weight.text_copies
    }

    /// Reads up to the closing quote, and skips that.
    fn rest_of_string(&mut self) -> &'a [u8] {
        let start = self.at;
        while let Some(length) = self.json.get(self.at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
            self.at += length;
            if self.skip(b'"') {
                return &self.json[start..self.at - 1];
            }
            self.at += 2;
        }
        self.at = self.json.len();
        &[]
    }

    fn skip(&mut self, byte: u8) -> bool {
        let is_next = self.json.get(self.at) == Some(&byte);
        self.at += usize::from(is_next);
        is_next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES_OF_B: Weight = Weight::only(&[("a", Weight::only(&[("b", Weight::new(1, 0))]))]);

    #[test]
    fn only_values_at_the_named_path_weigh() {
        for (json, expected) in [
            (r#"{"b":[1,2],"a":{"c":{"b":1}}}"#, 0),
            (r#"{"x":"\"a\":{,\\","a":{"b":"[,]"}}"#, 1),
            (r#"{"a":{"c":1,"managedFields":[{"b":1}],"b":1}}"#, 1),
            (r#"{"a":{"b":[1,{},[]]}}"#, 5),
            (r#"{"a":[{"b":1},{},null,{"c":[],"b":{"d":2}}]}"#, 4),
        ] {
            assert_eq!(VALUES_OF_B.of(json.as_bytes()), expected, "{json}");
            for length in 0..json.len() {
                assert!(VALUES_OF_B.of(&json.as_bytes()[..length]) <= expected + 2, "{json} cut at {length}");
            }
        }
    }
}
