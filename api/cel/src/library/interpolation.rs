//! `'%s of %d'.format([a, b])`.

use super::Price::Scan;
use super::strings::quote;
use super::{Row, row};
use crate::error::{Result, failed};
use crate::meter::Meter;
use crate::value::Val;

/// The decimals of `%f` and `%e`, as in C.
const DEFAULT_PRECISION: u8 = 6;

pub(super) const ROWS: &[Row] = &[row(".format(string, list<dyn>) -> string", Scan(0), format)];

fn format<'a>(arguments: &[Val<'a>], meter: &mut Meter) -> Result<Val<'a>> {
    let (mut rest, mut values, mut out) = (arguments[0].text()?, arguments[1].list()?.iter(), String::new());
    while let Some((literal, clause)) = rest.split_once('%') {
        out += literal;
        let (precision, verb, after) =
            parse_clause(clause).ok_or_else(|| failed("could not parse formatting clause"))?;
        rest = after;
        if verb == "%" {
            out.push('%');
            continue;
        }
        let value = values.next().ok_or_else(|| failed(format!("index {} out of range", arguments[1].size())))?;
        let text = if verb == "s" { display(&value, meter)? } else { numeric(verb, precision.into(), &value)? };
        meter.allocate(text.len())?;
        out += &text;
    }
    Ok((out + rest).into())
}

/// The precision, the verb, and the text after them.
fn parse_clause(text: &str) -> Option<(u8, &str, &str)> {
    let (digits, rest) = text.split_at(text.find(|c: char| c != '.' && !c.is_ascii_digit())?);
    let precision = if digits.is_empty() { DEFAULT_PRECISION } else { digits.strip_prefix('.')?.parse().ok()? };
    rest.split_at_checked(1).map(|(verb, rest)| (precision, verb, rest))
}

fn numeric(verb: &str, precision: usize, value: &Val<'_>) -> Result<String> {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let whole = value.whole_number().unwrap_or_default();
    let (sign, magnitude) = (if whole < 0 { "-" } else { "" }, whole.unsigned_abs());
    Ok(match (verb, value) {
        ("X", _) => numeric("x", precision, value)?.to_uppercase(),
        ("d", Val::Int(_) | Val::Uint(_)) => whole.to_string(),
        ("b", Val::Int(_) | Val::Uint(_)) => format!("{sign}{magnitude:b}"),
        ("o", Val::Int(_) | Val::Uint(_)) => format!("{sign}{magnitude:o}"),
        ("x", Val::Int(_) | Val::Uint(_)) => format!("{sign}{magnitude:x}"),
        ("b", Val::Bool(value)) => u8::from(*value).to_string(),
        ("x", Val::String(text)) => hex(text.as_bytes()),
        ("x", Val::Bytes(bytes)) => hex(bytes),
        ("f", Val::Double(number)) => format!("{number:.precision$}"),
        ("e", Val::Double(number)) => format!("{number:.precision$e}"),
        _ => return Err(failed(format!("error during formatting: %{verb} cannot be used on {}", value.type_name()))),
    })
}

fn display(value: &Val<'_>, meter: &mut Meter) -> Result<String> {
    let mut inner = |value: Val<'_>| {
        let text = if let Val::String(text) = &value { quote(text) } else { display(&value, meter)? };
        meter.allocate(size_of::<String>() + text.len()).map(|()| text)
    };
    Ok(match value {
        Val::Null => "null".to_owned(),
        Val::Type(name) => (*name).to_owned(),
        Val::List(list) => format!("[{}]", list.iter().map(inner).collect::<Result<Vec<_>>>()?.join(", ")),
        Val::Map(map) => {
            let mut entries = map
                .iter()
                .map(|(key, value)| Ok(format!("{}:{}", inner(key)?, inner(value)?)))
                .collect::<Result<Vec<_>>>()?;
            entries.sort();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_text()?,
    })
}
