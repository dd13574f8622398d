//! Consumable capacity: how much of a shareable device a request takes (KEP-5075).

use std::collections::BTreeMap;

use api_json::Value;
use api_kinds::path::{entries, has, items};
use api_kinds::quantity::Quantity;

/// Amounts by the name of a capacity.
pub type Amounts<'a> = BTreeMap<&'a str, Quantity>;

/// What a request takes of each capacity; `None` when the device could not serve it even if it were unused.
pub fn consumed<'a>(request: &Value, device: &'a Value) -> Option<Amounts<'a>> {
    if entries(&request["capacity"], "requests").any(|(name, _)| !has(&device["capacity"], name)) {
        return None;
    }
    let amounts = entries(device, "capacity").map(|(name, capacity)| {
        let (total, policy) = (Quantity::of_json(&capacity["value"])?, &capacity["requestPolicy"]);
        let amount = match Quantity::of_json(&request["capacity"]["requests"][name]) {
            Some(asked) => round_up(asked, policy)?,
            None => Quantity::of_json(&policy["default"]).unwrap_or(total),
        };
        (amount <= total).then_some((name, amount))
    });
    amounts.collect()
}

/// The least amount that a policy allows and that covers the request.
fn round_up(asked: Quantity, policy: &Value) -> Option<Quantity> {
    let listed = items(policy, "validValues");
    if !listed.is_empty() {
        return listed.iter().filter_map(Quantity::of_json).filter(|valid| *valid >= asked).min();
    }
    let [min, max, step] = ["min", "max", "step"].map(|field| Quantity::of_json(&policy["validRange"][field]));
    let min = min.unwrap_or_default();
    let mut amount = asked.max(min);
    if let Some(step) = step.map(Quantity::milli).filter(|step| *step > 0) {
        amount = amount.plus(Quantity::from_milli(min.minus(amount).milli().rem_euclid(step)));
    }
    max.is_none_or(|max| amount <= max).then_some(amount)
}
