//! Feature levels: what a build writes, to the log or to other members, that earlier builds cannot read.
//!
//! A cluster works at the lowest level of its members, so that masters can be replaced by a newer build one after the
//! other. Members tell the leader their level in every consistency check, and the leader tells them the cluster's. A
//! member that is away counts with the level that it reported last, and with the lowest when this leader has never
//! heard it.
//!
//! A new format gets a [`Feature`] here. The code that writes it asks [`FeatureLevels::allow`] first.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

/// The format that each level adds. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum Feature {
    /// The formats of the first builds.
    Plain = 1,
    /// Log entries are compressed.
    CompressedEntries = 2,
    /// Leases of the etcd API may have negative ids, and its users may be authenticated.
    EtcdUsers = 3,
    /// Tokens of ServiceAccounts are signed with ES256, and name configured issuers.
    SharedTokens = 4,
    /// One command writes an object and the quotas that it is charged to.
    AtomicObjects = 5,
    /// Revoked certificates are refused, and one command claims a join token.
    Revocations = 6,
    /// Writes name their authors, and members keep the history of objects.
    History = 7,
    /// The state machine adds charges to the usage of quotas.
    Charges = 8,
    /// A write may carry the premise of its admission.
    Premises = 9,
}

/// The highest level of this build.
pub const FEATURE_LEVEL: u32 = Feature::Premises as u32;

/// The feature levels of this member and of its cluster.
#[derive(Debug)]
pub struct FeatureLevels {
    own: u32,
    cluster: AtomicU32,
    /// The cluster's last level above the first, which also stands for a level that is not known; lowered to what a member
    /// has reported since.
    reached: AtomicU32,
    /// At the leader: the lowest level that a member has reported.
    reported: AtomicU32,
}

impl FeatureLevels {
    /// `own` is the level of this member. The cluster's counts as the lowest until it is known.
    pub(crate) fn new(own: u32) -> Self {
        let first = Feature::Plain as u32;
        let own = own.clamp(first, FEATURE_LEVEL);
        Self { own, cluster: first.into(), reached: first.into(), reported: own.into() }
    }

    /// The level of this member.
    pub fn own(&self) -> u32 {
        self.own
    }

    /// The level of the cluster, as the leader said last.
    pub fn cluster(&self) -> u32 {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Whether all members can read this format.
    pub fn allow(&self, feature: Feature) -> bool {
        self.cluster() >= feature as u32
    }

    /// Whether all members could read this format when their levels were last known. Unlike [`FeatureLevels::allow`] it
    /// stays true under a new leader that has never heard the old one.
    pub fn have_reached(&self, feature: Feature) -> bool {
        self.reached.load(Ordering::Relaxed).min(self.own) >= feature as u32
    }

    /// At the leader: sets the cluster's level from what each other member reported last; `None` for one that never
    /// did.
    pub(crate) fn set_lowest(&self, others: &BTreeMap<u64, Option<u32>>) {
        let reported = others.values().flatten().copied().fold(self.own, u32::min).max(Feature::Plain as u32);
        self.reported.store(reported, Ordering::Relaxed);
        self.set_cluster(lowest(self.own, others));
        self.lower_to(reported);
    }

    /// At the leader: the lowest level that a member has reported.
    pub(crate) fn lowest_reported(&self) -> u32 {
        self.reported.load(Ordering::Relaxed)
    }

    /// Takes note that a member is known to have this level. Leaders that say 0 are of a build below [`Feature::History`].
    pub(crate) fn lower_to(&self, reported: u32) {
        let reported = if reported == 0 { Feature::Revocations as u32 } else { reported };
        self.reached.fetch_min(reported, Ordering::Relaxed);
    }

    /// Sets the cluster's level.
    pub(crate) fn set_cluster(&self, level: u32) {
        let level = level.max(Feature::Plain as u32);
        if level > Feature::Plain as u32 {
            self.reached.store(level, Ordering::Relaxed);
        }
        let before = self.cluster.swap(level, Ordering::Relaxed);
        if before != level {
            tracing::debug!(before, level, "the cluster works at another level");
        }
    }
}

/// Builds that report no level are the first ones.
fn lowest(own: u32, others: &BTreeMap<u64, Option<u32>>) -> u32 {
    let first = Feature::Plain as u32;
    others.values().map(|level| level.unwrap_or(first).max(first)).fold(own, u32::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_level_is_the_lowest_of_all_members() {
        let check = |own: u32, others: &[Option<u32>], expected: u32| {
            let others = (2..).zip(others.iter().copied()).collect();
            assert_eq!(lowest(own, &others), expected, "{own} with {others:?}");
        };
        check(2, &[], 2);
        check(2, &[Some(2), Some(2)], 2);
        check(2, &[Some(2), Some(1)], 1);
        check(1, &[Some(2), Some(2)], 1);
        check(2, &[Some(2), None], 1);
        check(2, &[Some(0)], 1);
        check(2, &[Some(9), Some(9)], 2);
    }

    #[test]
    fn a_reached_level_outlasts_silence_and_no_lower_report() {
        let check = |change: &dyn Fn(&FeatureLevels), expected: bool| {
            let levels = FeatureLevels::new(FEATURE_LEVEL);
            levels.set_cluster(FEATURE_LEVEL);
            change(&levels);
            assert_eq!(levels.have_reached(Feature::History), expected);
        };
        check(&|levels| levels.set_lowest(&[(2, None), (3, Some(FEATURE_LEVEL))].into()), true);
        check(&|levels| levels.set_lowest(&[(2, None), (3, Some(5))].into()), false);
        check(&|levels| levels.set_lowest(&[(2, Some(1))].into()), false);
        check(&|levels| levels.lower_to(FEATURE_LEVEL), true);
        check(&|levels| levels.lower_to(0), false);
    }

    #[test]
    fn no_feature_is_allowed_before_the_cluster_level_is_known() {
        let levels = FeatureLevels::new(FEATURE_LEVEL);
        assert!(!levels.allow(Feature::CompressedEntries));
        levels.set_lowest(&BTreeMap::new());
        assert!(levels.allow(Feature::CompressedEntries));
        levels.set_cluster(0);
        assert_eq!(levels.cluster(), 1);
        assert!(levels.have_reached(Feature::AtomicObjects));
        levels.set_cluster(Feature::SharedTokens as u32);
        assert!(!levels.have_reached(Feature::AtomicObjects), "a downgrade begins");
        assert_eq!((FeatureLevels::new(0).own(), FeatureLevels::new(99).own()), (1, FEATURE_LEVEL));
    }
}
