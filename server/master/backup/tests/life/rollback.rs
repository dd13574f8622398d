//! A cluster that is rolled back to a snapshot of its disks uses revisions again. No restore may
//! mix its two histories.

use rand::Rng;
use trireme_backup::restore::RestoreError;

use crate::model::ModelState;
use crate::refusals::{LATEST, read};
use crate::world::{MASTERS, World};

#[tokio::test(start_paused = true)]
async fn a_restore_has_no_changes_from_before_a_rollback() {
    for seed in 0..20 {
        let mut world = World::new(seed).await;
        world.keep_one_chain();
        world.work(5, 3000).await;
        let abandoned = world.cluster.revision();

        // During an outage the cluster may reach the revision of its backups, or pass it.
        world.set_location_available(false);
        world.roll_back().await;
        let writes = world.random.random_range(0..7);
        world.work(writes, 10).await;
        world.set_location_available(true);
        world.pass(9000..10_000).await;

        for _ in 0..6 {
            world.work(1, 5000).await;
            let copy = world.gather(0..MASTERS);
            match read(copy.path(), &LATEST).await {
                Ok(state) => {
                    let found = ModelState::of(&state, &world.keyring()).unwrap();
                    assert_eq!(found.objects, world.cluster.state.objects, "seed {seed}");
                }
                Err(RestoreError::UnknownCluster(_)) if world.cluster.revision() <= abandoned => {}
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
    }
}
