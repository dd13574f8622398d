//! Quantities against `quantities.txt`, which says what Kubernetes makes of many texts; and the
//! laws of their arithmetic.

use api_json::json;
use api_kinds::quantity::{Quantity, QuantityError, canonical, canonicalize_list};
use proptest::prelude::*;

#[test]
fn quantities_are_written_back_as_kubernetes_does() {
    for line in include_str!("quantities.txt").lines().filter(|line| !line.starts_with('#')) {
        let (text, expected) = line[1..].split_once('|').unwrap();
        let written = canonical(text).map(|written| written.unwrap_or_else(|| text.to_owned()));
        let refused = match expected.trim() {
            "!malformed" => Some(QuantityError::Malformed),
            "!number" => Some(QuantityError::Number),
            "!suffix" => Some(QuantityError::Suffix),
            _ => None,
        };
        if let Some(error) = refused {
            assert_eq!((written, Quantity::parse(text)), (Err(error), None), "{text}");
            continue;
        }
        let (alone, in_list) = expected.trim().split_once(' ').unwrap();
        assert_eq!(written.as_deref(), Ok(alone), "{text}");
        let mut list = json!({"x": text});
        canonicalize_list(&mut list);
        assert_eq!(list["x"], in_list, "{text} in a list");
    }
}

const SUFFIXES: [(&str, i128); 13] = [
    ("n", 1),
    ("u", 1_000),
    ("m", 1_000_000),
    ("", 1_000_000_000),
    ("k", 1_000_000_000_000),
    ("M", 1_000_000_000_000_000),
    ("G", 1_000_000_000_000_000_000),
    ("Ki", 1_000_000_000 << 10),
    ("Mi", 1_000_000_000 << 20),
    ("Gi", 1_000_000_000 << 30),
    ("Ti", 1_000_000_000 << 40),
    ("e3", 1_000_000_000_000),
    ("e-3", 1_000_000),
];

prop_compose! {
    /// A text, and how many billionths it says.
    fn amount()(number in -1_000_000..1_000_000_i64, place in 0..SUFFIXES.len()) -> (String, i128) {
        let (suffix, factor) = SUFFIXES[place];
        (format!("{number}{suffix}"), i128::from(number) * factor)
    }
}

fn again(text: &str) -> String {
    canonical(text).unwrap().unwrap_or_else(|| text.to_owned())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn amounts_compare_and_add_as_numbers_do((a, a_nano) in amount(), (b, b_nano) in amount()) {
        let (x, y) = (Quantity::of(&a), Quantity::of(&b));
        prop_assert_eq!(x.cmp(&y), a_nano.cmp(&b_nano), "{} and {}", a, b);
        prop_assert_eq!(x.plus(y), Quantity::of(&format!("{}n", a_nano + b_nano)), "{} + {}", a, b);
        prop_assert_eq!(x.plus(y).minus(y), x, "{} + {} - {}", a, b, b);
    }

    #[test]
    fn what_is_written_is_the_amount_that_was_read(text in "[+-]?[0-9]{0,45}(\\.[0-9]{0,25})?([numkMGTPE]|[KMGTPE]i|[eE][+-]?[0-9]{1,2})?") {
        if let Some(quantity) = Quantity::parse(&text) {
            let written = again(&text);
            prop_assert_eq!(Quantity::of(&written), quantity, "{} is written {}", &text, &written);
            let settled = again(&written);
            prop_assert_eq!(again(&settled), settled, "{}", text);
        }
    }

    #[test]
    fn large_amounts_keep_their_order(digits in 1..1_000_000_u64, small in 0..90_u32, more in 1..40_u32) {
        let (low, high) = (format!("{digits}e{small}"), format!("{digits}e{}", small + more));
        prop_assert!(Quantity::of(&low) < Quantity::of(&high), "{low} < {high}");
        prop_assert!(Quantity::of(&format!("-{low}")) > Quantity::of(&format!("-{high}")), "-{low} > -{high}");
        prop_assert!(Quantity::of(&low).plus(Quantity::of(&high)) >= Quantity::of(&high));
    }
}
