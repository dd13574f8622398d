//! Sizes in flags: Kubernetes' quantities, such as `1048576`, `512Mi`, `1.5Gi` and `8G`.

use api_types::quantity::Quantity;

/// Parses a size in bytes.
///
/// # Errors
/// When the text is not a quantity, is negative, or is in fractions of a byte: `512m` is a mistake
/// for `512M`.
pub fn bytes(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "expected a size such as 512Mi, 1.5Gi or 8G, or a number of bytes";
    if !text.contains(|c: char| c.is_ascii_digit()) || text.ends_with(['m', 'u', 'n']) {
        return Err(EXPECTED);
    }
    // A plain number may be larger than any quantity.
    text.parse().ok().or_else(|| Quantity::parse(text)?.value().try_into().ok()).ok_or(EXPECTED)
}

/// Parses a limit on data that is kept: 0, or at least 1Mi. Less is a mistake, such as a missing
/// unit.
///
/// # Errors
/// Those of [`bytes`], and when the size is too small.
pub fn limit(text: &str) -> Result<u64, &'static str> {
    check_limit(bytes(text)?)
}

/// As [`limit`], for a size that is parsed already.
///
/// # Errors
/// When the size is too small.
pub fn check_limit(bytes: u64) -> Result<u64, &'static str> {
    if bytes == 0 || bytes >= 1 << 20 {
        Ok(bytes)
    } else {
        Err("expected a size of at least 1Mi, or 0")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_without_its_unit_is_refused() {
        assert_eq!([limit("0"), limit("1Mi")], [Ok(0), Ok(1 << 20)]);
        assert!(limit("4").is_err() && limit("1023Ki").is_err());
    }

    #[test]
    fn sizes_are_quantities() {
        for (text, expected) in [
            ("0", 0),
            ("18446744073709551615", u64::MAX),
            ("2Ti", 2 << 40),
            ("1.5Gi", 3 << 29),
            ("8G", 8_000_000_000),
        ] {
            assert_eq!(bytes(text), Ok(expected), "{text}");
        }
        for text in ["", "Gi", "-1Gi", "512m", "8GB"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }
}
