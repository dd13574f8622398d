//! A leader whose links to a majority fail again and again hands leadership to a member of that majority.
//!
//! Where a partition comes and goes, each gap may be too short for an election, and the leader may commit between them. But a
//! request to a follower needs several connections, and TCP repeats a lost packet only after 200 ms, perhaps into the next gap.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::config::Timing;
use crate::context::Context;
use crate::election::stall_timer::StallTimer;
use crate::election::successor::{HandoverAttempts, hand_across};
use crate::peer::acks::SendTime;
use crate::types::RaftMetrics;

/// In leases: how long a gap is remembered. Gaps that are further apart leave time for every request.
const REMEMBERED: u32 = 8;

/// What the leader knows of a follower at a heartbeat.
#[derive(Clone, Copy)]
struct Sample {
    answered: Option<SendTime>,
    matched: Option<u64>,
    /// Whether entries are on their way to it. Those that wait for its disk are not.
    lacks_entries: bool,
}

/// The gaps of one link: times of a lease or more in which no answer, or no entry, got through.
#[derive(Default)]
struct Link {
    answers: StallTimer<Option<SendTime>>,
    entries: StallTimer<Option<u64>>,
    is_in_gap: bool,
    /// When the last gap was seen last, and the one before it.
    gaps: [Option<Instant>; 2],
}

/// The links of one leader to the other voters.
struct Links {
    timing: Timing,
    last: Instant,
    links: BTreeMap<u64, Link>,
}

impl Links {
    fn new(timing: Timing, now: Instant) -> Self {
        Self { timing, last: now, links: BTreeMap::new() }
    }

    /// Takes a sample of each other voter. When a majority has had gaps, and one of them two, returns the voters without any.
    fn observe(&mut self, now: Instant, samples: impl Iterator<Item = (u64, Sample)>) -> Option<BTreeSet<u64>> {
        let awake = now.saturating_duration_since(self.last).min(self.timing.heartbeat * 2);
        self.last = now;
        let lease = self.timing.election_max;
        let (mut near, mut far, mut is_repeated) = (BTreeSet::new(), 0, false);
        for (id, sample) in samples {
            let link = self.links.entry(id).or_default();
            let silent = link.answers.update(sample.answered, true, awake);
            let stalled = link.entries.update(sample.matched, sample.lacks_entries, awake);
            let was_in_gap = std::mem::replace(&mut link.is_in_gap, silent.max(stalled) >= lease);
            if link.is_in_gap {
                link.gaps = [Some(now), link.gaps[usize::from(was_in_gap)]];
            }
            match link.gaps.iter().flatten().filter(|seen| now - **seen < lease * REMEMBERED).count() {
                0 => drop(near.insert(id)),
                gaps => (far, is_repeated) = (far + 1, is_repeated || gaps > 1),
            }
        }
        (is_repeated && far > near.len() + 1).then_some(near)
    }
}

/// Watches the links while this member leads.
#[derive(Default)]
pub(super) struct FlappingDetector {
    /// With the term that they belong to.
    links: Option<(u64, Links)>,
    attempts: HandoverAttempts,
    handover: Option<JoinHandle<()>>,
}

impl FlappingDetector {
    /// Called with each heartbeat.
    pub(super) fn observe(&mut self, context: &Context, metrics: &RaftMetrics) {
        let (now, timing, acks) = (Instant::now(), context.config.timing, &context.peers.acks);
        self.links.take_if(|(term, _)| *term != metrics.current_term);
        let (_, links) = self.links.get_or_insert_with(|| (metrics.current_term, Links::new(timing, now)));
        let leader = metrics.vote.leader_id;
        let samples = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id).map(|id| {
            let matched = metrics.replication.as_ref().and_then(|all| *all.get(&id)?).map(|matched| matched.index);
            let lacks_entries = matched < metrics.last_log_index && acks.received(id, leader) <= matched;
            (id, Sample { answered: acks.last(id, leader), matched, lacks_entries })
        });
        if let Some(near) = links.observe(now, samples)
            && self.handover.as_ref().is_none_or(JoinHandle::is_finished)
            && self.attempts.begin(now)
        {
            let context = context.clone();
            self.handover = Some(tokio::spawn(async move {
                if let Some(to) = hand_across(&context.raft, &context.peers, &near, context.attempt_timeout()).await {
                    tracing::warn!(to, "links to a majority fail again and again: handing leadership over");
                }
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::time::Duration;

    use super::*;
    use crate::peer::acks::Acks;

    /// The near voters at the first finding within 4 s, when nothing reaches each of these voters at these times, ms.
    fn finding(gaps: &[&[Range<u64>]], are_heartbeats_lost: bool) -> Option<Vec<u64>> {
        let (begun, acks) = (Instant::now(), Acks::default());
        let mut links = Links::new(Timing::default(), begun);
        let mut samples = vec![Sample { answered: None, matched: None, lacks_entries: true }; gaps.len()];
        (0..4000).step_by(30).find_map(|ms| {
            for (sample, gaps) in samples.iter_mut().zip(gaps) {
                let is_cut = gaps.iter().any(|gap| gap.contains(&ms));
                sample.matched = if is_cut { sample.matched } else { Some(ms) };
                sample.answered = if is_cut && are_heartbeats_lost { sample.answered } else { Some(acks.now()) };
                sample.lacks_entries = !are_heartbeats_lost;
            }
            let near = links.observe(begun + Duration::from_millis(ms), (0..).zip(samples.iter().copied()))?;
            Some(near.into_iter().collect())
        })
    }

    #[test]
    fn links_flap_when_a_majority_has_gaps_and_one_of_them_two() {
        let (never, once, twice) = (&[][..], &[100..300, 0..0][..], &[100..300, 400..600][..]);
        let (dead, apart, short) = (&[100..4000, 0..0][..], &[100..300, 2000..2200][..], &[100..200, 300..400][..]);
        for (what, gaps, expected) in [
            ("both followers", &[twice, twice][..], Some(vec![])),
            ("three of four", &[once, never, twice, once], Some(vec![1])),
            ("a hiccup", &[once, once], None),
            ("one follower", &[twice, never], None),
            ("two of four", &[twice, twice, never, never], None),
            ("a lasting partition", &[dead, dead], None),
            ("hiccups far apart", &[apart, apart], None),
            ("shorter than a lease", &[short, short], None),
            ("the only other voter", &[twice], None),
        ] {
            assert_eq!(finding(gaps, true), expected, "{what}, heartbeats");
            assert_eq!(finding(gaps, false), expected, "{what}, entries");
        }
    }
}
