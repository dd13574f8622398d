//! A client that turns the history of objects on, writes under its name, prunes, and reads the past
//! at any member.

use std::sync::Arc;

use bytes::Bytes;
use raft_state::object_history::{HistoryReader, PastVersion, Scope, Unreadable};
use raft_state::store::{ReadLevel, Store};
use raft_state::{
    Action, Attribution, Author, Command, Expect, HistoryCommand, ObjectCommand, Revision,
};
use tests_solo::TestKeyring;

use super::objects::{object, propose};
use crate::common::client_history::{ChangeList, Read};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;

/// Its own keys, and those of the workload `objects`.
const PREFIXES: [&str; 3] =
    ["/registry/core/services/", "/registry/core/configmaps/", "/registry/core/secrets/"];

/// How far back it lists changes: lists of all would take most of a world's time.
const LISTED_MAX: Revision = 60;

/// Starts the client.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, _clients: u64) {
    cluster.with_history(|history| history.busy += 1);
    cluster.spawner.spawn(WORLD, run(cluster.clone(), rng.clone()));
}

async fn run(cluster: Arc<Cluster>, mut rng: Rng) {
    let mut written = 0;
    while !cluster.with_history(|history| history.closing) {
        let pause_us = rng.between(1, 40_000);
        cluster.clock.sleep(pause_us).await;
        let Some(store) = cluster.pick(&mut rng) else { continue };
        let time_ms = i64::try_from(cluster.clock.now_us() / 1000).unwrap_or_default();
        let known = cluster.with_history(|history| history.known_revision);
        let command = if !read(&cluster, &*store, &mut rng) {
            Command::History(HistoryCommand::Keep { time_ms, excluded: Vec::new() })
        } else if rng.permille(30) {
            Command::History(HistoryCommand::Prune {
                through: known.saturating_sub(rng.below(200)),
                time_ms,
            })
        } else {
            written += 1;
            let user = format!("history-{written}");
            let key = format!("{}default/s{}", PREFIXES[0], rng.below(3)).into();
            let action =
                if rng.permille(400) { Action::Delete } else { Action::Put(object(&user)) };
            let write =
                Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action });
            let authors = vec![Author { user, client: String::new() }];
            Command::Attributed(
                Attribution { time_ms, authors, is_heartbeat: false },
                Box::new(write),
            )
        };
        propose(&cluster, &*store, vec![command]).await;
    }
    cluster.with_history(|history| history.busy -= 1);
}

/// Records some objects at a past revision, and some changes. False when the member has no history
/// yet.
fn read(cluster: &Cluster, store: &dyn Store, rng: &mut Rng) -> bool {
    let (live, mut is_whole) = (store.snapshot(), false);
    let Some(table) = store.history_table() else { return false };
    table.read(&mut |rows| {
        let mut reader = HistoryReader::new(rows, &live).expect("memory is readable");
        is_whole = reader.is_whole();
        let floor = reader.coverage().floor;
        if !is_whole || floor > live.revision() {
            return;
        }
        let revision = floor + rng.below(live.revision() - floor + 1);
        let prefix = Bytes::from(*rng.pick(&PREFIXES).unwrap_or(&PREFIXES[0]));
        let entries = objects_at(&mut reader, &prefix, revision);
        // A row is missing. No state has such a key, so the checker reports the read.
        let entries =
            entries.unwrap_or_else(|Unreadable(why)| vec![(why.into(), revision, Bytes::new())]);
        let (sent_us, level) = (cluster.clock.now_us(), ReadLevel::Exact(revision));
        let mut list = ChangeList {
            after: revision,
            until: live.revision().min(revision + LISTED_MAX),
            changes: Vec::new(),
        };
        let mut after = revision;
        while let Some(change) =
            reader.next_change(Scope::Cluster, after).expect("memory is readable")
            && change.revision <= list.until
        {
            after = change.revision;
            list.changes.push(change);
        }
        cluster.with_history(|history| {
            history.reads.push(Read { sent_us, floor: 0, level, revision, prefix, entries });
            history.change_lists.push(list);
        });
    });
    is_whole
}

fn objects_at(
    reader: &mut HistoryReader<'_>,
    prefix: &[u8],
    revision: Revision,
) -> Result<Vec<(Bytes, Revision, Bytes)>, Unreadable> {
    let (mut entries, mut after) = (Vec::new(), None);
    while let Some(key) = reader.next_key(prefix, after.as_deref())? {
        if let PastVersion::Present(entry) = reader.version_at(&key, revision, &TestKeyring)? {
            entries.push((key.clone(), entry.mod_revision, entry.bytes()));
        }
        after = Some(key);
    }
    Ok(entries)
}
