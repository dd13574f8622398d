//! A small store as the seed of backups, and what a restore does with their contents.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raft_backup::{Contents, RevisionBump};
use raft_state::store::Store;
use raft_state::txn::{Op, Put};
use raft_state::{Action, Command, Expect, Keyring, ObjectCommand, Payload, Snapshot, State, Txn};
use tests_solo::{Solo, TestKeyring};

use crate::runtime;

/// An object, an encrypted one, and so many keys with a lease.
pub(crate) fn snapshot(keys: usize) -> Snapshot {
    let json = Bytes::from_static(br#"{"metadata":{"name":"a"}}"#);
    let splice_at = r#"{"metadata":{"#.len() as u32;
    let object = |key: &'static str, payload| {
        Command::Object(ObjectCommand {
            key: key.into(),
            epoch: None,
            expect: Expect::Any,
            action: Action::Put(payload),
        })
    };
    let put = |number| {
        Op::Put(Put {
            key: format!("key-{number}").into(),
            value: Some(json.clone()),
            lease: Some(7),
            want_previous: false,
        })
    };
    let commands = vec![
        Command::LeaseGrant { id: 7, ttl_s: 60 },
        object("/registry/core/secrets/default/a", TestKeyring.seal(b"", &json, splice_at)),
        object(
            "/registry/core/configmaps/default/a",
            Payload::Object { json: json.clone(), splice_at },
        ),
        Command::EtcdTxn(Txn { then: (0..keys).map(put).collect(), ..Txn::default() }),
    ];
    let store = Solo::new();
    runtime::run(store.propose(commands, Instant::now()))
        .and_then(Result::ok)
        .expect("a store that takes everything");
    store.snapshot()
}

/// Raises the revisions and loads the state; `None` when a restore refuses.
pub(crate) fn restore(mut contents: Contents) -> Option<()> {
    contents.bump_revisions(RevisionBump::default()).ok()?;
    let mut state = State::new(Arc::new(TestKeyring));
    for (at, record) in &contents.versions {
        assert!(at.revision <= contents.scalars.revision, "a key from the future");
        state.load_record(*at, record).ok()?;
    }
    for (id, lease) in &contents.leases {
        state.load_lease(*id, *lease);
    }
    Some(())
}
