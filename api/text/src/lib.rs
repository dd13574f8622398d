//! The decoders of text that a user saved: UTF-8, with or without a byte order mark, or UTF-16 with
//! one, as PowerShell writes it; and base64 in wrapped lines.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::UTF_8;

/// Why bytes are not text. It quotes nothing, because they may be a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("line {line}: the text is not valid {encoding}; save it as UTF-8")]
    Malformed { line: usize, encoding: &'static str },
    /// Go's message, which clients of the API get.
    #[error("incomplete UTF-16 character")]
    OddLength,
}

/// The characters of a file, without its byte order mark.
///
/// # Errors
/// When the file has another encoding, or is cut off within a character.
pub fn decode(file: &[u8]) -> Result<Cow<'_, str>, Error> {
    let (text, encoding, is_malformed) = UTF_8.decode(file);
    if !is_malformed {
        return Ok(text);
    }
    if encoding != UTF_8 && file.len() % 2 == 1 {
        return Err(Error::OddLength);
    }

    let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    Err(Error::Malformed { line: valid.split('\n').count(), encoding: encoding.name() })
}

/// As [`decode`], with U+FFFD for malformed bytes. It suits tokens and PEM blocks: they are ASCII,
/// and a comment beside them may have any encoding.
pub fn decode_lossy(file: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(file).0
}

/// Decodes standard base64 as Go does, which ignores line breaks.
///
/// # Errors
/// When the rest is not padded base64.
pub fn decode_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    STANDARD.decode(text.replace(['\r', '\n'], ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_decoded_by_their_mark() {
        let check = |file: &[u8], expected: Result<&str, Error>| {
            assert_eq!(decode(file), expected.map(Cow::from), "{file:?}");
        };
        check(b"a: 1", Ok("a: 1"));
        check(b"\xef\xbb\xbfa: 1", Ok("a: 1"));
        check(b"\xff\xfea\0:\0 \0\x3d\xd8\x00\xde", Ok("a: \u{1f600}"));
        check(b"\xfe\xff\0a\0:\xd8\x3d\xde\x00", Ok("a:\u{1f600}"));
        check(b"\xff\xfea\0:", Err(Error::OddLength));
        check(b"\xff\xfe\x00\xde", Err(Error::Malformed { line: 1, encoding: "UTF-16LE" }));
        check(b"a: 1\r\nb: \xff\n", Err(Error::Malformed { line: 2, encoding: "UTF-8" }));
        assert_eq!(decode_lossy(b"\xef\xbb\xbf# \xe9\nkey"), "# \u{fffd}\nkey");
    }

    #[test]
    fn base64_may_be_wrapped() {
        assert_eq!(decode_base64("YW\r\nJj\nZA==\n").unwrap(), b"abcd");
        assert!(decode_base64("YW Jj").is_err());
    }
}
