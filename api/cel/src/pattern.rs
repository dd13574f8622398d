//! Regular expressions in Go's dialect (RE2), translated into that of the crate regex.
//!
//! In Go `\d`, `\s`, `\w` and `\b` are ASCII, classes neither nest nor have operators, and a brace that repeats nothing is a brace.

use regex::{Regex, RegexBuilder};

/// The size of a compiled expression. Go's largest repetition, `.{1000}`, takes about a quarter.
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// Compiles a regular expression of Go. Matching takes linear time.
pub fn compile_regex(source: &str) -> Result<Regex, String> {
    compile_within(source, COMPILED_BYTES_MAX)
}

pub(crate) fn compile_within(source: &str, bytes_max: usize) -> Result<Regex, String> {
    RegexBuilder::new(&translate(source)).octal(true).size_limit(bytes_max).build().map_err(|error| {
        let text = error.to_string();
        format!("error parsing regexp: {}: `{source}`", text.rsplit("error: ").next().unwrap_or_default())
    })
}

fn translate(mut rest: &str) -> String {
    let mut out = String::new();
    while let Some(letter) = take(&mut rest) {
        match letter {
            '\\' => out += &escape(&mut rest),
            '[' => class(&mut rest, &mut out),
            '{' if !is_repetition(rest) => out += r"\{",
            other => out.push(other),
        }
    }
    out
}

fn take(rest: &mut &str) -> Option<char> {
    let letter = rest.chars().next()?;
    *rest = &rest[letter.len_utf8()..];
    Some(letter)
}

fn take_until<'a>(rest: &mut &'a str, end: &str) -> &'a str {
    let (taken, after) = rest.split_once(end).unwrap_or((rest, ""));
    *rest = after;
    taken
}

fn is_repetition(rest: &str) -> bool {
    rest.starts_with(|c: char| c.is_ascii_digit())
        && rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',').starts_with('}')
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str) -> String {
    let Some(letter) = take(rest) else { return "\\".to_owned() };
    let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
    match letter {
        'd' | 'D' => format!("[{negation}0-9]"),
        'w' | 'W' => format!("[{negation}0-9A-Za-z_]"),
        's' | 'S' => format!(r"[{negation}\t\n\f\r ]"),
        'b' | 'B' => format!(r"(?-u:\{letter})"),
        'Q' => regex::escape(take_until(rest, r"\E")),
        'p' | 'P' | 'x' if rest.starts_with('{') => format!("\\{letter}{}}}", take_until(rest, "}")),
        '<' | '>' => letter.to_string(),
        _ => format!("\\{letter}"),
    }
}

/// Translates what follows an opening bracket.
fn class(rest: &mut &str, out: &mut String) {
    out.push('[');
    if rest.starts_with('^') {
        out.extend(take(rest));
    }
    while let Some(item) = class_item(rest) {
        *out += &item;
        let is_set = ["[", r"\p", r"\P"].iter().any(|start| item.starts_with(start));
        if !is_set && rest.starts_with('-') && !rest.starts_with("-]") {
            out.extend(take(rest));
            out.extend(class_item(rest));
        }
        if rest.starts_with(']') {
            return out.extend(take(rest));
        }
    }
}

fn class_item(rest: &mut &str) -> Option<String> {
    let is_name = |rest: &str| rest.trim_start_matches(|c: char| c.is_ascii_lowercase() || c == '^').starts_with(":]");
    Some(match take(rest)? {
        '\\' => escape(rest),
        '[' if rest.strip_prefix(':').is_some_and(is_name) => format!("[{}]", take_until(rest, "]")),
        other => regex::escape(&other.to_string()),
    })
}
