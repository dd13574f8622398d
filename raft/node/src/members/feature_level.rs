//! The cluster's feature level, and the gate that keeps masters of older releases out.
//!
//! The cluster works at the lowest level of its members, so that masters can be replaced one at a
//! time. The leader collects their levels in its consistency checks, and stores the cluster's in the
//! replicated state. A stored level that is absent or below [`OLDEST_LEVEL`] counts as that level.
//!
//! That floor is safe only if no member is older than 0.6.0. The messages of 0.6.0 and of all
//! releases before it lack a level, so they look alike. The gate therefore refuses them all, unless
//! the cluster is at the level of 0.6.0 and nothing shows an older member. A new master among older
//! ones is then only a silent member, and a majority of new ones is a quorum by Raft's own rules.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

pub use raft_state::{FEATURE_LEVEL, Feature, OLDEST_LEVEL};
use tokio::sync::watch;
use tonic::Status;

use crate::storage::state::applied::AppliedState;

/// The feature levels of this member and of its cluster.
#[derive(Debug)]
pub struct FeatureLevels {
    own: u32,
    /// Absent until the log is replayed.
    applied: OnceLock<watch::Receiver<AppliedState>>,
    /// Whether a member may be older than the release before.
    may_have_older_member: AtomicBool,
    has_logged_refusal: AtomicBool,
}

impl Default for FeatureLevels {
    fn default() -> Self {
        Self::new(FEATURE_LEVEL)
    }
}

impl FeatureLevels {
    pub(crate) fn new(own: u32) -> Self {
        Self {
            own: own.clamp(OLDEST_LEVEL, FEATURE_LEVEL),
            applied: OnceLock::new(),
            may_have_older_member: AtomicBool::new(false),
            has_logged_refusal: AtomicBool::new(false),
        }
    }

    /// Takes the state with which this member starts. Only this state can close the gate: a member
    /// that joins passes through old levels while it applies the log.
    pub(crate) fn open(&self, applied: watch::Receiver<AppliedState>) {
        let AppliedState { index, revision, feature_level, .. } = *applied.borrow();
        // A restored state has keys, and no entries.
        if index > 0 || revision > 1 {
            self.observe(feature_level.unwrap_or_default());
        }
        let is_first = self.applied.set(applied).is_ok();
        debug_assert!(is_first, "a member opens one state");
    }

    /// The level of this member.
    pub fn own(&self) -> u32 {
        self.own
    }

    /// The level of the cluster.
    pub fn cluster(&self) -> u32 {
        self.stored().unwrap_or_default().max(OLDEST_LEVEL)
    }

    fn stored(&self) -> Option<u32> {
        self.applied.get()?.borrow().feature_level
    }

    /// Whether all members have this feature.
    pub fn allow(&self, feature: Feature) -> bool {
        self.cluster().min(self.own) >= feature as u32
    }

    /// Records a level that a member has reported, or that a leader has announced.
    pub(crate) fn observe(&self, level: u32) {
        if level < OLDEST_LEVEL {
            self.may_have_older_member.store(true, Ordering::Relaxed);
        } else if self.stored() >= Some(OLDEST_LEVEL) {
            // The stored level decides from here on, as after a restart.
            self.may_have_older_member.store(false, Ordering::Relaxed);
        }
    }

    /// The level that the leader must store, given the lowest that a member has reported. Any
    /// report lowers the level. It rises once no member of the release before can be left: all have
    /// reported, or the gate refuses the others.
    pub(crate) fn to_store(&self, lowest_reported: u32, have_all_reported: bool) -> Option<u32> {
        let lowest = lowest_reported.clamp(OLDEST_LEVEL, self.own);
        let may_rise = have_all_reported || self.may_have_older_member.load(Ordering::Relaxed);
        let is_due = if may_rise { self.stored() != Some(lowest) } else { lowest < self.cluster() };
        is_due.then_some(lowest)
    }

    /// The gate: checks the level in a message of a peer.
    pub(crate) fn check_peer(&self, level: u32) -> Result<(), Status> {
        if level > 0 {
            return Ok(());
        }
        let reason = if self.may_have_older_member.load(Ordering::Relaxed) {
            format!(
                "this master does not run beside masters of 0.6.0 or earlier, because the cluster \
                 is not known to have reached feature level {OLDEST_LEVEL}. Either go back, and \
                 upgrade release by release, without a lower `level` setting. Or take a backup, \
                 stop all masters, and start them on this release"
            )
        } else if self.cluster().min(self.own) > OLDEST_LEVEL {
            format!(
                "this master does not run beside masters of 0.6.0 or earlier, because the cluster \
                 was at feature level {FEATURE_LEVEL} when it last heard. Upgrade them. To go back \
                 to 0.6.0, first start this master with `level` set to {OLDEST_LEVEL}"
            )
        } else {
            return Ok(());
        };

        if !self.has_logged_refusal.swap(true, Ordering::Relaxed) {
            tracing::error!("{reason}");
        }
        Err(Status::failed_precondition(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(
        own: u32,
        index: u64,
        stored: Option<u32>,
    ) -> (watch::Sender<AppliedState>, FeatureLevels) {
        let state = AppliedState { index, feature_level: stored, ..AppliedState::default() };
        let (sender, applied) = watch::channel(state);
        let levels = FeatureLevels::new(own);
        levels.open(applied);
        (sender, levels)
    }

    fn accepts_old_peers(levels: &FeatureLevels) -> bool {
        assert!(levels.check_peer(FEATURE_LEVEL).is_ok());
        levels.check_peer(0).is_ok()
    }

    #[test]
    fn the_opened_state_decides_level_and_gate() {
        // The last column is what a leader stores while a member is silent.
        for (what, own, index, stored, level, is_open, to_store) in [
            ("empty", 13, 0, None, 12, true, None),
            ("of 0.2.0", 13, 5, None, 12, false, Some(13)),
            ("of 0.5.0", 13, 5, Some(11), 12, false, Some(13)),
            ("of 0.2.0, with a forgotten setting", 9, 5, Some(9), 12, false, Some(12)),
            ("of 0.6.0", 13, 5, Some(12), 12, true, None),
            ("upgraded", 13, 5, Some(13), 13, false, None),
            ("before a downgrade", 12, 5, Some(13), 13, true, Some(12)),
        ] {
            let (_sender, levels) = open(own, index, stored);
            assert_eq!(levels.cluster(), level, "{what}");
            assert_eq!(accepts_old_peers(&levels), is_open, "{what}");
            assert_eq!(levels.to_store(13, false), to_store, "{what}");
            assert_eq!(levels.to_store(13, true).or(stored), Some(levels.own()), "{what}");
            assert_eq!(levels.to_store(12, true).or(stored), Some(12), "{what}");
        }
    }

    #[test]
    fn a_joiner_closes_the_gate_for_a_peer_and_not_for_old_entries() {
        let (sender, levels) = open(13, 0, None);
        sender.send_modify(|applied| applied.feature_level = Some(9));
        levels.observe(12);
        assert!(accepts_old_peers(&levels));

        levels.observe(11);
        levels.observe(12);
        assert!(!accepts_old_peers(&levels));
    }

    #[test]
    fn a_restored_state_closes_the_gate_until_a_level_is_stored() {
        let (sender, applied) =
            watch::channel(AppliedState { revision: 9, ..AppliedState::default() });
        let levels = FeatureLevels::new(OLDEST_LEVEL);
        levels.open(applied);
        levels.observe(12);
        assert!(!accepts_old_peers(&levels));

        let stored = levels.to_store(12, false);
        sender.send_modify(|applied| applied.feature_level = stored);
        levels.observe(12);
        assert!(accepts_old_peers(&levels));
    }

    #[test]
    fn a_downgrade_opens_the_gate_after_a_jump() {
        let (sender, levels) = open(13, 5, Some(9));
        for (level, is_open) in [(13, false), (12, true)] {
            sender.send_modify(|applied| applied.feature_level = Some(level));
            levels.observe(level);
            assert_eq!(accepts_old_peers(&levels), is_open, "{level}");
        }
    }
}
