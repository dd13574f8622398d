//! Planted bugs: runs rounds against a binary that has one, until a checker finds it. This shows
//! that the black-box test finds bugs. Planted panics are the exception: with them no checker may
//! find anything.

mod panics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use planted_bugs::{Bug, VARIABLE};

use crate::cluster::Site;
use crate::common::result::RoundResult;
use crate::nemeses::nemesis::Requirement;
use crate::progress::print;
use crate::runner::{self, RoundPlan};
use crate::{nemeses, workloads};

/// How long finding a bug may take: several times as long as the slowest usually takes.
const LIMIT: Duration = Duration::from_secs(300);
/// The length of most rounds.
const SHORT: Duration = Duration::from_secs(6);
/// The length of rounds whose faults last for seconds.
const LONG: Duration = Duration::from_secs(15);
/// A busy machine can fail these too, so they do not show that a bug was found.
const SERVICE_CHECKERS: &[&str] = &["available", "ready", "expectations", "alive"];
/// Bugs of the Rust library, which runs in this process.
const IN_CLIENTS: [Bug; 1] = [Bug::SecondAttemptHasNewId];

/// The workloads and nemeses under which a bug shows soon. Rounds with all of them find it too, but
/// take longer.
struct Scenario {
    bug: Bug,
    workloads: &'static [&'static str],
    nemeses: &'static [&'static str],
    length: Duration,
}

/// One row for each bug that the black-box test must find.
static SCENARIOS: &[Scenario] = &[
    Scenario {
        bug: Bug::NoFsync,
        workloads: &["set", "register"],
        nemeses: &["blackout"],
        length: SHORT,
    },
    Scenario {
        bug: Bug::StaleFollowerRead,
        workloads: &["register", "set"],
        nemeses: &["pause"],
        length: SHORT,
    },
    // Heartbeats must take a while, so that a write and a further read come in between.
    Scenario {
        bug: Bug::StaleReadIndex,
        workloads: &["register", "cas", "objects", "set"],
        nemeses: &["latency"],
        length: LONG,
    },
    // A member refuses what its own state contradicts: only when members lag do such writes get
    // into the log.
    Scenario {
        bug: Bug::PreconditionIgnored,
        workloads: &["cas", "objects"],
        nemeses: &["latency"],
        length: LONG,
    },
    Scenario {
        bug: Bug::ResourceVersionSplicedWrong,
        workloads: &["cas", "watch"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario {
        bug: Bug::NoChangeAsSeen,
        workloads: &["cas", "objects"],
        nemeses: &["latency"],
        length: LONG,
    },
    Scenario { bug: Bug::EventLostAtResume, workloads: &["watch"], nemeses: &[], length: SHORT },
    Scenario {
        bug: Bug::EventRepeatedAtResume,
        workloads: &["watch"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario { bug: Bug::RenewalForgotten, workloads: &["lease"], nemeses: &[], length: SHORT },
    Scenario {
        bug: Bug::MarkedObjectsPanic,
        workloads: &["controllers", "set"],
        nemeses: &["kill"],
        length: SHORT,
    },
    Scenario {
        bug: Bug::RequestIdForgotten,
        workloads: &["counter"],
        nemeses: &["kill"],
        length: LONG,
    },
    Scenario {
        bug: Bug::SecondAttemptHasNewId,
        workloads: &["counter"],
        nemeses: &["pause"],
        length: LONG,
    },
    Scenario {
        bug: Bug::FenceIgnored,
        workloads: &["append", "bank", "lock"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario {
        bug: Bug::TransactionEndsEarly,
        workloads: &["ledger"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario {
        bug: Bug::TransactionAppliedTwice,
        workloads: &["ledger"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario {
        bug: Bug::TransactionGuardIgnored,
        workloads: &["ledger"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario { bug: Bug::HistoryMissesWrite, workloads: &["history"], nemeses: &[], length: SHORT },
    Scenario {
        bug: Bug::HistoryKeepsNewVersion,
        workloads: &["history"],
        nemeses: &[],
        length: SHORT,
    },
    Scenario { bug: Bug::UndoForgetsDependents, workloads: &["undo"], nemeses: &[], length: SHORT },
    Scenario { bug: Bug::RestoreHidesGap, workloads: &["restore"], nemeses: &[], length: SHORT },
    Scenario { bug: Bug::RestoreOvershoots, workloads: &["restore"], nemeses: &[], length: LONG },
    Scenario {
        bug: Bug::StateDamageFences,
        workloads: &["set"],
        nemeses: &["damaged-states"],
        length: SHORT,
    },
    Scenario {
        bug: Bug::UncommittedChangeAcknowledged,
        workloads: &["set"],
        nemeses: &["member-update"],
        length: SHORT,
    },
];

/// Creates a site for a number of masters and a seed.
pub type CreateSite<'a> = &'a dyn Fn(usize, u64) -> Arc<dyn Site>;

/// Searches for all bugs or for those of the sample, one after another, or for the one that is
/// named.
///
/// # Errors
/// When a bug is not found, does not exist, or a round cannot be run.
pub async fn run(
    only: Option<&str>,
    is_sample: bool,
    site: CreateSite<'_>,
    disks: bool,
) -> Result<()> {
    let bugs: Vec<Bug> = match only {
        Some(name) => vec![Bug::named(name).with_context(|| format!("there is no bug {name}"))?],
        None => {
            let is_beyond = |scenario: &Scenario| {
                scenario.workloads.iter().any(|name| workloads::BEYOND_SAMPLE.contains(name))
                    || scenario.nemeses.iter().any(|name| nemeses::BEYOND_SAMPLE.contains(name))
            };
            SCENARIOS
                .iter()
                .filter(|scenario| !is_sample || !is_beyond(scenario))
                .map(|scenario| scenario.bug)
                .collect()
        }
    };

    let mut missed = Vec::new();
    for bug in bugs {
        if IN_CLIENTS.contains(&bug) && !planted_bugs::is_planted(bug) {
            if !search_in_child(bug).await? {
                missed.push(bug.name());
            }
            continue;
        }

        let begun = Instant::now();
        let result = find(bug, site, disks).await;
        match result.with_context(|| format!("searching for {}", bug.name()))? {
            SearchResult::Found(how) => print(&format!(
                "{:<28} after {:>4.1} s: {how}",
                bug.name(),
                begun.elapsed().as_secs_f64()
            )),
            SearchResult::Impossible(why) => {
                tests_skip::skip(format_args!("planted bug {}: {why}", bug.name()))
            }
            SearchResult::Missed => missed.push(bug.name()),
        }
    }

    if missed.is_empty() {
        return Ok(());
    }
    bail!("not found within {LIMIT:?} each: {}", missed.join(", "))
}

/// Searches in a copy of this program that has the bug itself. Returns whether that found it.
async fn search_in_child(bug: Bug) -> Result<bool> {
    anyhow::ensure!(planted_bugs::ACTIVE, "this build of chaos has no planted bugs: use ./x chaos");
    let mut child = tokio::process::Command::new(std::env::current_exe()?);
    child.args(["--planted", bug.name()]).env(VARIABLE, bug.name()).kill_on_drop(true);
    Ok(child.status().await?.success())
}

enum SearchResult {
    Found(String),
    Missed,
    Impossible(&'static str),
}

async fn find(bug: Bug, site: CreateSite<'_>, disks: bool) -> Result<SearchResult> {
    let scenario =
        SCENARIOS.iter().find(|scenario| scenario.bug == bug).context("no scenario: add a row")?;
    let begun = Instant::now();
    for seed in 1.. {
        if begun.elapsed() > LIMIT {
            break;
        }
        let site = site(3, seed);
        let nemeses: Vec<_> =
            scenario.nemeses.iter().filter_map(|name| nemeses::find(name)).collect();
        if let Some(why) =
            nemeses.iter().find_map(|nemesis| nemesis.requires.missing(&*site, disks))
        {
            return Ok(SearchResult::Impossible(why));
        }

        let disks = nemeses.iter().any(|nemesis| nemesis.requires == Requirement::Disk);
        let mut plan = RoundPlan {
            masters: 3,
            length: scenario.length,
            seed,
            workloads: scenario.workloads.iter().filter_map(|name| workloads::find(name)).collect(),
            nemeses,
            site,
            disks,
            environment: vec![(VARIABLE.to_owned(), bug.name().to_owned())],
            keep: false,
            // Only that round must end without an anomaly.
            ignores_speed: bug == Bug::MarkedObjectsPanic,
            prints_progress: false,
        };

        if bug == Bug::MarkedObjectsPanic {
            plan.workloads.push(&panics::WORKLOAD);
            return match first_anomaly(&runner::run(plan).await?, &["available"]) {
                Some(anomaly) => bail!("a panic was not contained: {anomaly}"),
                None => Ok(SearchResult::Found(
                    "each panic was contained, and counted or reported".to_owned(),
                )),
            };
        }
        if let Some(how) = first_anomaly(&runner::run(plan).await?, SERVICE_CHECKERS) {
            return Ok(SearchResult::Found(how));
        }
    }
    Ok(SearchResult::Missed)
}

fn first_anomaly(result: &RoundResult, ignored: &[&str]) -> Option<String> {
    let mut checks = result.checks.iter().filter(|(checker, _)| !ignored.contains(&checker.name));
    checks.find_map(|(checker, check)| {
        Some(format!("{}: {}", checker.name, check.anomalies.first()?.text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_has_a_scenario_with_existing_names() {
        for bug in planted_bugs::ALL.iter().filter(|bug| bug.finders().jepsen) {
            assert!(
                SCENARIOS.iter().any(|scenario| scenario.bug == *bug),
                "no scenario for {}",
                bug.name()
            );
        }
        for scenario in SCENARIOS {
            assert!(
                scenario.workloads.iter().all(|name| workloads::find(name).is_some()),
                "{}",
                scenario.bug.name()
            );
            assert!(
                scenario.nemeses.iter().all(|name| nemeses::find(name).is_some()),
                "{}",
                scenario.bug.name()
            );
        }
    }
}
