//! Which masters the faults leave in a working majority, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use super::faults::{Impact, InjectedFault};

/// A time in which the same faults last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub begin: Duration,
    pub end: Duration,
    /// Masters that must serve every client: each is in every majority that can form.
    pub core: BTreeSet<usize>,
}

/// The masters that run with their data and are connected at present, if they are a majority. They
/// may not serve yet.
pub fn connected_majority(faults: &[InjectedFault], masters: usize) -> BTreeSet<usize> {
    let lasts = |fault: &&InjectedFault| {
        let Impact { needs_repair, slows, may_exit, .. } = &fault.impact;
        let over = if *needs_repair || *slows || !may_exit.is_empty() {
            fault.recovered
        } else {
            fault.ended
        };
        over.is_none()
    };
    let mut active: Vec<&Impact> = faults.iter().filter(lasts).map(|fault| &fault.impact).collect();
    let unrecovered = faults.iter().filter(|fault| fault.recovered.is_none());
    let stateless = unrecovered.flat_map(|fault| &fault.impact.stateless).copied().collect();
    let stranded = Impact::down(String::new(), stranded(stateless, &active, masters));
    active.push(&stranded);
    core(&active, masters)
}

/// The masters without a state that no state can reach, not even by way of each other. A state
/// crosses any link on which one of the two masters can open a connection.
fn stranded(mut stateless: BTreeSet<usize>, active: &[&Impact], masters: usize) -> BTreeSet<usize> {
    let carries = |from: usize, to: usize| {
        active.iter().all(|impact| {
            let cuts = [(from, to), (to, from)].map(|link| impact.cut.contains(&link));
            let is_cut = if impact.closes_ports { cuts == [true; 2] } else { cuts.contains(&true) };
            !is_cut && !impact.down.contains(&from)
        })
    };
    while let Some(supplied) = stateless
        .iter()
        .copied()
        .find(|to| (0..masters).any(|from| !stateless.contains(&from) && carries(from, *to)))
    {
        stateless.remove(&supplied);
    }
    stateless
}

/// Cuts `0..length` into spans. A fault counts until the masters that it affected serve again.
pub fn spans(faults: &[InjectedFault], masters: usize, length: Duration) -> Vec<Span> {
    let over = |fault: &InjectedFault| fault.recovered.unwrap_or(length).min(length);
    let mut moments: BTreeSet<Duration> = [Duration::ZERO, length].into();
    for fault in faults {
        moments.extend([fault.begun.min(length), over(fault)]);
    }
    let moments: Vec<Duration> = moments.into_iter().collect();

    let mut spans: Vec<Span> = Vec::new();
    for pair in moments.windows(2) {
        let begin = pair[0];
        let end = pair[1];
        let active: Vec<&Impact> = faults
            .iter()
            .filter(|fault| fault.begun <= begin && over(fault) >= end)
            .map(|fault| &fault.impact)
            .collect();
        let core = if needs_stale_masters(&active, masters) {
            BTreeSet::new()
        } else {
            core(&active, masters)
        };
        match spans.last_mut().filter(|last| last.core == core) {
            Some(last) => last.end = end,
            None => spans.push(Span { begin, end, core }),
        }
    }
    spans
}

/// Whether a majority that may have served loses so many members that it needs others. Those were
/// cut off from its leader: they elect another, and must catch up before anything is committed,
/// perhaps by a snapshot.
fn needs_stale_masters(active: &[&Impact], masters: usize) -> bool {
    let down: BTreeSet<usize> = active.iter().flat_map(|impact| &impact.down).copied().collect();
    majorities(&BTreeSet::new(), active, masters)
        .iter()
        .any(|members| members.difference(&down).count() <= masters / 2)
}

/// The masters that are in every majority whose members work and reach each other in both
/// directions; none without a majority.
fn core(active: &[&Impact], masters: usize) -> BTreeSet<usize> {
    if active.iter().any(|impact| impact.slows) {
        return BTreeSet::new();
    }

    // A master that is down may run at times, or long before it is known to serve: a majority may
    // form with or without it.
    let unsure: Vec<usize> = (0..masters)
        .filter(|index| active.iter().any(|impact| impact.down.contains(index)))
        .collect();
    // The bits of `set` choose among these masters.
    let down = |set: u32| -> BTreeSet<usize> {
        unsure
            .iter()
            .enumerate()
            .filter(|(at, _)| set & (1 << at) != 0)
            .map(|(_, index)| *index)
            .collect()
    };
    let cores =
        (0u32..1 << unsure.len()).map(|set| intersection(majorities(&down(set), active, masters)));
    intersection(cores).into_iter().filter(|index| !unsure.contains(index)).collect()
}

fn intersection(sets: impl IntoIterator<Item = BTreeSet<usize>>) -> BTreeSet<usize> {
    sets.into_iter().reduce(|a, b| &a & &b).unwrap_or_default()
}

/// The majorities that cannot grow, when it is known which masters are down.
fn majorities(down: &BTreeSet<usize>, active: &[&Impact], masters: usize) -> Vec<BTreeSet<usize>> {
    let linked = |a: usize, b: usize| {
        active.iter().all(|impact| !impact.cut.contains(&(a, b)) && !impact.cut.contains(&(b, a)))
    };
    let fits = |members: &BTreeSet<usize>, index: usize| {
        !down.contains(&index) && members.iter().all(|member| linked(*member, index))
    };

    (0u32..1 << masters)
        .map(|set| {
            (0..masters).filter(|index| set & (1 << index) != 0).collect::<BTreeSet<usize>>()
        })
        .filter(|members| members.len() > masters / 2)
        .filter(|members| {
            (0..masters).all(|index| fits(members, index) == members.contains(&index))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_core_is_common_to_all_majorities() {
        let check = |masters: usize, out: &[usize], cut: &[(usize, usize)], expected: &[usize]| {
            let impact = Impact {
                down: out.iter().copied().collect(),
                cut: cut.iter().copied().collect(),
                ..Impact::default()
            };
            assert_eq!(
                core(&[&impact], masters),
                expected.iter().copied().collect(),
                "{masters} {out:?} {cut:?}"
            );
        };
        check(3, &[], &[], &[0, 1, 2]);
        check(3, &[1], &[], &[0, 2]);
        check(3, &[0, 1], &[], &[]);
        // A link that works in one direction counts as cut.
        check(3, &[], &[(0, 1)], &[2]);
        check(3, &[], &[(0, 1), (1, 0), (0, 2), (2, 0)], &[1, 2]);
        // A bridge: 2 reaches all, 0 and 1 do not reach 3 and 4.
        check(5, &[], &[(0, 3), (0, 4), (1, 3), (1, 4)], &[2]);
        // Without 1 the others could form one. When it is back, 0 may lead with it and with 2, whom
        // 3 and 4 do not need to hear.
        check(5, &[1], &[(0, 3), (0, 4), (1, 3), (1, 4)], &[2]);
        // When those cannot do without it, none is certain.
        check(5, &[2], &[(0, 3), (0, 4), (1, 3), (1, 4)], &[]);
        check(5, &[4], &[(0, 3), (0, 4), (1, 3), (1, 4)], &[2]);
        // A minority that restarts changes nothing for the others.
        check(5, &[4], &[(0, 3), (0, 4), (1, 3), (1, 4), (2, 3), (2, 4)], &[0, 1, 2]);
    }

    #[test]
    fn masters_that_were_cut_off_are_stale() {
        let bridge = [(0, 3), (0, 4), (1, 3), (1, 4)];
        let alone = [(0, 4), (1, 4), (2, 4), (3, 4)];
        for (cut, down, expected) in [
            (&[][..], &[0, 1][..], false),
            (&bridge, &[], false),
            // 2, 3 and 4 may have served without 0 and 1.
            (&bridge, &[4], true),
            (&alone, &[0], false),
            (&alone, &[0, 4], false),
            (&[(0, 1)], &[2], false),
            (&[(0, 1)], &[0, 2], true),
        ] {
            let impact = Impact {
                down: down.iter().copied().collect(),
                cut: cut.iter().copied().collect(),
                ..Impact::default()
            };
            assert_eq!(needs_stale_masters(&[&impact], 5), expected, "{cut:?} {down:?}");
        }
    }

    #[test]
    fn a_started_master_counts_before_it_serves() {
        let fault = |master: usize, has_ended: bool, needs_repair: bool| InjectedFault {
            nemesis: "kill",
            impact: Impact { needs_repair, ..Impact::down(String::new(), [master].into()) },
            begun: Duration::ZERO,
            ended: has_ended.then_some(Duration::ZERO),
            recovered: None,
        };
        let beside_one_off = |second| connected_majority(&[fault(0, false, false), second], 3);
        assert_eq!(beside_one_off(fault(1, false, false)), [].into());
        assert_eq!(beside_one_off(fault(1, true, false)), [1, 2].into());
        assert_eq!(beside_one_off(fault(1, true, true)), [].into());
    }

    #[test]
    fn a_master_without_a_state_counts_if_one_can_reach_it() {
        let check = |masters: usize, stateless: &[usize], network: Impact, expected: &[usize]| {
            let fault = |impact, ended| InjectedFault {
                nemesis: "",
                impact,
                begun: Duration::ZERO,
                ended,
                recovered: None,
            };
            let restart =
                Impact { stateless: stateless.iter().copied().collect(), ..Impact::default() };
            let faults = [fault(restart, Some(Duration::ZERO)), fault(network, None)];
            let expected = expected.iter().copied().collect();
            assert_eq!(connected_majority(&faults, masters), expected, "{faults:?}");
        };
        let cut = |links: &[(usize, usize)]| Impact {
            cut: links.iter().copied().collect(),
            ..Impact::default()
        };
        let to_third = [(0, 2), (1, 2)];
        check(3, &[0, 1], Impact { closes_ports: true, ..cut(&to_third) }, &[0, 1]);
        check(3, &[0, 1], cut(&to_third), &[]);
        check(3, &[0, 2], cut(&to_third), &[0, 1]);
        // The state of 0 crosses the bridge.
        check(5, &[1, 2, 3, 4], cut(&[(0, 3), (0, 4), (1, 3), (1, 4)]), &[2]);
    }

    #[test]
    fn a_fault_lasts_until_its_masters_serve_again() {
        let second = Duration::from_secs(1);
        let fault = InjectedFault {
            nemesis: "kill",
            impact: Impact::down("kill m1".to_owned(), [0].into()),
            begun: second,
            ended: Some(second * 2),
            recovered: Some(second * 3),
        };
        let spans = spans(&[fault], 3, second * 5);
        let shape: Vec<(u64, u64, usize)> =
            spans.iter().map(|s| (s.begin.as_secs(), s.end.as_secs(), s.core.len())).collect();
        assert_eq!(shape, [(0, 1, 3), (1, 3, 2), (3, 5, 3)]);
    }
}
