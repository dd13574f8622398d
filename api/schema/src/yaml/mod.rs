//! YAML 1.1 as Kubernetes reads it (`sigs.k8s.io/yaml`): a document as the JSON that it stands
//! for.
//!
//! The parser knows only the grammar of YAML. This module decides the rest, because manifests rely
//! on it: what a plain word means (`0644` is 420, `on` is true), how other scalars become keys, and
//! that a merge overrides the fields before it.

mod document;
mod encoding;
mod file;
mod lines;
mod scalar;

use std::borrow::Cow;

use api_json::{Map, Value};

use self::document::{Content, Document, Scalar};
pub use self::encoding::{EncodingError, decode};
pub use self::file::{FileDocument, read_documents, read_settings};
pub use self::lines::{line_of, with_line};
use self::scalar::Resolved;
pub(crate) use self::scalar::whole;
use crate::parsed::{DEPTH_MAX, Duplicate, Parsed, STRAYS_MAX, clipped};

/// How scalars without quotes are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainScalars {
    /// Numbers, booleans, null or text, as YAML 1.1 has it.
    Typed,
    /// Text as it is written, or null: for settings, where `on` and `0123` are names like others.
    Text,
}

/// Why a body cannot be read as YAML.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum YamlError {
    #[error("yaml: {0}")]
    Encoding(EncodingError),
    /// The parser refuses the text.
    #[error("yaml: {0}")]
    Syntax(String),
    /// A node has no equivalent in JSON, or is nested too deeply.
    #[error("yaml: line {line}: {reason}")]
    Node { line: usize, reason: String },
    #[error("yaml: document contains excessive aliasing")]
    ExcessiveAliasing,
    /// Only in files: see [`read_documents`].
    #[error("yaml: line {line}: key {key:?} is already set at line {first_line}")]
    RepeatedKey { line: usize, key: String, first_line: usize },
    /// Only in files of settings: see [`read_settings`].
    #[error(
        "yaml: line {line}: a second document begins, but settings must be in one: remove the line \
         `---` or `...` before it"
    )]
    SecondDocument { line: usize },
}

/// Reads the first document and ignores what follows it, as Go does with a request. Files that
/// people write for Trireme need [`read_documents`] or [`read_settings`].
///
/// # Errors
/// With what is wrong, and in which line.
pub fn read(body: &[u8], plain_scalars: PlainScalars) -> Result<Parsed, YamlError> {
    let text = decode(body).map_err(YamlError::Encoding)?;
    let document = Document::next(&mut document::events(&text)).map_err(YamlError::Syntax)?;

    let mut decoder = Decoder::new(&document, plain_scalars);
    let value = match document.root {
        Some(root) => decoder.value(root)?,
        None => Value::Null,
    };
    Ok(Parsed { value, duplicates: decoder.duplicates })
}

/// The counts that limit the depth and the expansion of aliases, which is exponential in the worst
/// case.
#[derive(Default)]
struct Budget {
    depth: usize,
    nodes: usize,
    /// Nodes that were reached through an alias.
    aliased: usize,
    /// Characters that were reached through an alias, in bytes.
    aliased_bytes: usize,
    /// How many aliases are being followed.
    following: usize,
}

impl Budget {
    /// Goyaml's bound for documents that [`ALIASED_NODES_MAX`] admits: 99 of 100 nodes may come
    /// from aliases.
    fn has_too_many_aliases(&self) -> bool {
        self.nodes > 1000 && self.aliased * 100 > self.nodes * 99
    }
}

/// Text that aliases may add: as much as a body may have, and twice what can be stored.
const ALIASED_BYTES_MAX: usize = 3 << 20;
/// Nodes that aliases may add. A list of a hundred variables that a hundred containers share has
/// half as many.
const ALIASED_NODES_MAX: usize = 100_000;

struct Decoder<'d, 'text> {
    document: &'d Document<'text>,
    plain_scalars: PlainScalars,
    duplicates: Vec<Duplicate>,
    budget: Budget,
}

impl<'d, 'text> Decoder<'d, 'text> {
    fn new(document: &'d Document<'text>, plain_scalars: PlainScalars) -> Self {
        Self { document, plain_scalars, duplicates: Vec::new(), budget: Budget::default() }
    }

    fn value(&mut self, at: usize) -> Result<Value, YamlError> {
        self.spend(at)?;
        let document = self.document;
        let value = match &document.nodes[at].content {
            Content::Scalar(scalar) => {
                self.scalar(at, scalar)?.into_value().map_err(|why| self.error_at(at, &why))?
            }
            Content::Sequence(items) => {
                items.iter().map(|item| self.value(*item)).collect::<Result<_, _>>()?
            }
            Content::Mapping(pairs) => {
                let mut map = Map::with_capacity(pairs.len());
                self.fill(&mut map, pairs)?;
                Value::Object(map)
            }
            Content::Alias(anchored) => {
                self.through_alias(at, *anchored, |decoder| decoder.value(*anchored))?
            }
        };
        self.budget.depth -= 1;
        Ok(value)
    }

    /// Counts a node, and fails if a limit is exceeded.
    fn spend(&mut self, at: usize) -> Result<(), YamlError> {
        let budget = &mut self.budget;
        budget.depth += 1;
        budget.nodes += 1;
        if budget.following > 0 {
            budget.aliased += 1;
            if let Content::Scalar(scalar) = &self.document.nodes[at].content {
                budget.aliased_bytes += scalar.text.len();
            }
        }

        if budget.has_too_many_aliases()
            || budget.aliased > ALIASED_NODES_MAX
            || budget.aliased_bytes > ALIASED_BYTES_MAX
        {
            return Err(YamlError::ExcessiveAliasing);
        }
        if budget.depth > DEPTH_MAX { Err(self.error_at(at, "exceeded max depth")) } else { Ok(()) }
    }

    fn error_at(&self, at: usize, reason: &str) -> YamlError {
        YamlError::Node { line: self.document.nodes[at].line, reason: reason.to_owned() }
    }

    fn through_alias<T>(
        &mut self,
        alias: usize,
        anchored: usize,
        read: impl FnOnce(&mut Self) -> Result<T, YamlError>,
    ) -> Result<T, YamlError> {
        if self.document.holds(anchored, alias) {
            return Err(self.error_at(alias, "an anchor's value contains itself"));
        }
        self.budget.following += 1;
        let read = read(self)?;
        self.budget.following -= 1;
        Ok(read)
    }

    fn scalar(&self, at: usize, scalar: &'d Scalar<'text>) -> Result<Resolved<'d>, YamlError> {
        match self.plain_scalars {
            PlainScalars::Typed => scalar::resolve(scalar).map_err(|why| self.error_at(at, &why)),
            PlainScalars::Text if scalar.is_plain && matches!(&*scalar.text, "" | "~" | "null") => {
                Ok(Resolved::Null)
            }
            PlainScalars::Text => Ok(Resolved::Text(Cow::Borrowed(&*scalar.text))),
        }
    }

    /// Puts the fields of a mapping into a map, in their order: a merge overrides the fields before
    /// it.
    fn fill(&mut self, map: &mut Map, pairs: &'d [(usize, usize)]) -> Result<(), YamlError> {
        let document = self.document;
        for (key, value) in pairs {
            let Content::Scalar(scalar) = &document.nodes[document.anchored(*key)].content else {
                return Err(self.error_at(*key, "invalid map key: it is a mapping or a sequence"));
            };
            if self.budget.following > 0 || document.anchored(*key) != *key {
                self.budget.aliased_bytes += scalar.text.len();
            }
            if scalar.is_merge() {
                self.merge(map, *value)?;
                continue;
            }

            let resolved = self.scalar(*key, scalar)?;
            let shown = resolved.in_go();
            let name = resolved.into_name().map_err(|why| self.error_at(*key, &why))?;
            let value_line = document.nodes[*value].line;
            let value = self.value(*value)?;
            if map.insert(name, value).is_some() && self.duplicates.len() < STRAYS_MAX {
                self.duplicates.push(Duplicate::Line(value_line, clipped(&shown).to_owned()));
            }
        }
        Ok(())
    }

    /// `<<`: merges the fields of another mapping, or of several, of which the first takes
    /// precedence.
    fn merge(&mut self, map: &mut Map, from: usize) -> Result<(), YamlError> {
        let document = self.document;
        if let Content::Sequence(several) = &document.nodes[from].content {
            return several.iter().rev().try_for_each(|one| self.merge_one(map, *one));
        }
        self.merge_one(map, from)
    }

    fn merge_one(&mut self, map: &mut Map, from: usize) -> Result<(), YamlError> {
        self.spend(from)?;
        let document = self.document;
        let anchored = document.anchored(from);
        let Content::Mapping(pairs) = &document.nodes[anchored].content else {
            return Err(
                self.error_at(from, "map merge requires map or sequence of maps as the value")
            );
        };
        if anchored == from {
            self.fill(map, pairs)?;
        } else {
            self.through_alias(from, anchored, |decoder| decoder.fill(map, pairs))?;
        }
        self.budget.depth -= 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn settings_are_read_as_they_are_written() {
        let read = read(
            b"name: on\nid: 0123\nnone: ~\nquoted: '~'\nlist: [1.0, yes]\n",
            PlainScalars::Text,
        )
        .unwrap();
        let expected = json!({"name": "on", "id": "0123", "none": null, "quoted": "~", "list": ["1.0", "yes"]});
        assert_eq!(read.value, expected);
    }

    #[test]
    fn what_grows_out_of_hand_is_refused() {
        let check = |text: String, expected: &str| {
            assert_eq!(
                read(text.as_bytes(), PlainScalars::Typed).unwrap_err().to_string(),
                expected,
                "{:.60}",
                text
            );
        };
        // Each line has ten of the line before it.
        let mut laughs = "a0: &a0 [lol, lol, lol, lol, lol, lol, lol, lol, lol, lol]\n".to_owned();
        for line in 1..10 {
            let ten = vec![format!("*a{}", line - 1); 10].join(", ");
            laughs.push_str(&format!("a{line}: &a{line} [{ten}]\n"));
        }
        check(laughs, "yaml: document contains excessive aliasing");
        let again = "- *a\n".repeat(100);
        check(
            format!("- &a {}\n{again}", "x".repeat(1 << 20)),
            "yaml: document contains excessive aliasing",
        );
        let long = "x".repeat(1 << 20);
        check(
            format!("- &a\n  ? {long}\n  : 1\n{again}"),
            "yaml: document contains excessive aliasing",
        );
        check(
            format!("- &a {long}\n{}", "- *a : 1\n".repeat(100)),
            "yaml: document contains excessive aliasing",
        );
        let padded = format!(
            "- [{}]\n- &a [{}]\n{}",
            "1,".repeat(5000),
            "{a: 1},".repeat(1000),
            again.repeat(2)
        );
        check(padded, "yaml: document contains excessive aliasing");
        let deep = format!("{}1{}", "[".repeat(200), "]".repeat(200));
        check(deep, "yaml: line 1: exceeded max depth");
        assert!(read("[".repeat(100_000).as_bytes(), PlainScalars::Typed).is_err());
    }

    #[test]
    fn messages_name_the_line_and_what_is_wrong() {
        let check = |text: &str, expected: &str| {
            assert_eq!(
                read(text.as_bytes(), PlainScalars::Typed).unwrap_err().to_string(),
                format!("yaml: {expected}"),
                "{text}"
            );
        };
        check("a: 1\nb: c: d\n", "line 2: mapping values are not allowed in this context");
        check("a:\n\tb: 1\n", "line 2: found character that cannot start any token");
        check("a: 1\n b: 2\n", "line 2: mapping values are not allowed in this context");
        check("a: {\n", "line 1: unclosed bracket '{'");
        check("a: *b\n", "line 1: unknown anchor 'b' referenced");
        check("a: &b [*b]\n", "line 1: an anchor's value contains itself");
        check("a: .inf\n", "line 1: unsupported value: +Inf");
        check("<<: 1\n", "line 1: map merge requires map or sequence of maps as the value");
    }
}
