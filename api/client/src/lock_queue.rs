//! Waiting in a lock's queue. Each waiter watches only the key before its own, so a handover wakes
//! one, and that one does not read the queue again.

use api_proto::v1;
use bytes::Bytes;
use tokio::time::sleep;

use crate::error::is_outage;
use crate::masters::{PAUSE_MAX, random_id};
use crate::{Client, Error, Freshness, store_service};

/// Waits until a key is the oldest with its prefix, and returns its create revision.
pub(crate) async fn until_first(
    client: &Client,
    prefix: &Bytes,
    key: &Bytes,
) -> Result<u64, Error> {
    loop {
        let (mut queue, revision) =
            match client.list(prefix.clone(), Freshness::Linearizable).collect().await {
                Err(error) if is_outage(&error) || matches!(error, Error::Compacted { .. }) => {
                    sleep(PAUSE_MAX).await;
                    continue;
                }
                listed => listed?,
            };

        queue.sort_by_key(|entry| entry.create_revision);
        let position = queue.iter().position(|entry| entry.key == *key).ok_or(Error::LockLost)?;
        let token = queue[position].create_revision;
        let Some(before) = position.checked_sub(1) else { return Ok(token) };
        let predecessor = Bytes::copy_from_slice(&queue[before].key);

        // A long queue's waiters would each keep a copy of it.
        drop(queue);
        until_changed(client, predecessor, revision).await?;
        if is_first(client, prefix, key, token).await {
            return Ok(token);
        }
    }
}

/// Whether the key with this create revision is there, and no older one. False if no master tells.
async fn is_first(client: &Client, prefix: &Bytes, key: &Bytes, token: u64) -> bool {
    let is_oldest = v1::Compare {
        keys: Some(store_service::prefix(prefix.clone())),
        relation: v1::compare::Relation::Greater.into(),
        operand: Some(v1::compare::Operand::CreateRevision(token.cast_signed() - 1)),
    };
    let txn = v1::TxnRequest { compares: vec![guard(key, token), is_oldest], ..Default::default() };
    let answer = client.with_own_request_id(&random_id()).txn(txn).await;
    answer.is_ok_and(|response| response.succeeded)
}

/// The condition that the key with this create revision is there.
pub(crate) fn guard(key: &Bytes, token: u64) -> v1::Compare {
    v1::Compare {
        keys: Some(v1::KeyRange { start: key.clone(), end: None }),
        relation: v1::compare::Relation::Equal.into(),
        operand: Some(v1::compare::Operand::CreateRevision(token.cast_signed())),
    }
}

/// Waits until the key with this create revision is known to be gone. A failed read does not show
/// that, and is retried.
pub(crate) async fn until_deleted(client: &Client, key: &Bytes, create_revision: u64) {
    loop {
        let outcome = match client.get(key.clone(), Freshness::Linearizable).await {
            Ok((Some(entry), revision)) if entry.create_revision == create_revision => {
                until_changed(client, key.clone(), revision).await
            }
            Ok(_) => return,
            Err(error) => Err(error),
        };
        if outcome.is_err() {
            sleep(PAUSE_MAX).await;
        }
    }
}

/// Waits for a change of the key, or for a compaction that may hide one.
async fn until_changed(client: &Client, key: Bytes, after: u64) -> Result<(), Error> {
    let mut watch = client.watch_keys(v1::KeyRange { start: key, end: None }, Some(after), false);
    loop {
        match watch.next().await {
            Ok(events) if events.is_empty() => {}
            Ok(_) | Err(Error::Compacted { .. }) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}
