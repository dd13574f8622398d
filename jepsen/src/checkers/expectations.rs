//! Expectations: what is checked while a fault lasts.

use crate::common::checker::{CheckResult, Checker};
use crate::common::history::End;
use crate::common::record::RoundRecord;

pub static CHECKER: Checker = Checker {
    name: "expectations",
    text: "every connected majority comes to serve, flipped bits are repaired, and empty masters start no second cluster",
    check: |record| collect(record, "expectations"),
};

/// Unlike the other expectations, no slow machine can fail these.
pub static MEMBERS: Checker = Checker {
    name: "members",
    text: "a master with a sound log keeps its id, and an acknowledged change of a member survives",
    check: |record| collect(record, "members"),
};

/// Reports the failed expectations that were recorded for this checker.
fn collect(record: &RoundRecord, checker: &str) -> CheckResult {
    let mut result = CheckResult::default();
    for (index, op) in record.of(checker).enumerate() {
        if let End::Fail(why) = &op.end {
            result
                .add(format!("{}, at {:.3} s: {why}", op.f, op.invoked.as_secs_f64()), Vec::new());
        }
        result.checked = format!("{} checks", index + 1);
    }
    result
}
