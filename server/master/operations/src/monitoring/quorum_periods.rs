//! The periods in which the cluster had a quorum, and the outages between them.
//!
//! An outage lasts from the last moment at which any member heard a quorum until the next. The
//! members' records are in memory and by their own clocks, so a restart loses them, and clocks that
//! differ shift them.

use serde::{Deserialize, Serialize};

use super::history::{HistoryReport, SILENCE_MAX_MS};

/// A master that starts can vote about this long before it records anything.
const START_MS: i64 = 2000;

/// A time in which one leader had a quorum without interruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct QuorumPeriod {
    pub term: u64,
    /// The leader's id.
    pub leader: u64,
    /// Milliseconds since the epoch.
    pub from_ms: i64,
    pub until_ms: i64,
    /// The length of the outage before it; `None` for the first known period.
    pub outage_ms: Option<i64>,
    /// Whether most voters remember its beginning. Otherwise those that do may have been cut off:
    /// it may have begun earlier, and the outage may have been shorter. It may also have been if only
    /// a member that was then paused remembers the end of the period before.
    pub is_exact: bool,
}

/// What a member remembers.
pub(super) struct Witness<'a> {
    pub(super) voter: bool,
    /// `None` if it does not answer.
    pub(super) history: Option<&'a HistoryReport>,
}

/// Joins the members' contacts with a quorum. The oldest period comes first.
pub(super) fn of(members: &[Witness<'_>]) -> Vec<QuorumPeriod> {
    let voters = || members.iter().filter(|member| member.voter);
    let is_exact = |at_ms: i64| {
        let starts = voters().filter_map(|member| member.history?.contacts_since_ms);
        let witnesses = starts.filter(|since_ms| *since_ms <= at_ms + START_MS);
        witnesses.count() >= raft_node::majority(voters().count())
    };
    let histories = members.iter().filter_map(|member| member.history);
    let mut contacts = Vec::from_iter(histories.flat_map(|history| &history.contacts));
    contacts.sort_by_key(|contact| (contact.term, contact.from_ms));

    let mut periods: Vec<QuorumPeriod> = Vec::new();
    // The last moment of the contacts so far that did not end with their member's pause.
    let mut witnessed_until_ms = i64::MIN;
    for contact in &contacts {
        // A member that was paused or cut off still gets heartbeats of a term that is over.
        if contacts.iter().any(|other| other.term > contact.term && other.from_ms < contact.from_ms)
        {
            continue;
        }
        let is_exact = is_exact(contact.from_ms);
        let outage_ms = periods.last().map(|last| (contact.from_ms - last.until_ms).max(0));
        // Within a term, the silence of a minority is no sign of an outage.
        let was_interrupted = is_exact && outage_ms > Some(SILENCE_MAX_MS);
        let is_end_known =
            periods.last().is_none_or(|last| witnessed_until_ms >= last.until_ms - SILENCE_MAX_MS);
        if !contact.ends_with_pause {
            witnessed_until_ms = witnessed_until_ms.max(contact.until_ms);
        }
        match periods.last_mut() {
            Some(last) if last.term == contact.term && !was_interrupted => {
                last.until_ms = last.until_ms.max(contact.until_ms);
            }
            _ => periods.push(QuorumPeriod {
                term: contact.term,
                leader: contact.leader,
                from_ms: contact.from_ms,
                until_ms: contact.until_ms,
                outage_ms,
                is_exact: is_exact && is_end_known,
            }),
        }
    }
    periods
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::history::QuorumContact;

    /// A voter's history, if it answers.
    type Voter = Option<HistoryReport>;

    /// A voter that started at a second, with its contacts: term, first and last second.
    fn voter(started_s: i64, contacts: &[(u64, i64, i64)]) -> Voter {
        let contacts = contacts.iter().map(|&(term, from_s, until_s)| QuorumContact {
            term,
            leader: 1,
            from_ms: from_s * 1000,
            until_ms: until_s * 1000,
            ends_with_pause: false,
        });
        Some(HistoryReport {
            contacts: contacts.collect(),
            contacts_since_ms: Some(started_s * 1000),
            ..HistoryReport::default()
        })
    }

    fn silent() -> Voter {
        None
    }

    /// Of each period: its first second, the seconds of outage before it, and whether it is exact.
    fn periods(voters: &[Voter]) -> Vec<(i64, Option<i64>, bool)> {
        let seconds = |it: &QuorumPeriod| {
            (it.from_ms / 1000, it.outage_ms.map(|outage| outage / 1000), it.is_exact)
        };
        let members =
            voters.iter().map(|history| Witness { voter: true, history: history.as_ref() });
        of(&Vec::from_iter(members)).iter().map(seconds).collect()
    }

    #[test]
    fn an_outage_lasts_from_the_last_quorum_until_the_next() {
        for term in [1, 2] {
            let survivor = voter(0, &[(1, 1, 10), (term, 47, 60)]);
            let restarted = voter(46, &[(term, 48, 60)]);
            let found = periods(&[survivor, restarted, silent()]);
            assert_eq!(found, [(1, None, false), (47, Some(37), true)]);
        }
    }

    #[test]
    fn a_member_that_was_cut_off_makes_no_outage() {
        let cut_off = || voter(0, &[(1, 1, 10), (1, 40, 60)]);
        assert_eq!(periods(&[cut_off(), voter(0, &[(1, 1, 60)]), silent()]), [(1, None, true)]);
        let restarted = voter(50, &[(1, 51, 60)]);
        assert_eq!(periods(&[cut_off(), restarted, silent()]), [(1, None, false)]);
    }

    #[test]
    fn late_heartbeats_of_an_earlier_term_make_no_outage() {
        let paused = voter(0, &[(1, 1, 9), (1, 26, 26), (2, 27, 60)]);
        let other = || voter(0, &[(1, 1, 10), (2, 11, 60)]);
        assert_eq!(periods(&[paused, other(), other()]), [(1, None, true), (11, Some(1), true)]);
    }

    #[test]
    fn an_outage_after_the_pause_of_its_only_witness_is_not_exact() {
        let mut paused = voter(0, &[(1, 1, 10), (2, 40, 60)]);
        paused.as_mut().unwrap().contacts[0].ends_with_pause = true;
        let restarted = || voter(39, &[(2, 40, 60)]);
        assert_eq!(periods(&[paused.clone(), restarted(), restarted()])[1], (40, Some(30), false));
        let awake = voter(0, &[(1, 1, 10), (2, 40, 60)]);
        assert_eq!(periods(&[paused, awake, restarted()])[1], (40, Some(30), true));
    }

    #[test]
    fn a_change_of_leader_that_few_remember_is_not_exact() {
        let members = [voter(0, &[(1, 1, 10), (2, 40, 60)]), voter(50, &[(2, 51, 60)]), silent()];
        assert_eq!(periods(&members)[1], (40, Some(30), false));
    }
}
