//! Each directory has one writer, whichever masters share it, and whatever is copied into it.

use std::sync::atomic::Ordering;

use trireme_backup::restore::{RestoreError, RestorePoint, Selection};

use crate::events::copy_directory;
use crate::refusals::{LATEST, read};
use crate::world::{MASTERS, World};

async fn start(directories: usize) -> World {
    let mut world = World::new(1).await;
    world.directories = directories;
    world.keep_one_chain();
    world.work(1, 5000).await;
    world
}

/// The writer that each master names.
fn writers(world: &World) -> Vec<String> {
    world.cluster.masters.values().map(|master| master.status.report().unwrap().writer).collect()
}

async fn check_writers_stay(world: &mut World, expected: &[&str]) {
    for _ in 0..20 {
        world.work(1, 500).await;
        assert_eq!(writers(world), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_directory_follows_the_leader() {
    let mut world = start(1).await;
    check_writers_stay(&mut world, &["0", "0", "0"]).await;
    world.cluster.elect(2);
    check_writers_stay(&mut world, &["2", "2", "2"]).await;
    world.start(0);
    check_writers_stay(&mut world, &["2", "2", "2"]).await;
}

#[tokio::test(start_paused = true)]
async fn one_of_two_followers_writes_to_their_directory() {
    let mut world = start(2).await;
    world.cluster.elect(1);
    check_writers_stay(&mut world, &["0", "1", "0"]).await;
    world.cluster.masters[&0].store.status.send_modify(|status| status.ready = false);
    world.work(1, 10_000).await;
    check_writers_stay(&mut world, &["", "1", "2"]).await;
}

#[tokio::test(start_paused = true)]
async fn copies_between_directories_stop_no_writer() {
    let mut world = start(MASTERS).await;
    for _ in 0..3 {
        copy_directory(&world, 0, 1);
        copy_directory(&world, 1, 0);
        check_writers_stay(&mut world, &["0", "1", "2"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_vouches_for_no_time() {
    let mut world = start(MASTERS).await;
    let store = world.cluster.masters[&1].store.clone();
    store.lags.store(true, Ordering::SeqCst);
    let begun_s = world.now_s();
    world.work(4, 5000).await;
    assert!(world.writers_report(1).unwrap().restorable_s <= begun_s);
    store.lags.store(false, Ordering::SeqCst);
    world.work(3, 5000).await;

    let meanwhile =
        Selection { point: RestorePoint::Time((begun_s + 10).cast_signed() * 1_000_000), ..LATEST };
    assert!(matches!(
        read(&world.path("disk/1"), &meanwhile).await,
        Err(RestoreError::NotCovered { .. })
    ));
    assert!(read(&world.path("disk/2"), &meanwhile).await.is_ok());
    assert_eq!(
        read(&world.path("disk/1"), &LATEST).await.unwrap().contents.scalars.revision,
        world.cluster.revision()
    );
}
