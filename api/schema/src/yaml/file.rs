//! The reader of files that people write: manifests and settings.
//!
//! Go's reader stops after the first document, and takes the last of two equal keys. So it loses a
//! part of two files that were joined. This one reads every document, and refuses a repeated key.

use std::collections::HashMap;

use api_json::Value;

use super::document::{self, Content, Document};
use super::{Decoder, EncodingError, PlainScalars, YamlError, encoding};
use crate::parsed::clipped;

/// A document of a file.
#[derive(Clone, Debug, PartialEq)]
pub struct FileDocument {
    /// The line where its content begins.
    pub line: usize,
    pub value: Value,
}

/// Reads all documents of a file that are not empty.
///
/// # Errors
/// With what is wrong, and in which line of the file.
pub fn read_documents(
    file: &[u8],
    plain_scalars: PlainScalars,
) -> Result<Vec<FileDocument>, YamlError> {
    let text = text_of(file)?;
    let mut events = document::events(&text);

    let mut documents = Vec::new();
    loop {
        let document = Document::next(&mut events).map_err(YamlError::Syntax)?;
        let Some(root) = document.root else { return Ok(documents) };
        refuse_repeated_keys(&document)?;
        let value = Decoder::new(&document, plain_scalars).value(root)?;
        if !value.is_null() {
            documents.push(FileDocument { line: document.nodes[root].line, value });
        }
    }
}

/// Reads a file of settings, which has one document. A file without any gives null.
///
/// # Errors
/// As [`read_documents`], and for a second document.
pub fn read_settings(file: &[u8], plain_scalars: PlainScalars) -> Result<Value, YamlError> {
    let mut documents = read_documents(file, plain_scalars)?.into_iter();
    let first = documents.next();
    if let Some(second) = documents.next() {
        return Err(YamlError::SecondDocument { line: second.line });
    }
    Ok(first.map_or(Value::Null, |document| document.value))
}

/// The text of a file. Files that were joined have brought their byte order marks along, each at
/// the start of a line.
pub(super) fn text_of(file: &[u8]) -> Result<String, YamlError> {
    let text = encoding::decode(file).map_err(|error| match error {
        EncodingError::ControlCharacter { line } => {
            YamlError::Syntax(format!("line {line}: {error}"))
        }
        EncodingError::NotText(_) => YamlError::Encoding(error),
    })?;
    let lines = text.split_inclusive(['\n', '\r']);
    Ok(lines.map(|line| line.trim_start_matches('\u{feff}')).collect())
}

/// A key that overrides a merged one (`<<`) is not repeated: that is what merges are for.
fn refuse_repeated_keys(document: &Document<'_>) -> Result<(), YamlError> {
    for node in &document.nodes {
        let Content::Mapping(pairs) = &node.content else { continue };
        let mut lines = HashMap::with_capacity(pairs.len());
        for (key, _) in pairs {
            let line = document.nodes[*key].line;
            if let Content::Scalar(name) = &document.nodes[document.anchored(*key)].content
                && !name.is_merge()
                && let Some(first_line) = lines.insert(&*name.text, line)
            {
                let key = clipped(&name.text).to_owned();
                return Err(YamlError::RepeatedKey { line, key, first_line });
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn every_document_is_read_with_its_line() {
        for (text, lines) in [
            ("a: 1\n---\nb: 2\n", [1, 3]),
            ("a: 1\r---\rb: 2\r", [1, 3]),
            ("a: 1\r\n...\r\nb: 2", [1, 3]),
            ("\u{feff}a: 1\n---\n\u{feff}b: 2\n", [1, 3]),
            ("a: 1\n\u{feff}---\nb: 2\n", [1, 3]),
            ("---\n# none\n---\na: 1\n...\n--- # next\n\nb: 2\n---\n", [4, 8]),
        ] {
            let expected = [
                FileDocument { line: lines[0], value: json!({"a": 1}) },
                FileDocument { line: lines[1], value: json!({"b": 2}) },
            ];
            let documents = read_documents(text.as_bytes(), PlainScalars::Typed);
            assert_eq!(documents.unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn settings_may_have_merges_and_empty_documents() {
        for (text, expected) in [
            ("", Value::Null),
            ("# none\n---\n", Value::Null),
            ("---\n---\na: 1\n---\n# b: 2\n", json!({"a": 1})),
            ("a: &x {k: 1}\nb:\n  <<: *x\n  k: 2\n", json!({"a": {"k": 1}, "b": {"k": 2}})),
            ("{\n\t\"a\": \"\\ud83d\\ude00\\/\"\n}", json!({"a": "\u{1f600}/"})),
        ] {
            let value = read_settings(text.as_bytes(), PlainScalars::Typed);
            assert_eq!(value.unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn what_would_be_lost_is_refused_with_its_line() {
        for (text, expected) in [
            ("a: 1\nb: 2\n\u{feff}a:\n  - 3\n", "line 3: key \"a\" is already set at line 1"),
            ("a:\n- b: 1\n  'b': 1\n", "line 3: key \"b\" is already set at line 2"),
            ("a: 1\n---\n# more\nb: 2\n", "line 4: a second document begins"),
            ("a: 1\n---\nb: c: d\n", "line 3: mapping values are not allowed"),
            ("a: 1\nb: \u{1b}[0m\n", "line 2: control characters"),
            ("a: &x 1\n---\nb: *x\n", "line 3: unknown anchor"),
            ("{\"a\": 1}\n{\"b\": 2}\n", "line 2: "),
        ] {
            let error = read_settings(text.as_bytes(), PlainScalars::Text).unwrap_err().to_string();
            assert!(error.starts_with(&format!("yaml: {expected}")), "{text:?}: {error}");
        }
    }
}
