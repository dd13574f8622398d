//! The properties of the workload `ledger`: transactions over objects and keys.

pub(super) mod fencing;
pub(super) mod receipts;
pub(super) mod sums;

use raft_state::Event;

use crate::workloads::ledger::RECEIPT;

/// The id of the transfer whose receipt this event writes.
fn transfer_id(event: &Event) -> Option<String> {
    let is_receipt = *event.entry.key == *RECEIPT.as_bytes();
    is_receipt.then(|| String::from_utf8_lossy(&event.entry.value()).into_owned())
}
