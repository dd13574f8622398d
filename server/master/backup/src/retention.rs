//! Backup retention: which backups expire.

use std::time::Duration;

use crate::name::StoredBackup;

/// Which backups are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// So many of the newest; at least one.
    pub count: usize,
    /// None older than this, but for the newest.
    pub age: Option<Duration>,
}

impl Retention {
    /// The backups of `all` that have expired at `now_s`, seconds since 1970.
    pub fn expired<'a>(&self, all: &'a [StoredBackup], now_s: u64) -> Vec<&'a StoredBackup> {
        let mut newest_first: Vec<&StoredBackup> = all.iter().collect();
        newest_first.sort_by_key(|kept| std::cmp::Reverse((kept.taken_s, kept.revision)));
        // A higher revision than the newest's: the cluster has lost its data, and these backups are all that is left of it.
        let revision = newest_first.first().map_or(0, |newest| newest.revision);
        newest_first.retain(|kept| kept.revision <= revision);
        let is_old =
            |kept: &StoredBackup| self.age.is_some_and(|age| kept.taken_s.saturating_add(age.as_secs()) < now_s);
        let too_many = |at: usize| at >= self.count.max(1);
        let ranked = newest_first.into_iter().enumerate();
        ranked.filter(|(at, kept)| *at > 0 && (too_many(*at) || is_old(kept))).map(|(_, kept)| kept).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_restarted_empty_keeps_its_earlier_backups() {
        let all = [(1, 900), (2, 5), (3, 6)].map(|(taken_s, revision)| StoredBackup {
            name: String::new(),
            taken_s,
            revision,
            bytes: 1,
        });
        assert_eq!(Retention { count: 1, age: None }.expired(&all, 100), [&all[1]]);
    }

    #[test]
    fn backups_beyond_count_or_age_expire_except_the_newest() {
        let check = |taken: &[u64], count: usize, age_s: Option<u64>, expected: &[u64]| {
            let all: Vec<StoredBackup> = taken
                .iter()
                .map(|at| StoredBackup { name: at.to_string(), taken_s: *at, revision: *at, bytes: 1 })
                .collect();
            let retention = Retention { count, age: age_s.map(Duration::from_secs) };
            let expired: Vec<u64> = retention.expired(&all, 100).iter().map(|kept| kept.taken_s).collect();
            assert_eq!(expired, expected, "{count} of {taken:?}, none older than {age_s:?}");
        };
        check(&[], 2, None, &[]);
        check(&[10, 30, 20], 3, None, &[]);
        check(&[10, 30, 20], 2, None, &[10]);
        check(&[10, 30, 20], 0, None, &[20, 10]);
        check(&[10, 90, 95], 9, Some(20), &[10]);
        check(&[10, 20], 9, Some(20), &[10]);
        check(&[80], 9, Some(20), &[]);
    }
}
