//! Sums: objects and keys together have the opening sum at each version that a list or a watch's
//! progress reports. Other checkers show that those readers have the state of that version.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_state::Revision;
use raft_state::store::ReadLevel;

use crate::checkers::checker::{Checker, CommittedLog};
use crate::common::client_history::ClientHistory;
use crate::workloads::ledger::{TOTAL, balance};

/// Compares the reported versions with the log.
#[derive(Default)]
pub struct Sums;

impl Checker for Sums {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        let sums = sums(log);
        // A read at an exact revision may see a part of a transaction.
        let lists = history.reads.iter().filter(|read| !matches!(read.level, ReadLevel::Exact(_)));
        let lists = lists.map(|read| ("a list", read.revision));
        let watches = history.cache_versions.iter().map(|revision| ("a watch", *revision));
        let wrong = lists.chain(watches).find_map(|(reader, revision)| {
            let (_, sum) = sums.range(..=revision).next_back()?;
            (*sum != TOTAL).then(|| {
                format!("{reader} reported revision {revision}, whose sum is {sum}, not {TOTAL}")
            })
        });
        violations.extend(wrong);
    }
}

/// The sum after each revision that has changed an account.
fn sums(log: &CommittedLog) -> BTreeMap<Revision, i64> {
    let mut accounts: BTreeMap<Bytes, i64> = BTreeMap::new();
    let mut sums = BTreeMap::new();
    for event in log.events.values().flatten() {
        if let Some(balance) = balance(&event.entry) {
            accounts.insert(event.entry.key_bytes(), if event.deleted { 0 } else { balance });
            sums.insert(event.revision, accounts.values().sum());
        }
    }
    sums
}
