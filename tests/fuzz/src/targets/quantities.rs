//! Two quantities: each is written in a form that reads as the same, and their sum keeps the order.

use std::cmp::Ordering;

use api_kinds::quantity::{Quantity, canonical};

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "quantities", seeds: || lines(SEEDS), check };

const SEEDS: &str = "
100m 1.5Gi
-0.000000001 +2e3
9223372036854775807 7Ei
1E-7 .5n
123456789012345678901234567890123456789k -1e2147483647
";

fn read(text: &str) -> Option<Quantity> {
    let (amount, written) = (Quantity::parse(text), canonical(text));
    assert_eq!(amount.is_some(), written.is_ok());
    if let Some(written) = written.ok()? {
        assert_eq!(
            Quantity::parse(&written).map(Quantity::sign),
            amount.map(Quantity::sign),
            "{written}"
        );
    }
    let amount = amount?;
    assert_eq!((amount.milli().cmp(&0), amount.value().cmp(&0)), (amount.sign(), amount.sign()));
    // Above the largest suffix Kubernetes loses the exponent, and so do we.
    if amount.value().unsigned_abs() < i64::MAX.unsigned_abs() {
        assert_eq!(Quantity::parse(&amount.to_string()), Some(amount));
    }
    Some(amount)
}

fn check(input: &[u8]) -> Option<()> {
    let (a, b) = str::from_utf8(input).ok()?.split_once(' ')?;
    let (a, b) = (read(a)?, read(b)?);
    assert_eq!(a.plus(b), b.plus(a));
    assert_eq!(a.minus(a).sign(), Ordering::Equal);
    assert_ne!(a.minus(b).sign(), if a < b { Ordering::Greater } else { Ordering::Less });
    Some(())
}
