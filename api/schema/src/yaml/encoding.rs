//! The characters that YAML allows.

use std::borrow::Cow;

/// Why a body is not text that YAML allows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    #[error(transparent)]
    NotText(#[from] api_text::Error),
    /// Go's message, which has no line.
    #[error("control characters are not allowed")]
    ControlCharacter { line: usize },
}

/// Decodes a body into text, without its byte order mark.
///
/// # Errors
/// When the body is not text.
pub fn decode(body: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let text = api_text::decode(body)?;
    match text.find(|character| !is_allowed(character)) {
        Some(at) => Err(EncodingError::ControlCharacter { line: text[..at].split('\n').count() }),
        None => Ok(text),
    }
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
    fn control_characters_are_refused() {
        assert_eq!(decode(b"a:\t1\r\n").unwrap(), "a:\t1\r\n");
        assert_eq!(
            decode(b"a: \x01").unwrap_err().to_string(),
            "control characters are not allowed"
        );
    }
}
