//! The checks that a rolling upgrade or a downgrade goes by one release, by feature levels.
//!
//! The installed binary carries out an upgrade, and cannot know what a later one needs. So the new
//! binary's `install` refuses too, and the installed one then rolls back.

use anyhow::{Result, bail, ensure};
use api_json::Value;
use futures::future::join_all;
use raft_state::OLDEST_LEVEL;
use trireme_operations::monitoring::cluster::MemberReport;
use trireme_operations::monitoring::report::{MasterReport, PREVIOUS_RELEASE};

use super::client;
use crate::layout::{Installation, SERVER_SETTINGS};
use crate::settings_file;
use crate::steps::output;

/// How long a binary may take to print its version, on a slow disk.
const VERSION_LIMIT_S: &str = "60";

/// Fails if masters of this installation's cluster run below [`OLDEST_LEVEL`]. A cluster whose
/// masters are all stopped passes: this build opens the data of every release.
pub async fn check_running_cluster(installation: &Installation) -> Result<()> {
    let addresses = client::known_addresses(installation);
    let answers = join_all(addresses.iter().map(|address| client::members(address))).await;
    check_members(&answers.into_iter().flatten().flatten().collect::<Vec<_>>())
}

/// As [`check_running_cluster`], with the reports at hand. A member may be listed twice.
pub fn check_members(members: &[MemberReport]) -> Result<()> {
    let reports: Vec<_> = members.iter().filter_map(|member| member.report.as_ref()).collect();
    let Some(level) = running_level(&reports).filter(|level| *level < OLDEST_LEVEL) else {
        return Ok(());
    };

    let causes = causes(&reports, own_level_setting());
    bail!(
        "the cluster runs at feature level {level}, and this build needs at least {OLDEST_LEVEL}, \
         the level of release {PREVIOUS_RELEASE}:\n  {}\n\
         A rolling upgrade goes by one release. There are two ways (docs/operate/upgrade.md):\n  \
         - Upgrade release by release. Where a master has the setting `level`, first run the \
         installed `trireme install --unset level`.\n  \
         - Take a backup with `trireme snapshot save FILE`, stop all masters with `systemctl stop \
         trireme-server`, and then run this build's `install` on each.",
        causes.join("\n  ")
    )
}

/// The lowest level in force. While masters serve, one that does not has no say: it may have been
/// left behind, or be catching up.
fn running_level(reports: &[&MasterReport]) -> Option<u32> {
    let has_serving = reports.iter().any(|report| report.ready);
    let counted = reports.iter().filter(|report| report.ready || !has_serving);
    counted.map(|report| report.level.min(report.cluster_level)).min()
}

/// Why the level is low, one line for each cause.
fn causes(reports: &[&MasterReport], own_setting: Option<String>) -> Vec<String> {
    let describe = |report: &MasterReport| {
        let MasterReport { name, version, level, .. } = report;
        if report.has_lowered_level() {
            format!("{name} has the setting level={level}")
        } else {
            format!("{name} runs {version}, at level {level}")
        }
    };
    let low = reports.iter().filter(|report| report.level < OLDEST_LEVEL);
    let mut causes: Vec<String> = low.map(|report| describe(report)).collect();
    causes.sort();
    causes.dedup();

    if causes.is_empty() {
        causes.push("a master that is down has not reported its level: start it".to_owned());
    }
    causes.extend(own_setting.map(|level| format!("{SERVER_SETTINGS} has level={level}")));
    causes
}

fn own_level_setting() -> Option<String> {
    settings_file::read(SERVER_SETTINGS).ok()?.remove("level")?.pop()
}

/// The highest level of a program. The error is what it printed instead.
pub fn of_program(path: &str) -> Result<u32, String> {
    let said = output(&["timeout", VERSION_LIMIT_S, path, "version", "--output=json"])
        .unwrap_or_else(|error| error.to_string());
    let version = api_json::from_slice::<Value>(said.as_bytes()).unwrap_or_default();
    version["featureLevel"].as_u64().and_then(|level| level.try_into().ok()).ok_or(said)
}

/// Fails unless a binary of this level may replace this build, in a cluster at `cluster_level`.
pub fn check_binary(level: u32, cluster_level: u32) -> Result<()> {
    ensure!(
        level >= OLDEST_LEVEL,
        "the binary has feature level {level}, and a downgrade goes by one release, to \
         {PREVIOUS_RELEASE} with level {OLDEST_LEVEL}. There are two ways (docs/operate/upgrade.md):\n  \
         - Downgrade release by release.\n  \
         - Stop all masters, and restore a backup that the older release has taken."
    );
    ensure!(
        level >= cluster_level,
        "the cluster works at feature level {cluster_level}, and the binary at most at {level}: \
         first run `trireme install --server-setting level={level}` on a master"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use raft_state::FEATURE_LEVEL;

    use super::*;

    fn serving(name: &str, version: &str, level: u32, cluster_level: u32) -> MasterReport {
        let name = name.to_owned();
        let version = version.to_owned();
        MasterReport { name, version, level, cluster_level, ready: true, ..MasterReport::default() }
    }

    fn waiting(name: &str, version: &str, level: u32, cluster_level: u32) -> MasterReport {
        MasterReport { ready: false, ..serving(name, version, level, cluster_level) }
    }

    #[test]
    fn only_a_cluster_that_runs_below_the_floor_is_refused() {
        for (reports, expected) in [
            (vec![], None),
            (vec![serving("m1", "0.6.0", 12, 12), serving("m2", "0.7.0", 13, 12)], None),
            (vec![waiting("m1", "0.7.0", 13, 12)], None),
            (vec![serving("m1", "0.6.0", 12, 12), waiting("m2", "0.6.0", 12, 1)], None),
            (vec![serving("m1", "0.7.0", 13, 13), waiting("m2", "0.5.0", 11, 11)], None),
            (
                vec![serving("m1", "0.6.0", 12, 11), serving("m2", "0.5.0", 11, 11)],
                Some(("level 11,", ":\n  m2 runs 0.5.0, at level 11\n")),
            ),
            (
                vec![waiting("m1", "0.7.0", 13, 12), waiting("m2", "0.2.0", 9, 9)],
                Some(("level 9,", ":\n  m2 runs 0.2.0, at level 9\n")),
            ),
            (
                vec![serving("m1", "0.6.1", 5, 5), serving("m1", "0.6.1", 5, 5)],
                Some(("level 5,", ":\n  m1 has the setting level=5\nA rolling")),
            ),
            (vec![serving("m1", "0.6.0", 12, 1)], Some(("level 1,", "has not reported its level"))),
        ] {
            let member = |report| MemberReport { report: Some(report), ..MemberReport::default() };
            let members: Vec<_> = reports.into_iter().map(member).collect();
            let refusal = check_members(&members).err().map(|error| error.to_string());
            assert_eq!(refusal.is_some(), expected.is_some(), "{members:?}");
            if let Some((refusal, (level, cause))) = refusal.zip(expected) {
                for part in [level, cause, "release by release", "stop all masters"] {
                    assert!(refusal.contains(part), "{part:?} is not in {refusal}");
                }
            }
        }
    }

    #[test]
    fn a_downgrade_goes_by_one_release_after_the_level_is_lowered() {
        let refusal = |level, cluster| check_binary(level, cluster).unwrap_err().to_string();
        assert!(check_binary(OLDEST_LEVEL, OLDEST_LEVEL).is_ok());
        assert!(check_binary(FEATURE_LEVEL + 1, FEATURE_LEVEL).is_ok());
        assert!(refusal(OLDEST_LEVEL, FEATURE_LEVEL).contains(&format!("level={OLDEST_LEVEL}`")));
        for cluster in [OLDEST_LEVEL - 1, FEATURE_LEVEL] {
            assert!(refusal(OLDEST_LEVEL - 1, cluster).contains("release by release"));
        }
    }
}
