//! A restore that cannot give the newest state says so, and leaves a way to the sound one before
//! it.

use std::fs;
use std::path::Path;

use trireme_backup::restore::{self, RecoveredState, RestoreError, RestorePoint, Selection};

use crate::world::{World, files, target};

pub const LATEST: Selection<'_> =
    Selection { point: RestorePoint::Latest, accepts_nearest: false, cluster: None, keyring: None };

pub async fn read(
    location: &Path,
    selection: &Selection<'_>,
) -> Result<RecoveredState, RestoreError> {
    restore::read(&target(location.into()), selection, &std::env::temp_dir()).await
}

/// Makes reads of a file fail with EIO, as those of a process's address 0 do.
pub fn add_bad_sector(path: &Path) {
    fs::remove_file(path).unwrap();
    std::os::unix::fs::symlink("/proc/self/mem", path).unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_a_bad_sector_can_be_accepted() {
    let mut world = World::new(1).await;
    world.keep_one_chain();
    world.work(3, 5000).await;
    let copy = world.gather(0..1);
    add_bad_sector(&files(&copy.path().join("continuous/changes")).pop().unwrap());

    let location = copy.path().to_owned();
    assert!(matches!(read(&location, &LATEST).await, Err(RestoreError::Refused(_))));
    let state = read(&location, &Selection { accepts_nearest: true, ..LATEST }).await.unwrap();
    assert!(state.warnings.iter().any(|it| it.contains("are lost")), "{:?}", state.warnings);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_a_full_backup_leads_to_its_source() {
    let mut world = World::new(1).await;
    world.work(1, 5000).await;
    let location = world.path("disk/0");
    let state = read(&location, &LATEST).await.unwrap();
    let source = world.start_restored(state).await.name;
    world.work(1, 5000).await;
    world.cluster.masters.clear();
    let mut bases = files(&world.path("disk/0"));
    bases.retain(|path| path.extension().is_some_and(|it| it == "backup"));
    fs::remove_file(bases.pop().unwrap()).unwrap();

    let Err(RestoreError::NoFullBackup { earlier, .. }) = read(&location, &LATEST).await else {
        panic!("the refusal does not name the source")
    };
    let state = read(&location, &Selection { cluster: Some(&earlier), ..LATEST }).await.unwrap();
    assert_eq!(state.cluster, source);
}

#[tokio::test(start_paused = true)]
async fn the_key_of_an_earlier_installation_gives_a_warning() {
    let mut earlier = World::new(1).await;
    earlier.work(1, 5000).await;
    earlier.cluster.masters.clear();
    let mut later = World::new(2).await;
    later.stepped_us.store(3_600_000_000, std::sync::atomic::Ordering::SeqCst);
    std::os::unix::fs::symlink(earlier.path("disk/0"), later.path("disk/0")).unwrap();
    later.work(1, 5000).await;

    let location = earlier.path("disk/0");
    for (keyring, warnings) in [(earlier.keyring(), 1), (later.keyring(), 0)] {
        let state =
            read(&location, &Selection { keyring: Some(&keyring), ..LATEST }).await.unwrap();
        assert_eq!(state.warnings.len(), warnings, "{:?}", state.warnings);
    }
}
