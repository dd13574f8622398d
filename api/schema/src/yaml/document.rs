//! A document of a YAML text as a tree with unresolved aliases.

use std::borrow::Cow;
use std::collections::HashMap;

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Span, Tag};

use crate::parsed::{CONTAINERS_MAX, TOO_MANY_CONTAINERS};

/// The most nodes in a document: one for every three bytes of the largest object. Each takes a
/// hundred bytes.
const NODES_MAX: usize = 500_000;

/// The nodes of a document, in the order of the text.
#[derive(Default)]
pub(super) struct Document<'text> {
    pub(super) nodes: Vec<Node<'text>>,
    /// `None` if the text has no further document.
    pub(super) root: Option<usize>,
}

pub(super) struct Node<'text> {
    pub(super) line: usize,
    pub(super) content: Content<'text>,
    /// The index of the first node after this one and its descendants.
    end: usize,
}

pub(super) enum Content<'text> {
    Scalar(Scalar<'text>),
    Sequence(Vec<usize>),
    Mapping(Vec<(usize, usize)>),
    /// The index of the anchored node.
    Alias(usize),
}

pub(super) struct Scalar<'text> {
    pub(super) text: Cow<'text, str>,
    /// Whether it has neither quotes nor a `|` or `>`.
    pub(super) is_plain: bool,
    pub(super) tag: Option<ScalarTag>,
}

/// What a tag says of a scalar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ScalarTag {
    /// One of YAML's own, without its prefix: `int`.
    Known(String),
    Other,
}

impl ScalarTag {
    fn of(tag: &Tag) -> Self {
        tag.suffix_in_namespace("tag:yaml.org,2002:")
            .map_or(Self::Other, |known| Self::Known(known.into_owned()))
    }
}

impl Scalar<'_> {
    /// Whether it is the merge key `<<`, which includes the fields of another mapping.
    pub(super) fn is_merge(&self) -> bool {
        let is_tagged =
            self.tag.as_ref().is_some_and(|tag| *tag == ScalarTag::Known("merge".to_owned()));
        self.text == "<<" && (is_tagged || self.is_plain && self.tag.is_none())
    }
}

/// A sequence or mapping whose end has not come yet.
struct Open {
    node: usize,
    is_mapping: bool,
    children: Vec<usize>,
}

/// What the parser reports, and where.
type Located<'text> = Result<(Event<'text>, Span), ScanError>;

/// The parser's events for all documents of a text.
pub(super) fn events(text: &str) -> impl Iterator<Item = Located<'_>> {
    let options = granit_parser::options! {
        // As libyaml, which Go's reader is a port of.
        bom_inside_document_as_content: true,
        block_scalar_eof_without_line_feed: true,
        emit_comments: false,
        // For the name in the message.
        emit_unresolved_aliases: true,
    };
    Parser::new_from_str_with_options(text, options)
}

impl<'text> Document<'text> {
    /// Reads up to the end of the next document.
    pub(super) fn next(events: &mut impl Iterator<Item = Located<'text>>) -> Result<Self, String> {
        let mut document = Self::default();
        let mut open = Vec::<Open>::new();
        let mut anchors = HashMap::new();
        let mut containers = 0;
        for next in events {
            let (event, span) = next.map_err(|error| explain(&error))?;
            let line = span.start.line();
            let anchor = event.anchor_id();
            let content = match event {
                Event::Scalar(text, style, _, tag) => {
                    let tag = tag.as_deref().map(ScalarTag::of);
                    Content::Scalar(Scalar { text, is_plain: style == ScalarStyle::Plain, tag })
                }
                Event::Alias(id) => Content::Alias(anchors.get(&id).copied().unwrap_or_default()),
                Event::UnresolvedAlias(name) => {
                    return Err(format!("line {line}: unknown anchor '{name}' referenced"));
                }
                Event::SequenceStart(..) => Content::Sequence(Vec::new()),
                Event::MappingStart(..) => Content::Mapping(Vec::new()),
                Event::SequenceEnd | Event::MappingEnd => {
                    document.close(open.pop());
                    continue;
                }
                Event::DocumentEnd | Event::StreamEnd => break,
                _ => continue,
            };

            let node = document.nodes.len();
            let is_container = matches!(content, Content::Sequence(_) | Content::Mapping(_));
            containers += usize::from(is_container);
            if containers > CONTAINERS_MAX {
                return Err(format!("line {line}: {TOO_MANY_CONTAINERS}"));
            }
            if node >= NODES_MAX {
                return Err(format!(
                    "line {line}: exceeded the limit of {NODES_MAX} keys and values"
                ));
            }

            if let Some(id) = anchor {
                anchors.insert(id, node);
            }
            match open.last_mut() {
                Some(parent) => parent.children.push(node),
                None => document.root = Some(node),
            }
            if is_container {
                let is_mapping = matches!(content, Content::Mapping(_));
                open.push(Open { node, is_mapping, children: Vec::new() });
            }
            document.nodes.push(Node { line, content, end: node + 1 });
        }
        Ok(document)
    }

    fn close(&mut self, open: Option<Open>) {
        let Some(Open { node, is_mapping, children }) = open else { return };
        let end = self.nodes.len();
        let content = if is_mapping {
            Content::Mapping(children.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect())
        } else {
            Content::Sequence(children)
        };
        let node = &mut self.nodes[node];
        node.content = content;
        node.end = end;
    }

    /// The node itself, or for an alias the node that it refers to.
    pub(super) fn anchored(&self, node: usize) -> usize {
        match self.nodes[node].content {
            Content::Alias(anchored) => anchored,
            _ => node,
        }
    }

    /// Whether a node lies within another.
    pub(super) fn holds(&self, outer: usize, inner: usize) -> bool {
        (outer..self.nodes[outer].end).contains(&inner)
    }
}

/// The message for a syntax error. Common errors get libyaml's wording, which users know.
fn explain(error: &ScanError) -> String {
    let what = match error.kind() {
        ErrorKind::MappingValueNotAllowed | ErrorKind::InvalidColonPlacement => {
            "mapping values are not allowed in this context"
        }
        ErrorKind::MappingKeyNotAllowed => "mapping keys are not allowed in this context",
        ErrorKind::BlockSequenceEntryNotAllowed => {
            "block sequence entries are not allowed in this context"
        }
        ErrorKind::ExpectedBlockMappingKey | ErrorKind::InvalidIndentation => {
            "did not find expected key"
        }
        ErrorKind::ExpectedBlockSequenceEntry => "did not find expected '-' indicator",
        ErrorKind::ExpectedFlowSequenceSeparator | ErrorKind::UnexpectedEofFlowSequence => {
            "did not find expected ',' or ']'"
        }
        ErrorKind::ExpectedFlowMappingSeparator | ErrorKind::UnexpectedEofFlowMapping => {
            "did not find expected ',' or '}'"
        }
        ErrorKind::ExpectedNodeContent => "did not find expected node content",
        ErrorKind::SimpleKeyExpected | ErrorKind::InvalidSimpleKey => "could not find expected ':'",
        ErrorKind::UnclosedQuotedScalar => "found unexpected end of stream",
        ErrorKind::UnknownQuotedScalarEscape => "found unknown escape character",
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabInPlainScalar
        | ErrorKind::UnexpectedCharacter { .. } => "found character that cannot start any token",
        other => return format!("line {}: {other}", error.marker().line()),
    };
    format!("line {}: {what}", error.marker().line())
}
