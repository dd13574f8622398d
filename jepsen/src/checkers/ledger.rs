//! The ledger: transactions over objects and keys are whole, applied once, and fenced.

use std::collections::HashMap;

use serde_json::Value;

use crate::common::checker::{CheckResult, Checker};
use crate::common::history::{End, Op};
use crate::common::record::RoundRecord;
use crate::workloads::ledger::{ACCOUNTS, BALANCE};

pub static SUMS: Checker = Checker {
    name: "sums",
    text: "objects and keys have the right sum at every version of a list, a mirror or a restore",
    check: check_sums,
};

pub static TRANSFERS: Checker = Checker {
    name: "transfers",
    text: "a transaction is applied once, or never if it has failed",
    check: check_transfers,
};

pub static FENCING: Checker = Checker {
    name: "fencing",
    text: "no deposed leader writes objects or keys",
    check: check_fencing,
};

fn calls<'a>(record: &'a RoundRecord, f: &'a str) -> impl Iterator<Item = &'a Op> {
    record.of("ledger").filter(move |op| op.f == f)
}

/// The receipts of all transfers at the end of the round, by their ids.
fn receipts(record: &RoundRecord) -> Option<&Value> {
    calls(record, "receipts").find_map(Op::result)
}

fn check_sums(record: &RoundRecord) -> CheckResult {
    let total = BALANCE * i64::try_from(ACCOUNTS).unwrap_or(0);
    let mut result = CheckResult::default();
    let mut counts = Vec::new();
    for f in ["list", "mirror", "restored"] {
        let reads: Vec<_> = calls(record, f).filter_map(|op| Some((op, op.result()?))).collect();
        counts.push(reads.len());
        for (op, found) in reads {
            let balances = found["balances"].as_array().into_iter().flatten();
            let balances: Vec<i64> = balances.filter_map(Value::as_i64).collect();
            let sum: i64 = balances.iter().sum();
            let is_before_opening = f == "restored" && balances.is_empty();
            if !is_before_opening && (balances.len() != ACCOUNTS || sum != total) {
                let text = format!(
                    "at revision {} of a {f} call, {} accounts hold {sum}, not {total}",
                    found["revision"],
                    balances.len()
                );
                result.add(text, vec![op.clone()]);
            }
        }
    }

    if let [lists, views, restores] = counts[..]
        && lists > 0
    {
        result.checked = format!("{lists} lists, {views} views of mirrors, {restores} restores");
    }
    result
}

fn check_transfers(record: &RoundRecord) -> CheckResult {
    let mut result = CheckResult::default();
    let Some(receipts) = receipts(record) else {
        for op in calls(record, "receipts") {
            result.add("the receipts cannot be read", vec![op.clone()]);
        }
        return result;
    };

    let mut done = 0;
    let mut unknown = 0;
    for op in calls(record, "transfer") {
        let (allowed, outcome) = match op.end {
            End::Ok(_) => (1..=1, "succeeded"),
            End::Info(_) => (0..=1, "has an unknown outcome"),
            End::Fail(_) | End::Refused { .. } => (0..=0, "failed"),
        };
        let count = receipts[&op.key]["count"].as_u64().unwrap_or(0);
        if !allowed.contains(&count) {
            let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
            let text = format!("transfer {} {outcome}, and was applied {times}", op.key);
            result.add(text, vec![op.clone()]);
        }
        done += usize::from(op.result().is_some());
        unknown += usize::from(matches!(op.end, End::Info(_)));
    }
    if done + unknown > 0 {
        result.checked = format!("{done} transfers, {unknown} of unknown outcome");
    }
    result
}

/// A leader is deposed by a call that says when, or by its lease's expiry. That shows once a later
/// leader writes.
fn check_fencing(record: &RoundRecord) -> CheckResult {
    let mut result = CheckResult::default();
    let Some(receipts) = receipts(record) else { return result };
    let deposition =
        |op: &Op| Some((op.input.as_u64()?, (op.result()?["revision"].as_u64()?, op.clone())));
    let depositions: HashMap<u64, (u64, Op)> =
        calls(record, "depose").filter_map(deposition).collect();
    let mut applied: Vec<(u64, u64, &Op)> = calls(record, "transfer")
        .filter_map(|op| Some((receipts[&op.key]["at"].as_u64()?, op.input["token"].as_u64()?, op)))
        .collect();
    applied.sort_by_key(|(at, ..)| *at);

    let mut newest: Option<(u64, &Op)> = None;
    for &(at, token, op) in &applied {
        if let Some((deposed_at, depose)) = depositions.get(&token)
            && at > *deposed_at
        {
            let text = format!("leader {token} was deposed at {deposed_at}, and wrote at {at}");
            result.add(text, vec![depose.clone(), op.clone()]);
        } else if let Some((later, successor)) = newest
            && later > token
        {
            let text = format!("leader {token} wrote at {at}, after leader {later}");
            result.add(text, vec![successor.clone(), op.clone()]);
        }
        if newest.is_none_or(|(later, _)| token > later) {
            newest = Some((token, op));
        }
    }

    if !applied.is_empty() {
        let is_fenced = |op: &&Op| matches!(op.end, End::Refused { .. });
        let fenced = calls(record, "transfer").filter(is_fenced).count();
        result.checked = format!("{} depositions, {fenced} fenced transfers", depositions.len());
    }
    result
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn op(f: &'static str, key: &str, input: Value, end: End) -> Op {
        Op {
            process: 0,
            workload: "ledger",
            f,
            key: key.to_owned(),
            input,
            master: 0,
            invoked: Duration::ZERO,
            completed: Some(Duration::ZERO),
            end,
        }
    }

    fn is_accepted(checker: &Checker, ops: Vec<Op>) -> bool {
        (checker.check)(&RoundRecord { ops, ..RoundRecord::default() }).anomalies.is_empty()
    }

    #[test]
    fn only_a_restore_may_have_no_accounts() {
        for (f, balances, expected) in [
            ("mirror", vec![90, 110, 100, 100, 100, 100], true),
            ("mirror", vec![90, 100, 100, 100, 100, 100], false),
            ("list", vec![600], false),
            ("list", vec![], false),
            ("restored", vec![], true),
            ("restored", vec![100, 100, 100], false),
        ] {
            let read = op(f, "", Value::Null, End::Ok(json!({"balances": balances})));
            assert_eq!(is_accepted(&SUMS, vec![read]), expected, "{f} {balances:?}");
        }
    }

    #[test]
    fn a_receipt_must_match_the_outcome() {
        for (end, expected) in [
            (End::Ok(Value::Null), [false, true, false]),
            (End::Info(String::new()), [true, true, false]),
            (End::Fail(String::new()), [true, false, false]),
        ] {
            let accepted = [0, 1, 2].map(|count| {
                let receipts =
                    op("receipts", "", Value::Null, End::Ok(json!({"a": {"count": count}})));
                is_accepted(
                    &TRANSFERS,
                    vec![op("transfer", "a", Value::Null, end.clone()), receipts],
                )
            });
            assert_eq!(accepted, expected, "{end:?}");
        }
    }

    #[test]
    fn a_write_after_a_deposition_or_a_successor_is_an_anomaly() {
        for (at, deposed_at, expected) in [(15, 16, true), (15, 14, false), (25, 30, false)] {
            let transfer =
                |id, token| op("transfer", id, json!({"token": token}), End::Info(String::new()));
            let ops = vec![
                transfer("old", 1),
                transfer("new", 2),
                op("depose", "", json!(1), End::Ok(json!({"revision": deposed_at}))),
                op(
                    "receipts",
                    "",
                    Value::Null,
                    End::Ok(json!({"old": {"at": at}, "new": {"at": 20}})),
                ),
            ];
            assert_eq!(is_accepted(&FENCING, ops), expected, "{at} {deposed_at}");
        }
    }
}
