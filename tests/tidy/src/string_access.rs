//! Finds where source code reads or writes a field of a JSON value by a string.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// Methods of `Value` and `Map` that take a field's name. Other maps have them too, so only the
/// API's field names count.
const METHODS: &[&str] = &["get", "get_mut", "remove", "insert", "entry", "contains_key"];
/// Functions of `api_kinds::path` whose second argument is a field's name.
const FUNCTIONS: &[&str] = &[
    "text",
    "items",
    "entries",
    "count",
    "integer",
    "is_true",
    "has",
    "default_text",
    "set",
    "remove",
];
/// Words after which a bracket opens an array, and no index.
const KEYWORDS: &[&str] = &["in", "return", "mut", "else", "match", "if", "let", "for", "break"];

/// The accesses by string in a file, outside of its tests, as they are written. `fields` are the
/// names that the API has.
///
/// # Panics
/// When the text is no Rust.
pub fn accesses_by_string(source: &str, fields: &BTreeSet<&str>) -> Vec<String> {
    let mut found = Vec::new();
    scan(source.parse().expect("Rust's tokens"), fields, &mut found);
    found
}

fn scan(stream: TokenStream, fields: &BTreeSet<&str>, found: &mut Vec<String>) {
    let tokens = without_tests(stream);
    for (place, token) in tokens.iter().enumerate() {
        let before = |steps: usize| place.checked_sub(steps).map(|place| &tokens[place]);
        let after = |steps: usize| tokens.get(place + steps);
        match token {
            TokenTree::Literal(_)
                if string(token).is_some() && is(after(1), ":") && !is(after(2), ":") =>
            {
                found.push(format!("{token}:"));
            }
            TokenTree::Group(group) => {
                let by_string = match group.delimiter() {
                    Delimiter::Bracket => is_index(group, before(1), before(2)),
                    Delimiter::Parenthesis => {
                        is_lookup(group, before(1), is(before(2), "."), fields)
                    }
                    _ => false,
                };
                if by_string {
                    let receiver = before(1).filter(|token| matches!(token, TokenTree::Ident(_)));
                    found.push(format!(
                        "{}{group}",
                        receiver.map(ToString::to_string).unwrap_or_default()
                    ));
                }
                scan(group.stream(), fields, found);
            }
            _ => {}
        }
    }
}

/// `value["name"]`, or any index into `view.json()`.
fn is_index(brackets: &Group, before: Option<&TokenTree>, before_that: Option<&TokenTree>) -> bool {
    let follows_a_value = match before {
        Some(TokenTree::Ident(name)) => !KEYWORDS.iter().any(|keyword| name == keyword),
        Some(TokenTree::Group(group)) => group.delimiter() != Delimiter::Brace,
        other => is(other, "?"),
    };
    let inside: Vec<TokenTree> = brackets.stream().into_iter().collect();
    let is_literal = matches!(&inside[..], [only] if string(only).is_some());
    let follows_a_view = matches!(before, Some(TokenTree::Group(_)))
        && (is(before_that, "json") || is(before_that, "json_mut"));
    follows_a_value && (is_literal || follows_a_view)
}

/// `value.get("name")`, `value.pointer(…)`, `text(value, "name")`.
fn is_lookup(
    arguments: &Group,
    callee: Option<&TokenTree>,
    is_method: bool,
    fields: &BTreeSet<&str>,
) -> bool {
    let is_one_of = |names: &[&str]| names.iter().any(|name| is(callee, name));
    let tokens: Vec<TokenTree> = arguments.stream().into_iter().collect();
    let mut arguments = tokens.split(|token| is(Some(token), ","));
    let mut literal = |place: usize| {
        arguments
            .nth(place)
            .and_then(|tokens| if let [only] = tokens { string(only) } else { None })
    };
    if is_method {
        is_one_of(&["pointer", "pointer_mut"])
            || (is_one_of(METHODS) && literal(0).is_some_and(|name| fields.contains(&*name)))
    } else {
        is_one_of(FUNCTIONS) && literal(1).is_some()
    }
}

/// The tokens but for items under `#[cfg(test)]`.
fn without_tests(stream: TokenStream) -> Vec<TokenTree> {
    let mut tokens = stream.into_iter();
    let mut kept = Vec::new();
    while let Some(token) = tokens.next() {
        if matches!(&token, TokenTree::Group(group) if group.to_string().replace(' ', "") == "[cfg(test)]")
        {
            let ends_item = |token: &TokenTree| {
                is(Some(token), ";")
                    || matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
            };
            tokens.find(ends_item);
        } else {
            kept.push(token);
        }
    }
    kept
}

fn is(token: Option<&TokenTree>, text: &str) -> bool {
    matches!(token, Some(token @ (TokenTree::Ident(_) | TokenTree::Punct(_))) if token.to_string() == text)
}

fn string(token: &TokenTree) -> Option<String> {
    let TokenTree::Literal(literal) = token else { return None };
    Some(literal.to_string().strip_prefix('"')?.strip_suffix('"')?.to_owned())
}
