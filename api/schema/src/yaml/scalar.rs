//! Resolution of YAML 1.1 scalars, as in goyaml v2.

use std::borrow::Cow;

use api_json::{Number, Value};

use super::document::{Scalar, ScalarTag};

/// A scalar with its type.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Resolved<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    /// Above what [`Resolved::Integer`] holds.
    Unsigned(u64),
    Float(f64),
    Text(Cow<'a, str>),
}

/// Determines the type of a scalar from its tag or its text.
pub(super) fn resolve<'a>(scalar: &'a Scalar<'_>) -> Result<Resolved<'a>, String> {
    let text = &*scalar.text;
    let as_text = || Resolved::Text(Cow::Borrowed(text));
    let wanted = match &scalar.tag {
        None if scalar.is_plain => return Ok(plain(text)),
        None | Some(ScalarTag::Other) => return Ok(as_text()),
        Some(ScalarTag::Known(tag)) => tag.as_str(),
    };

    let found = plain(text);
    Ok(match (wanted, &found) {
        ("bool", Resolved::Bool(_))
        | ("int", Resolved::Integer(_) | Resolved::Unsigned(_))
        | ("float", Resolved::Float(_))
        | ("null", Resolved::Null) => found,
        #[expect(clippy::cast_precision_loss, reason = "a float was asked for")]
        ("float", Resolved::Integer(integer)) => Resolved::Float(*integer as f64),
        ("bool" | "int" | "float" | "null", _) => {
            return Err(format!("cannot decode !!{} `{text}` as a !!{wanted}", found.tag()));
        }
        ("timestamp", _) if !begins_with_year(text) => {
            return Err(format!("cannot decode !!{} `{text}` as a !!timestamp", found.tag()));
        }
        ("binary", _) => {
            let bytes = api_text::decode_base64(text);
            let bytes = bytes.map_err(|_| "!!binary value contains invalid base64 data")?;
            Resolved::Text(Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()))
        }
        _ => as_text(),
    })
}

fn begins_with_year(text: &str) -> bool {
    text.bytes().take_while(u8::is_ascii_digit).count() == 4
        && text.as_bytes().get(4) == Some(&b'-')
}

/// A word without quotes. Timestamps are text.
fn plain(text: &str) -> Resolved<'_> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Resolved::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            return Resolved::Bool(true);
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            return Resolved::Bool(false);
        }
        ".nan" | ".NaN" | ".NAN" => return Resolved::Float(f64::NAN),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => {
            return Resolved::Float(f64::INFINITY);
        }
        "-.inf" | "-.Inf" | "-.INF" => return Resolved::Float(f64::NEG_INFINITY),
        _ => {}
    }

    let number = match text.as_bytes()[0] {
        b'.' => float(&text.replace('_', "")),
        b'0'..=b'9' | b'+' | b'-' => {
            let digits = text.replace('_', "");
            integer(&digits).or_else(|| float(&digits))
        }
        _ => None,
    };
    number.unwrap_or(Resolved::Text(Cow::Borrowed(text)))
}

/// An integer as Go writes one: `0x1f`, `0b11`, `0o17`, `017`.
fn integer(text: &str) -> Option<Resolved<'static>> {
    let (is_negative, unsigned) = match text.as_bytes() {
        [b'-', ..] => (true, &text[1..]),
        [b'+', ..] => (false, &text[1..]),
        _ => (false, text),
    };
    let (digits, radix) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&unsigned[2..], 16),
        [b'0', b'b' | b'B', ..] => (&unsigned[2..], 2),
        [b'0', b'o' | b'O', ..] => (&unsigned[2..], 8),
        [b'0', _, ..] => (&unsigned[1..], 8),
        _ => (unsigned, 10),
    };
    if !digits.chars().all(|digit| digit.is_digit(radix)) {
        return None;
    }

    let number = i128::from(u64::from_str_radix(digits, radix).ok()?);
    let number = if is_negative { -number } else { number };
    match i64::try_from(number) {
        Ok(number) => Some(Resolved::Integer(number)),
        // Go accepts a larger number only without a sign.
        Err(_) if unsigned == text => u64::try_from(number).ok().map(Resolved::Unsigned),
        Err(_) => None,
    }
}

/// A float in decimal digits.
fn float(text: &str) -> Option<Resolved<'static>> {
    let is_decimal =
        text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    if !is_decimal {
        return None;
    }
    let number: f64 = text.parse().ok()?;
    number.is_finite().then_some(Resolved::Float(number))
}

impl Resolved<'_> {
    fn tag(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Integer(_) | Self::Unsigned(_) => "int",
            Self::Float(_) => "float",
            Self::Text(_) => "str",
        }
    }

    /// The JSON that it stands for.
    pub(super) fn into_value(self) -> Result<Value, String> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(value) => value.into(),
            Self::Integer(value) => value.into(),
            Self::Unsigned(value) => value.into(),
            Self::Float(value) => match whole(value).or_else(|| Number::from_f64(value)) {
                Some(number) => Value::Number(number),
                None => return Err(format!("unsupported value: {}", self.in_go())),
            },
            Self::Text(text) => text.into(),
        })
    }

    /// As the name of a field.
    pub(super) fn into_name(self) -> Result<String, String> {
        Ok(match self {
            Self::Null => return Err("unsupported map key: null".to_owned()),
            Self::Bool(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            // Go's reader accepts such a number as a value, but not as a key.
            Self::Unsigned(value) => return Err(format!("unsupported map key: {value}")),
            Self::Float(value) => float_name(value),
            Self::Text(text) => text.into_owned(),
        })
    }

    /// As `%#v` prints it.
    pub(super) fn in_go(&self) -> String {
        match self {
            Self::Null => "interface {}(nil)".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            Self::Unsigned(value) => format!("{value:#x}"),
            Self::Float(value) if value.is_nan() => "NaN".to_owned(),
            Self::Float(f64::INFINITY) => "+Inf".to_owned(),
            Self::Float(f64::NEG_INFINITY) => "-Inf".to_owned(),
            Self::Float(value) => value.to_string(),
            Self::Text(text) => format!("{text:?}"),
        }
    }
}

/// A float without a fraction as the integer that Go's encoder makes of it: `2.0` is `2`.
pub(crate) fn whole(value: f64) -> Option<Number> {
    // Above this Go writes an exponent.
    const DIGITS_END: f64 = 1e21;
    if value.fract() != 0.0 || value.abs() >= DIGITS_END {
        return None;
    }
    // `-0` is an integer, which JSON values have no other form for.
    let digits = if value == 0.0 { "0".to_owned() } else { value.to_string() };
    digits
        .parse::<i64>()
        .map(Number::from)
        .or_else(|_| digits.parse::<u64>().map(Number::from))
        .ok()
}

/// A float as a key: Go's `%g` of the nearest 32-bit float. `1.10` becomes `1.1`.
fn float_name(value: f64) -> String {
    #[expect(clippy::cast_possible_truncation, reason = "Kubernetes does so")]
    let short = value as f32;
    if short.is_nan() {
        return ".nan".to_owned();
    }
    if short.is_infinite() {
        return if short > 0.0 { ".inf" } else { "-.inf" }.to_owned();
    }

    let scientific = format!("{short:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..6).contains(&exponent) {
        return short.to_string();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{digits}e{sign}{:02}", exponent.abs())
}
