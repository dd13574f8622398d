//! Validation of the request policy of a capacity that several claims share (KEP-5075).

use crate::findings::Findings;
use crate::quantity::Quantity;
use crate::validation::Field;

const VALUES_MAX: usize = 10;

fn amount(field: Field<'_>) -> Quantity {
    Quantity::of_json(field.value).unwrap_or_default()
}

pub(super) fn validate_policy(capacity: Field<'_>, findings: &mut Findings) {
    let (policy, total) = (capacity.get("requestPolicy"), amount(capacity.get("value")));
    let (values, range, default) = (policy.get("validValues"), policy.get("validRange"), policy.get("default"));
    if !values.is_empty() && range.is_set() {
        let message =
            r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#;
        policy.forbid(message, findings);
    } else if !values.is_empty() && default.require("required when validValues is defined", findings) {
        validate_values(values, default, total, findings);
    } else if range.is_set()
        && [default, range.get("min")]
            .iter()
            .all(|field| field.require("required when validRange is defined", findings))
    {
        validate_range(range, default, total, findings);
    }
}

fn validate_values(values: Field<'_>, default: Field<'_>, total: Quantity, findings: &mut Findings) {
    for (before, value) in values.items().zip(values.items().skip(1)) {
        if amount(before) > amount(value) {
            value.invalid("values must be sorted in ascending order", findings);
        } else if amount(before) == amount(value) {
            findings.duplicate(value.at, value.value);
        }
    }
    values.each(VALUES_MAX, findings, &|value, findings| {
        if amount(value) > total {
            value.invalid(&format!("option is larger than capacity value: {total}"), findings);
        }
    });
    if !values.items().any(|value| amount(value) == amount(default)) {
        findings.invalid(values.at, default.value, "default value is not valid according to the requestPolicy");
    }
}

fn validate_range(range: Field<'_>, default: Field<'_>, total: Quantity, findings: &mut Findings) {
    for name in ["min", "max"].into_iter().filter(|name| amount(range.get(name)) > total) {
        range.get(name).invalid(&format!("{name} is larger than capacity value: {total}"), findings);
    }
    let (min, max) = (amount(range.get("min")), range.find("max"));
    if amount(default) < min {
        default.invalid(&format!("default is less than min: {min}"), findings);
    }
    if let Some(max) = max.map(amount).filter(|max| amount(default) > *max) {
        default.invalid(&format!("default is more than max: {max}"), findings);
    }
    let Some(step) = range.find("step") else { return };
    let size = amount(step);
    if !size.sign().is_gt() {
        return step.invalid("must be greater than zero", findings);
    }
    if min.plus(size) > total {
        step.invalid(&format!("one step {} is larger than capacity value: {total}", min.plus(size)), findings);
    }
    for bound in [default].into_iter().chain(max).filter(|bound| amount(*bound).minus(min).milli() % size.milli() != 0)
    {
        findings.invalid(
            step.at,
            bound.value,
            &format!("value is not a multiple of a given step ({size}) from ({min})"),
        );
    }
}
