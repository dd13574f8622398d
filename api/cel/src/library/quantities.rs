//! Quantities of resources: `quantity('1Gi')`.

use std::cmp::Ordering;

use api_kinds::quantity::{Quantity, canonical};

use super::Price::{Scan, Unit};
use super::{Row, row};
use crate::error::{Result, failed};
use crate::value::{Amount, Val};

pub(super) const ROWS: &[Row] = &[
    row("quantity(string) -> Quantity", Scan(0), |a, _| {
        let text = a[0].text()?;
        canonical(text)
            .map(|_| Amount::written(Quantity::of(text), text).into())
            .map_err(|error| failed(error.to_string()))
    }),
    row("isQuantity(string) -> bool", Scan(0), |a, _| {
        Ok(Quantity::parse(a[0].text()?).is_some().into())
    }),
    row("sign(Quantity) -> int", Unit, |a, _| Ok(Val::Int(a[0].quantity()?.sign() as i64))),
    row(".sign(Quantity) -> int", Unit, |a, _| Ok(Val::Int(a[0].quantity()?.sign() as i64))),
    row(".isGreaterThan(Quantity, Quantity) -> bool", Unit, |a, _| Ok(order(a)?.is_gt().into())),
    row(".isLessThan(Quantity, Quantity) -> bool", Unit, |a, _| Ok(order(a)?.is_lt().into())),
    row(".compareTo(Quantity, Quantity) -> int", Unit, |a, _| Ok(Val::Int(order(a)? as i64))),
    row(".isInteger(Quantity) -> bool", Unit, |a, _| Ok(integer(a[0].amount()?).is_ok().into())),
    row(".asInteger(Quantity) -> int", Unit, |a, _| integer(a[0].amount()?).map(Val::Int)),
    row(".asApproximateFloat(Quantity) -> double", Unit, |a, _| Ok(float(a[0].quantity()?).into())),
    row(".add(Quantity, T) -> Quantity where T: Quantity int", Unit, |a, _| {
        Ok(a[0].amount()?.combine(amount(&a[1])?, Quantity::plus).into())
    }),
    row(".sub(Quantity, T) -> Quantity where T: Quantity int", Unit, |a, _| {
        Ok(a[0].amount()?.combine(amount(&a[1])?, Quantity::minus).into())
    }),
];

fn order(arguments: &[Val<'_>]) -> Result<Ordering> {
    Ok(arguments[0].quantity()?.cmp(&arguments[1].quantity()?))
}

fn amount(value: &Val<'_>) -> Result<Amount> {
    if let Val::Int(ones) = value { Ok(Amount::from(*ones)) } else { value.amount() }
}

fn integer(amount: Amount) -> Result<i64> {
    amount.integer().ok_or_else(|| failed("cannot convert value to integer"))
}

/// The canonical text of a fraction has an exponent, or a suffix that stands for one.
fn float(quantity: Quantity) -> f64 {
    let text = quantity.to_string().replace('m', "e-3").replace('u', "e-6").replace('n', "e-9");
    text.parse().unwrap_or(quantity.value() as f64)
}
