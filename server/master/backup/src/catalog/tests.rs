//! The catalog of listings that the seeded test does not produce: those of earlier releases, and of
//! recoveries.

use super::Catalog;
use super::listing::{Label, Listing};
use crate::archive::StoredSegment;
use crate::name::{BackupName, StoredBackup};

fn backups(all: &[(&str, u64, u64)]) -> Vec<StoredBackup> {
    let stored = |&(cluster, taken_s, revision): &(&str, u64, u64)| StoredBackup {
        name: BackupName::new(cluster, taken_s, revision).to_string(),
        taken_s,
        revision,
        bytes: 1,
    };
    all.iter().map(stored).collect()
}

#[test]
fn ancestry_counts_before_revision_and_clocks_never() {
    let bases = backups(&[("old.1", 9, 900), ("recovered.1", 5, 800), ("restored.1", 1, 2000)]);
    let labels = ["old.1-a.lineage", "recovered.1-b_a.lineage", "restored.1-c_a.lineage"];
    let labels = labels.map(|name| Label::parse(name).unwrap()).into();
    let catalog = Catalog::of(Listing { bases, labels, ..Listing::default() });
    let clusters: Vec<_> = catalog.timelines.iter().map(|it| it.cluster.as_str()).collect();
    assert_eq!(clusters, ["old", "recovered", "restored"]);
}

#[test]
fn unlabelled_backups_from_before_an_empty_start_stay_apart() {
    let scheduled = backups(&[("c", 10, 800), ("c", 20, 900), ("c", 30, 5), ("c", 50, 7)]);
    for bases in [&[][..], &[("c.2", 40, 6)], &[("c.1", 15, 850), ("c.2", 40, 6)]] {
        let catalog = Catalog::of(Listing {
            scheduled: scheduled.clone(),
            bases: backups(bases),
            ..Listing::default()
        });
        let groups: Vec<_> = catalog.timelines.iter().map(super::Timeline::scheduled).collect();
        assert_eq!(groups, [&scheduled[2..], &scheduled[..2]], "{bases:?}");
    }
}

#[test]
fn unlabelled_steps_of_the_clock_leave_gaps() {
    let covered = |ends_s: &[i64]| {
        let segment = |(after, end_s): (u64, &i64)| StoredSegment {
            revision: after + 1,
            time_us: end_s * 1_000_000,
            after,
            bytes: 1,
        };
        let segments = vec![("c.1".to_owned(), (1..).zip(ends_s).map(segment).collect())];
        let catalog = Catalog::of(Listing {
            bases: backups(&[("c.1", 10, 1)]),
            segments,
            ..Listing::default()
        });
        let times = catalog.timelines[0].covered_times();
        times
            .iter()
            .map(|range| (range.start() / 1_000_000, range.end() / 1_000_000))
            .collect::<Vec<_>>()
    };
    assert_eq!(covered(&[14, 18, 22]), [(10, 22)]);
    assert_eq!(covered(&[14, 9018, 9022, 26, 30]), [(10, 14), (26, 30), (9018, 9022)]);
    assert_eq!(covered(&[14, 18, 15, 19, 23]), [(10, 15), (18, 23)]);
}
