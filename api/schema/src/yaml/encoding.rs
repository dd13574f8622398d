//! Decoding YAML text: UTF-8, or UTF-16 with a byte order mark, which PowerShell writes.

use std::borrow::Cow;

const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

/// The characters of a body, without the mark of its encoding.
///
/// # Errors
/// When the body is no text.
pub fn decode(body: &[u8]) -> Result<Cow<'_, str>, &'static str> {
    let text = match body {
        [0xff, 0xfe, rest @ ..] => Cow::Owned(utf16(rest, u16::from_le_bytes)?),
        [0xfe, 0xff, rest @ ..] => Cow::Owned(utf16(rest, u16::from_be_bytes)?),
        _ => {
            let bytes = body.strip_prefix(UTF8_MARK).unwrap_or(body);
            Cow::Borrowed(std::str::from_utf8(bytes).map_err(|_| "the text is not valid UTF-8")?)
        }
    };
    if text.chars().all(is_allowed) { Ok(text) } else { Err("control characters are not allowed") }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, &'static str> {
    let units = bytes.chunks_exact(2);
    if !units.remainder().is_empty() {
        return Err("incomplete UTF-16 character");
    }
    let units = units.map(|pair| unit([pair[0], pair[1]]));
    char::decode_utf16(units).collect::<Result<_, _>>().map_err(|_| "the text is not valid UTF-16")
}

/// What YAML calls printable.
fn is_allowed(character: char) -> bool {
    matches!(character,
        '\t' | '\n' | '\r' | ' '..='~' | '\u{85}' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_decoded_by_their_mark() {
        let check = |body: &[u8], expected: Result<&str, &str>| {
            assert_eq!(decode(body).as_deref().map_err(|why| *why), expected, "{body:?}");
        };
        check(b"a: 1", Ok("a: 1"));
        check(b"\xef\xbb\xbfa: 1", Ok("a: 1"));
        check(b"\xff\xfea\0:\0 \0\x3d\xd8\x00\xde", Ok("a: \u{1f600}"));
        check(b"\xfe\xff\0a\0:\xd8\x3d\xde\x00", Ok("a:\u{1f600}"));
        check(b"\xff\xfea\0:", Err("incomplete UTF-16 character"));
        check(b"\xff\xfe\x00\xde", Err("the text is not valid UTF-16"));
        check(b"a: \xff", Err("the text is not valid UTF-8"));
        check(b"a: \x01", Err("control characters are not allowed"));
    }
}
