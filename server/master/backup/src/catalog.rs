//! The catalog of a backup location: which clusters have backups there, and which one a restore means.

use std::collections::BTreeMap;

use raft_backup::RestorePoint;
use raft_state::Revision;

use crate::archive::{Archive, BASES};
use crate::name::StoredBackup;
use crate::target::BackupTarget;

/// Why a location cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// A listing or a download failed. It may succeed later, so a restore does not go on without the file.
    #[error("{0:#}")]
    Target(anyhow::Error),
    /// The location is empty, or the wrong one.
    #[error("it has no scheduled or continuous backup; for a backup that was saved by hand, name its file")]
    NoBackup,
    /// The restore point is outside the retention.
    #[error("no backup is as old as --at; `trireme snapshot list` shows what is kept")]
    TooEarly,
    /// Clusters share the location, or the chosen one is not there.
    #[error("choose a cluster with --from-cluster; it has backups of {}", .0.join(", "))]
    UnknownCluster(Vec<String>),
    /// The latest state is hardly the one that the user wants.
    #[error(
        "the cluster started empty after it had lost its data. Give --from-cluster {lost} for the state before that, or --from-cluster {empty} for the latest"
    )]
    StartedEmpty {
        /// The timeline before the loss.
        lost: String,
        /// The timeline after it.
        empty: String,
    },
    /// Every full backup is damaged.
    #[error("no backup can be read:\n  {}", .0.join("\n  "))]
    Damaged(Vec<String>),
}

/// The backups of one timeline, or the scheduled backups of one cluster.
#[derive(Clone, Debug)]
pub struct Series {
    /// The timeline, or the cluster's id.
    pub name: String,
    /// Whether it is a timeline.
    pub is_continuous: bool,
    /// The time of its first backup, in microseconds since 1970.
    pub first_us: i64,
    /// The time of its last file.
    pub last_us: i64,
    /// The highest revision in its files.
    pub revision: Revision,
    /// Its full backups, oldest first.
    pub(crate) backups: Vec<StoredBackup>,
}

impl Series {
    /// The id of its cluster.
    pub fn cluster(&self) -> &str {
        match self.name.rsplit_once('.') {
            Some((cluster, _)) if self.is_continuous => cluster,
            _ => &self.name,
        }
    }

    /// Its full backups that are not after a point, newest first.
    pub(crate) fn backups_before(&self, point: RestorePoint) -> impl Iterator<Item = &StoredBackup> {
        self.backups.iter().rev().filter(move |backup| point.includes(backup.revision, backup.taken_us()))
    }
}

/// All series at a target, the most recent last.
///
/// # Errors
/// When the target cannot be listed.
pub async fn list(target: &BackupTarget) -> Result<Vec<Series>, RestoreError> {
    let mut all = group(target.list(None).await.map_err(RestoreError::Target)?, false);
    for mut series in group(target.below(BASES).list(None).await.map_err(RestoreError::Target)?, true) {
        series.backups.sort_by_key(|base| base.revision);
        let archive = Archive::new(target, series.name.clone());
        if let Some(last) = archive.segments(series.revision).await.map_err(RestoreError::Target)?.pop() {
            series.last_us = series.last_us.max(last.time_us);
            series.revision = last.revision;
        }
        all.push(series);
    }
    all.sort_by_key(|series| series.last_us);
    Ok(all)
}

fn group(oldest_first: Vec<StoredBackup>, is_continuous: bool) -> Vec<Series> {
    let mut by_name = BTreeMap::new();
    for backup in oldest_first {
        let name = backup.cluster();
        let first_us = backup.taken_us();
        let empty =
            Series { name: name.clone(), is_continuous, first_us, last_us: 0, revision: 0, backups: Vec::new() };
        let series = by_name.entry(name).or_insert(empty);
        series.last_us = backup.taken_us();
        series.revision = series.revision.max(backup.revision);
        series.backups.push(backup);
    }
    by_name.into_values().collect()
}

/// The cluster that ran last of those that began before a point. If another ran at the same time, the user must choose.
pub(crate) fn choose_cluster(all: &[Series], point: RestorePoint) -> Result<&str, RestoreError> {
    let begun: Vec<&Series> = all.iter().filter(|series| series.backups_before(point).next().is_some()).collect();
    let cluster = begun.last().ok_or(RestoreError::TooEarly)?.cluster();
    let (own, others): (Vec<&Series>, Vec<&Series>) = begun.iter().partition(|series| series.cluster() == cluster);
    if others.iter().any(|other| own.iter().any(|own| other.last_us > own.first_us)) {
        return Err(unknown_cluster(all));
    }
    let mut timelines = own.iter().rev().filter(|series| series.is_continuous);
    if point == RestorePoint::Latest
        && let Some(last) = timelines.next()
        && let Some(lost) = timelines.find(|earlier| earlier.revision > last.revision)
    {
        return Err(RestoreError::StartedEmpty { lost: lost.name.clone(), empty: last.name.clone() });
    }
    Ok(cluster)
}

pub(crate) fn unknown_cluster(all: &[Series]) -> RestoreError {
    let last: BTreeMap<&str, i64> = all.iter().map(|series| (series.cluster(), series.last_us)).collect();
    let described = last.iter().map(|(cluster, us)| format!("{cluster} (until {})", api_kinds::time::rfc3339(*us)));
    RestoreError::UnknownCluster(described.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::name::BackupName;

    #[test]
    fn an_empty_restart_is_not_restored_unasked() {
        let stored = |(timeline, taken_s, revision)| StoredBackup {
            name: BackupName::new(timeline, taken_s, revision).to_string(),
            taken_s,
            revision,
            bytes: 0,
        };
        let all = group([("c.1", 1, 900), ("c.2", 2, 5)].map(stored).into(), true);
        let chosen = choose_cluster(&all, RestorePoint::Latest);
        assert!(matches!(chosen, Err(RestoreError::StartedEmpty { lost, .. }) if lost == "c.1"));
    }

    #[test]
    fn the_last_cluster_is_chosen_unless_two_ran_at_once() {
        let choose = |times: &[(&str, u64)], point| {
            let stored = |&(cluster, taken_s): &(&str, u64)| StoredBackup {
                name: BackupName::new(cluster, taken_s, 1).to_string(),
                taken_s,
                revision: 1,
                bytes: 0,
            };
            let mut all = group(times.iter().map(stored).collect(), false);
            all.sort_by_key(|series| series.last_us);
            choose_cluster(&all, point).map(str::to_owned)
        };
        let restored = [("old", 1), ("old", 2), ("new", 3)];
        assert_eq!(choose(&restored, RestorePoint::Latest).unwrap(), "new");
        assert_eq!(choose(&restored, RestorePoint::Time(2_500_000)).unwrap(), "old");
        assert!(matches!(choose(&restored, RestorePoint::Time(0)), Err(RestoreError::TooEarly)));
        let shared = choose(&[("a", 1), ("b", 2), ("a", 3)], RestorePoint::Latest);
        assert!(matches!(shared, Err(RestoreError::UnknownCluster(_))));
    }
}
