//! Transactions on lists, as histories record them.

use crate::common::history::Op;

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Appends an element to a list.
    Append(String, u64),
    /// Reads a list, and its elements.
    Read(String, Vec<u64>),
}

/// A transaction that happened, or may have happened.
#[derive(Clone, Debug)]
pub(super) struct Transaction<'a> {
    /// The recorded call.
    pub(super) op: &'a Op,
    /// Its steps, in order. Only the appends are known of a transaction that may have happened.
    pub(super) steps: Vec<Step>,
    /// Whether it certainly happened.
    pub(super) certain: bool,
}

/// Decodes `[["append", key, element], ["r", key, [elements]]]`.
pub(super) fn transaction(op: &Op) -> Transaction<'_> {
    let certain = op.result().is_some();
    let steps =
        op.result().unwrap_or(&op.input).as_array().into_iter().flatten().filter_map(|step| {
            let key = step[1].as_str()?.to_owned();
            match step[0].as_str()? {
                "append" => Some(Step::Append(key, step[2].as_u64()?)),
                _ if certain => Some(Step::Read(
                    key,
                    step[2].as_array()?.iter().filter_map(serde_json::Value::as_u64).collect(),
                )),
                _ => None,
            }
        });
    Transaction { steps: steps.collect(), op, certain }
}
