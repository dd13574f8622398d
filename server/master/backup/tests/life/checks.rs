//! The properties: a restore equals the model or refuses, and it does not refuse what the catalog
//! shows as covered.

use rand::Rng;
use rand::seq::{IndexedRandom, IteratorRandom};
use tempfile::TempDir;
use trireme_backup::catalog::Catalog;
use trireme_backup::recovery::{ClusterFiles, SECRETS_KEY};
use trireme_backup::restore::{self, RecoveredState, RestorePoint, Selection};
use trireme_pki::keyring::Keyring;

use crate::model::ModelState;
use crate::world::{MASTERS, World, target};

pub const DRILL_CA: u64 = u64::MAX;

/// Counts that show that the properties are not met by refusing.
#[derive(Debug, Default)]
pub struct Tally {
    pub restored: u64,
    pub refused: u64,
    pub covered: u64,
    last_refusal: String,
}

/// Any time or revision that any cluster had.
pub fn any_point(world: &mut World) -> RestorePoint {
    let periods = world.model.values().flat_map(|cluster| &cluster.periods);
    let (times, revision) = periods.choose(&mut world.random).unwrap();
    if world.random.random_ratio(1, 4) {
        RestorePoint::Revision(*revision)
    } else {
        RestorePoint::Time(world.random.random_range(times.clone()))
    }
}

/// Restores with the present key, and compares the result with the model. `None` is a refusal.
pub async fn restore(
    world: &World,
    copy: &TempDir,
    point: RestorePoint,
    cluster: Option<&str>,
    tally: &mut Tally,
) -> Option<RecoveredState> {
    restore_with(
        world,
        copy,
        &Selection { point, accepts_nearest: false, cluster, keyring: Some(&world.keyring()) },
        tally,
    )
    .await
}

async fn restore_with(
    world: &World,
    copy: &TempDir,
    selection: &Selection<'_>,
    tally: &mut Tally,
) -> Option<RecoveredState> {
    let target = target(copy.path().into());
    let result = restore::read(&target, selection, copy.path()).await;
    let Ok(state) = result.inspect_err(|error| tally.last_refusal = error.to_string()) else {
        tally.refused += 1;
        return None;
    };
    tally.restored += 1;

    let given = selection.keyring.unwrap();
    for files in state.files.iter().filter_map(|files| ClusterFiles::decrypt(files, given)) {
        assert!(
            given.has_keys_of(&Keyring::parse(&files.tls[SECRETS_KEY], "").unwrap()),
            "an old key reveals a later one"
        );
    }
    let point = selection.point;
    let model = &world.model[&state.cluster];
    let revision = state.contents.scalars.revision;
    let found = ModelState::of(&state, &world.keyring()).expect("the present key opens everything");
    assert!(
        found.objects == model.states[&revision].objects,
        "{point:?} gives other objects than revision {revision} had"
    );

    // What the location knows of each cluster, in the order of the model.
    let mut timelines = Catalog::read(&target).await.unwrap().timelines;
    timelines.retain(|timeline| !world.model[&timeline.cluster].is_drill);
    timelines.sort_by(|a, b| a.cluster.cmp(&b.cluster));
    let newest = timelines.last()?;
    match point {
        RestorePoint::Revision(asked) => assert_eq!(revision, asked),
        RestorePoint::Time(time_us) => {
            let is_backup =
                timelines.iter().flat_map(|it| it.scheduled()).any(|it| it.taken_us() == time_us);
            assert!(
                is_backup || model.had(revision, time_us),
                "{point:?} gives another moment: revision {revision}"
            );
        }
        RestorePoint::Latest => {
            assert_eq!(
                state.cluster, newest.cluster,
                "the latest state is that of another cluster"
            );
            assert!(
                revision == newest.last().revision || !state.warnings.is_empty(),
                "a loss is not named"
            );
        }
    }

    if !world.has_damage && !model.is_drill {
        for timeline in &timelines {
            let known = &world.model[&timeline.cluster].states[&timeline.last().revision];
            assert!(found.revoked.is_superset(&known.revoked), "{point:?} forgets a revocation");
        }
        let known = &world.model[&newest.cluster].states[&newest.last().revision];
        let is_in_doubt = world.may_be_ambiguous && !state.warnings.is_empty();
        assert!(
            found.ca != DRILL_CA && (found.ca >= known.ca || is_in_doubt),
            "{point:?} gives another CA"
        );
    }
    Some(state)
}

/// Whether a master's directory has the present state, and its writer says so.
async fn is_backed_up(world: &World, index: usize) -> bool {
    let Some(report) = world.writers_report(index) else { return false };
    let copy = world.gather(index..index + 1);
    let timelines = Catalog::read(&target(copy.path().into())).await.unwrap().timelines;
    let reached = timelines
        .iter()
        .find(|it| it.cluster == world.cluster.name)
        .and_then(|it| it.latest_restorable());
    report.failing.is_empty()
        && !report.is_starting
        && report.restorable_s + 5 >= world.now_s()
        && reached.is_some_and(|it| it.revision == world.cluster.revision())
}

/// Works until every master's directory has the present state.
pub async fn await_backup(world: &mut World) {
    // The longest pause after a failure is a minute.
    'waiting: for _ in 0..30 {
        world.work(1, 4100).await;
        for index in 0..world.directories {
            if !is_backed_up(world, index).await {
                continue 'waiting;
            }
        }
        return;
    }
    panic!("the backups do not recover");
}

/// A copy of one master's directory, or of all of them merged.
pub fn gather_any(world: &mut World) -> TempDir {
    let index = world.random.random_range(0..MASTERS);
    let masters = if world.random.random_ratio(1, 3) { 0..MASTERS } else { index..index + 1 };
    world.gather(masters)
}

/// Tries any moments with any keys, and the edges and the inside of what is covered.
pub async fn try_restores(world: &mut World, tally: &mut Tally) {
    let copy = gather_any(world);
    for number in 0..6 {
        let point = if number == 0 { RestorePoint::Latest } else { any_point(world) };
        let keyring = world.keyrings.choose(&mut world.random).unwrap().clone();
        restore_with(
            world,
            &copy,
            &Selection { point, accepts_nearest: false, cluster: None, keyring: Some(&keyring) },
            tally,
        )
        .await;
    }

    let timelines = Catalog::read(&target(copy.path().into())).await.unwrap().timelines;
    let covered = timelines
        .iter()
        .flat_map(|it| it.covered_times().into_iter().map(|times| (it.name.as_str(), times)));
    for (timeline, times) in covered.choose_multiple(&mut world.random, 2) {
        for time_us in [*times.start(), *times.end(), world.random.random_range(times)] {
            let cluster = world.may_be_ambiguous.then_some(timeline);
            let state = restore(world, &copy, RestorePoint::Time(time_us), cluster, tally).await;
            let refusal = &tally.last_refusal;
            assert!(
                state.is_some() || world.has_damage,
                "{time_us} is shown as covered, and refused: {refusal}"
            );
            tally.covered += 1;
        }
    }
}

/// The backups recover from whatever has happened, and after an orderly stop each directory alone
/// restores everything.
pub async fn stop_and_restore(world: &mut World, tally: &mut Tally) {
    let scheduled = |world: &World, index| world.writers_report(index).unwrap().last_name;
    await_backup(world).await;
    let before: Vec<String> = (0..MASTERS).map(|index| scheduled(world, index)).collect();
    world.work(2, 16_000).await;
    for (index, name) in before.into_iter().enumerate() {
        assert_ne!(scheduled(world, index), name, "scheduled backups have stopped");
    }

    await_backup(world).await;
    world.write(8).await;
    for master in std::mem::take(&mut world.cluster.masters).into_values() {
        world.during(master.scheduler.stop()).await;
    }
    for index in 0..world.directories {
        let copy = world.gather(index..index + 1);
        let state = restore(world, &copy, RestorePoint::Latest, Some(&world.cluster.name), tally)
            .await
            .expect("a restore");
        assert_eq!(
            state.contents.scalars.revision,
            world.cluster.revision(),
            "{:?}",
            state.warnings
        );
    }
}
