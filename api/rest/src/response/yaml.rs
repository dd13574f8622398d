//! Responses in YAML: block style with sorted keys, as kube-apiserver writes them.

use api_json::Value;

/// Deeper values are written on one line: a response must not grow with the square of an object's
/// depth.
const DEPTH_MAX: usize = 16;
/// YAML allows 1,024 characters in a key without the indicator `?`.
const SIMPLE_KEY_BYTES_MAX: usize = 1000;
/// The words that YAML 1.1 does not read as strings.
const RESERVED: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

/// A value as a document.
pub(super) fn encode(value: &Value) -> String {
    let mut out = String::new();
    write(value, 0, &mut out);
    out
}

/// A value as one item of a list at the top level of a document.
pub(super) fn encode_item(value: &Value) -> String {
    let mut out = "- ".to_owned();
    write(value, 1, &mut out);
    out
}

/// An empty list or Table, written so that its items can follow.
pub(super) fn list_head(mut list: Value) -> String {
    let items = if list["rows"].is_array() { "rows" } else { "items" };
    if let Some(fields) = list.as_object_mut() {
        fields.remove(items);
    }
    format!("{}{items}:\n", encode(&list))
}

fn is_block(value: &Value, depth: usize) -> bool {
    depth < DEPTH_MAX
        && match value {
            Value::Object(fields) => !fields.is_empty(),
            Value::Array(items) => !items.is_empty(),
            _ => false,
        }
}

fn write(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Object(fields) if is_block(value, depth) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_unstable_by(|a, b| a.0.as_str().cmp(b.0.as_str()));
            for (name, field) in fields {
                write_key(name, depth, out);
                let inner = if field.is_array() { depth } else { depth + 1 };
                out.push(if is_block(field, inner) { '\n' } else { ' ' });
                write(field, inner, out);
            }
            return;
        }
        Value::Array(items) if is_block(value, depth) => {
            for item in items.iter() {
                indent(depth, out);
                out.push_str("- ");
                write(item, depth + 1, out);
            }
            return;
        }
        Value::String(text) if depth > 0 && fits_literal(text) => {
            return write_literal(text, depth, out);
        }
        Value::String(text) => write_string(text, out),
        _ => write_json(value, out),
    }
    out.push('\n');
}

/// Indents a new line. Does nothing within a line, such as after a dash.
fn indent(depth: usize, out: &mut String) {
    if out.ends_with('\n') {
        out.extend(std::iter::repeat_n("  ", depth));
    }
}

fn write_key(name: &str, depth: usize, out: &mut String) {
    indent(depth, out);
    let start = out.len();
    write_string(name, out);
    if out.len() - start > SIMPLE_KEY_BYTES_MAX {
        out.insert_str(start, "? ");
        out.push('\n');
        indent(depth, out);
    }
    out.push(':');
}

/// Quotes a string, unless it can be read in only one way.
fn write_string(text: &str, out: &mut String) {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_./-:=@, ".contains(&byte))
        && !text.contains(": ")
        && !text.ends_with([':', ' '])
        && !RESERVED.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_plain { out.push_str(text) } else { write_json(&Value::from(text), out) }
}

/// Whether a text has several lines, and a literal block keeps them without an indicator of its
/// indentation or of trailing empty lines.
fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with([' ', '\n'])
        && !text.ends_with("\n\n")
        && text.split('\n').all(|line| !line.ends_with(' ') && !line.contains(needs_escape))
}

fn write_literal(text: &str, depth: usize, out: &mut String) {
    out.push_str(if text.ends_with('\n') { "|\n" } else { "|-\n" });
    for line in text.lines() {
        if !line.is_empty() {
            indent(depth, out);
        }
        out.push_str(line);
        out.push('\n');
    }
}

/// Whether YAML forbids a character, or reads it as a line break.
fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// JSON is YAML, except for the characters that need an escape.
fn write_json(value: &Value, out: &mut String) {
    for character in value.to_string().chars() {
        if needs_escape(character) {
            out.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            out.push(character);
        }
    }
}
