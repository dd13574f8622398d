//! What happens in a cluster's life.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_state::{Command, MetadataRecord, Revocation, RevocationKind};
use rand::Rng;
use rand::seq::IndexedRandom;
use trireme_backup::restore::RestorePoint;
use trireme_pki::keyring::Keyring;

use crate::checks::{self, Tally};
use crate::world::{MASTERS, World, files};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Burst,
    Failover,
    Crash,
    /// A follower loses contact with the leader.
    Disconnect,
    /// Somebody copies one master's directory into another's.
    Copy,
    RotateKey,
    RotateCa,
    Revoke,
    Compact,
    ClockStep,
    Outage,
    Damage,
    /// A restored copy that writes to its source's location, because it was not declared.
    Drill,
    Restore,
}

impl Event {
    pub const ALL: [Self; 14] = [
        Self::Burst,
        Self::Failover,
        Self::Crash,
        Self::Disconnect,
        Self::Copy,
        Self::RotateKey,
        Self::RotateCa,
        Self::Revoke,
        Self::Compact,
        Self::ClockStep,
        Self::Outage,
        Self::Damage,
        Self::Drill,
        Self::Restore,
    ];

    pub async fn happen(self, world: &mut World, tally: &mut Tally) {
        let revision = world.cluster.revision();
        match self {
            Self::Burst => {
                for _ in 0..12 {
                    world.write(4000).await;
                }
            }
            Self::Failover => world.cluster.elect((world.cluster.leader + 1) % MASTERS),
            Self::Crash => {
                let index = world.random.random_range(0..MASTERS);
                world.cluster.masters.remove(&index);
                world.pass(1..9000).await;
                world.start(index);
                world.pass(1..5000).await;
            }
            Self::Disconnect => {
                let store =
                    world.cluster.masters[&((world.cluster.leader + 1) % MASTERS)].store.clone();
                store.status.send_modify(|status| status.ready = false);
                world.work(3, 3000).await;
                store.status.send_modify(|status| status.ready = true);
            }
            Self::Copy => {
                let [from, to] = [(); 2].map(|()| world.random.random_range(0..world.directories));
                copy_directory(world, from, to);
            }
            Self::RotateKey => rotate_key(world).await,
            Self::RotateCa => world.set_ca(revision),
            Self::Revoke => {
                world.cluster.state.revoked.insert(revision.to_string());
                world
                    .cluster
                    .apply(Revocation::new(RevocationKind::User, revision.to_string(), 1).command())
                    .await;
            }
            Self::Compact => world.cluster.apply(Command::Compact { revision }).await,
            Self::ClockStep => {
                // Half of them correct the clock. Steps below a second are not recorded.
                let wrong_s =
                    [-3600, -20, -3, 3, 20, 30 * 86_400].choose(&mut world.random).unwrap();
                world.stepped_us.store(
                    if world.random.random() { wrong_s * 1_000_000 } else { 0 },
                    Ordering::SeqCst,
                );
                world.may_be_ambiguous = true;
                world.pass(1..6000).await;
            }
            Self::Outage => {
                world.set_location_available(false);
                world.work(3, 3000).await;
                world.set_location_available(true);
            }
            Self::Damage => damage(world),
            Self::Drill => drill(world, tally).await,
            Self::Restore => restore(world, tally).await,
        }
    }
}

/// One step of `trireme keys`, and the restarts after it.
async fn rotate_key(world: &mut World) {
    let mut keyring = Keyring::parse(&world.keyring().text(), "the keyring").unwrap();
    keyring.promote().or_else(|_| keyring.retire()).or_else(|_| keyring.add()).unwrap();
    world.keyrings.push(Arc::new(keyring));
    for index in 0..MASTERS {
        let master = world.cluster.masters.remove(&index).unwrap();
        world.during(master.scheduler.stop()).await;
        world.pass(1..2000).await;
        world.start(index);
    }
}

/// As rsync does without `--delete`.
pub fn copy_directory(world: &World, from: usize, to: usize) {
    let [from, to] = [from, to].map(|index| world.path(&format!("disk/{index}")));
    for file in files(&from) {
        let path = to.join(file.strip_prefix(&from).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // An error: a master has just renamed or pruned it.
        if file.extension().is_none_or(|it| it != "partial")
            && fs::copy(file, world.path("copied")).is_ok()
        {
            fs::rename(world.path("copied"), path).unwrap();
        }
    }
}

fn damage(world: &mut World) {
    let mut all = files(&world.path("disk"));
    all.retain(|path| path.extension().is_some_and(|it| it == "backup" || it == "changes"));
    let Some(path) = all.choose(&mut world.random) else { return };
    // A master may just have pruned it.
    let Ok(mut bytes) = fs::read(path) else { return };
    world.has_damage = true;
    let at = world.random.random_range(0..bytes.len().max(1));
    match (world.random.random_range(0..3), bytes.get_mut(at)) {
        (0, Some(byte)) => *byte ^= 0x40,
        (1, _) => bytes.truncate(at),
        _ => return drop(fs::remove_file(path)),
    }
    fs::write(path, bytes).unwrap();
}

async fn drill(world: &mut World, tally: &mut Tally) {
    // Only the source's backups tell that it ran beside the drill.
    checks::await_backup(world).await;
    let copy = world.gather(0..MASTERS);
    let Some(state) =
        checks::restore(world, &copy, RestorePoint::Latest, Some(&world.cluster.name), tally).await
    else {
        return;
    };
    let source = world.start_restored(state).await;
    world.set_ca(checks::DRILL_CA);
    world.work(2, 3000).await;

    let drill = std::mem::replace(&mut world.cluster, source);
    let model = world.model.get_mut(&drill.name).unwrap();
    model.is_drill = true;
    let meanwhile: Vec<_> =
        model.periods.iter().map(|(times, _)| (times.clone(), world.cluster.revision())).collect();
    world.model.get_mut(&world.cluster.name).unwrap().periods.extend(meanwhile);
    drop(drill);
    world.may_be_ambiguous = true;
    world.work(4, 3000).await;
}

/// The cluster is lost, and restored to its latest state or to any earlier moment, also of an
/// ancestor.
async fn restore(world: &mut World, tally: &mut Tally) {
    world.cluster.masters.clear();
    world.pass(3000..9000).await;
    let copy = world.gather(0..MASTERS);
    let point = if world.random.random() { RestorePoint::Latest } else { checks::any_point(world) };
    match checks::restore(world, &copy, point, None, tally).await {
        Some(state) if !world.model[&state.cluster].is_drill => {
            drop(world.start_restored(state).await)
        }
        _ => (0..MASTERS).for_each(|index| world.start(index)),
    }
}
