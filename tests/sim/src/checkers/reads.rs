//! Reads: a linearizable read sees every revision that any client knew of when it was sent, and
//! every read returns exactly the state at its revision. The order of revisions is the
//! linearization.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_state::Revision;
use raft_state::store::ReadLevel;

use super::checker::{Checker, CommittedLog};
use crate::common::client_history::{ClientHistory, Read};

/// Compares the clients' reads with the log.
#[derive(Default)]
pub struct Reads;

impl Checker for Reads {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        let mut reads: Vec<&Read> = history.reads.iter().collect();
        reads.sort_by_key(|read| read.revision);
        let mut live: BTreeMap<Bytes, (Revision, Bytes)> = BTreeMap::new();
        let mut events = log.events.iter().peekable();
        for read in reads {
            while let Some((_, at)) = events.next_if(|(revision, _)| **revision <= read.revision) {
                for event in at {
                    match event.deleted {
                        true => live.remove(&event.entry.key[..]),
                        false => live
                            .insert(event.entry.key_bytes(), (event.revision, event.entry.bytes())),
                    };
                }
            }
            check_freshness(read, violations);
            let expected = live
                .range(read.prefix.clone()..)
                .take_while(|(key, _)| key.starts_with(&read.prefix))
                .map(|(key, (revision, value))| (key, revision, value));
            if !expected
                .eq(read.entries.iter().map(|(key, revision, value)| (key, revision, value)))
            {
                let (level, revision) = (read.level, read.revision);
                let shown: Vec<_> = read.entries.iter().map(|(key, at, _)| (key, at)).collect();
                violations.push(format!(
                    "a read ({level:?}) at revision {revision} found {shown:?}, which was not so"
                ));
            }
        }
    }
}

fn check_freshness(read: &Read, violations: &mut Vec<String>) {
    let (sent_us, revision) = (read.sent_us, read.revision);
    let fits = match read.level {
        ReadLevel::Linearizable => revision >= read.floor,
        ReadLevel::AtLeast(wanted) => revision >= wanted,
        ReadLevel::Exact(wanted) => revision == wanted,
    };
    if !fits {
        let (level, floor) = (read.level, read.floor);
        violations.push(format!(
            "a read ({level:?}) sent at {sent_us} us saw {revision}, though {floor} was known"
        ));
    }
}
