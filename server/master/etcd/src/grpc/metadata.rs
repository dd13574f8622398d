//! Request metadata: timeout and options in gRPC's headers.

use std::time::Duration;

use http::HeaderMap;

/// The client's timeout (`grpc-timeout`: at most eight digits and a unit).
pub(crate) fn timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number = u64::from(digits.parse::<u32>().ok()?);
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// Whether the client wants an error from a member without a leader (`WithRequireLeader` of etcd's
/// client).
pub(crate) fn require_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_units() {
        let check = |text: &str, expected: Option<Duration>| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().expect("a header"));
            assert_eq!(timeout(&headers), expected, "{text}");
        };
        check("5S", Some(Duration::from_secs(5)));
        check("1999996u", Some(Duration::from_micros(1_999_996)));
        check("2M", Some(Duration::from_secs(120)));
        check("18446744073709551615H", None);
        check("5", None);
        check("xS", None);
        check("", None);
    }
}
