//! What a change of settings loses for good, although the change itself can be taken back: history,
//! backups and valid tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use api_kinds::time::rfc3339;
use trireme_master::ClusterSetting;
use trireme_operations::monitoring::report::MasterReport;
use trireme_operations::settings::SettingsBundle;
use trireme_process::clock::now_us;
use trireme_process::confirmation::Confirmation;

use crate::layout::Settings;
use crate::steps::wait_until;
use crate::{backups, master};

/// The issuer and audience of tokens without a setting. Masters always accept it.
const BUILT_IN_ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
const ISSUER: &str = "service-account-issuer";
const KEY_FILE: &str = "service-account-key-file";

/// A limit on what is kept: bytes, a count, or seconds. `u64::MAX` if there is none.
fn limit(settings: &Settings, key: &str) -> u64 {
    let values = settings.get(key).map_or(&[][..], Vec::as_slice);
    ClusterSetting::find(key).and_then(|setting| setting.number(values)).unwrap_or(u64::MAX)
}

/// How far back the continuous backup reaches, in seconds: as far as the scheduled ones.
fn reach_s(settings: &Settings) -> u64 {
    let scheduled = limit(settings, "backup-every").saturating_mul(limit(settings, "backup-keep"));
    scheduled.min(limit(settings, "backup-keep-for"))
}

/// What the master at this address deletes when it gets lower limits, a line for each.
pub async fn of_master(before: &Settings, after: &Settings, api: &str) -> Vec<String> {
    // A master that has just started needs a moment to list its backups.
    if !of_unknown_backups(before, after).is_empty() {
        let has_listed = async || {
            let backups = master::report(api).await.ok().and_then(|report| report.backups);
            let is_listing = backups.is_some_and(|it| it.is_starting && it.failing.is_empty());
            anyhow::ensure!(!is_listing, "its backups are not listed yet");
            Ok(())
        };
        // After a timeout, the amount counts as unknown.
        let _ = wait_until(backups::confirmation::LIMIT, has_listed).await;
    }
    let report = master::report(api).await.ok();
    of_data(before, after, report.as_ref(), now_us().unsigned_abs() / 1_000_000)
}

/// Without the master's report, every lower limit may delete something.
pub fn of_data(
    before: &Settings,
    after: &Settings,
    master: Option<&MasterReport>,
    now_s: u64,
) -> Vec<String> {
    // A master reports no size until it has measured a history with a change in it.
    let mut losses = match master.filter(|master| master.history_bytes > 0) {
        Some(master) => of_history(before, after, master, now_s),
        None => of_unknown_history(before, after),
    };

    // Backups at another location stay where they are.
    let location = |settings| list(settings, "backup-to").concat().trim_end_matches('/').to_owned();
    if location(before) == location(after) {
        let is_starting =
            |master: &&MasterReport| master.backups.as_ref().is_some_and(|it| it.is_starting);
        losses.extend(match master.filter(|master| !is_starting(master)) {
            Some(master) => of_backups(before, after, master, now_s),
            None => of_unknown_backups(before, after),
        });
    }
    losses
}

fn of_unknown_history(before: &Settings, after: &Settings) -> Vec<String> {
    if limit(before, "history-keep") == 0 {
        return Vec::new();
    }
    let lower = ["history-bytes", "history-keep"]
        .into_iter()
        .filter(|key| limit(after, key) < limit(before, key));
    let mut losses =
        Vec::from_iter(lower.map(|key| format!("{key}: an unknown amount of the history")));
    losses.extend(of_exclusions(before, after));
    losses
}

fn of_exclusions(before: &Settings, after: &Settings) -> Vec<String> {
    let excluded = list(before, "history-exclude");
    let added = list(after, "history-exclude").into_iter().filter(|it| !excluded.contains(it));
    added.map(|resource| format!("history-exclude: the whole history of {resource}")).collect()
}

fn of_unknown_backups(before: &Settings, after: &Settings) -> Vec<String> {
    let is_lower = |key: &str| limit(after, key) < limit(before, key);
    // A size of 0 only stops the continuous backup.
    let cuts_size =
        is_lower("backup-continuous-size") && limit(after, "backup-continuous-size") > 0;
    if is_lower("backup-keep")
        || is_lower("backup-keep-for")
        || cuts_size
        || reach_s(after) < reach_s(before)
    {
        vec!["an unknown amount of the backups".to_owned()]
    } else {
        Vec::new()
    }
}

/// The new limit, if it is lower than both the old one and the `present` amount.
fn cutting_limit(before: &Settings, after: &Settings, key: &str, present: u64) -> Option<u64> {
    let new = limit(after, key);
    (new < limit(before, key) && new < present).then_some(new)
}

fn of_history(
    before: &Settings,
    after: &Settings,
    master: &MasterReport,
    now_s: u64,
) -> Vec<String> {
    let cuts = |key: &str, present: u64| cutting_limit(before, after, key, present);
    let mut losses = Vec::new();

    let history_bytes = master.history_bytes;
    if let Some(bytes) = cuts("history-bytes", history_bytes) {
        let lost = size(history_bytes - bytes);
        let all = size(history_bytes);
        losses.push(format!("history-bytes of {}: {lost} of the history's {all}", size(bytes)));
    }

    // The age is rounded down.
    if let Some(keep_s) = cuts("history-keep", master.history_age_s + 1) {
        let from = date(now_s.saturating_sub(master.history_age_s));
        let to = date(now_s.saturating_sub(keep_s));
        let keep = Duration::from_secs(keep_s);
        losses.push(format!("history-keep of {keep:?}: the history from {from} to {to}"));
    }

    losses.extend(of_exclusions(before, after));
    losses
}

fn of_backups(
    before: &Settings,
    after: &Settings,
    master: &MasterReport,
    now_s: u64,
) -> Vec<String> {
    let cuts = |key: &str, present: u64| cutting_limit(before, after, key, present);
    let mut losses = Vec::new();

    let Some(backups) = &master.backups else { return losses };
    let name = &master.name;
    let kept = backups.kept as u64;
    if let Some(count) = cuts("backup-keep", kept) {
        losses.push(format!(
            "backup-keep: {} of the {kept} scheduled backups of {name}",
            kept - count
        ));
    }
    if kept > 1
        && backups.oldest_s > 0
        && let Some(age_s) = cuts("backup-keep-for", now_s.saturating_sub(backups.oldest_s))
    {
        let from = date(backups.oldest_s);
        let to = date(now_s - age_s);
        losses
            .push(format!("backup-keep-for: the scheduled backups of {name} from {from} to {to}"));
    }

    // The continuous backup always keeps its newest chain, and a size of 0 only stops it.
    let Some(continuous) = backups.continuous.filter(|it| it.chains > 1) else { return losses };
    if limit(after, "backup-continuous-size") == 0 {
        return losses;
    }
    if let Some(bytes) = cuts("backup-continuous-size", continuous.bytes) {
        let lost = size(continuous.bytes - bytes);
        let all = size(continuous.bytes);
        losses.push(format!("backup-continuous-size: {lost} of the {all} that {name} keeps"));
    }

    let new_oldest_s = now_s.saturating_sub(reach_s(after));
    if reach_s(after) < reach_s(before) && new_oldest_s > continuous.oldest_s {
        let from = date(continuous.oldest_s);
        let to = date(new_oldest_s);
        losses.push(format!(
            "the continuous backup of {name} from {from} to {to}, because it reaches back only as far \
             as backup-keep times backup-every, or backup-keep-for"
        ));
    }
    losses
}

fn date(time_s: u64) -> String {
    rfc3339(time_s.cast_signed().saturating_mul(1_000_000))
}

fn size(bytes: u64) -> String {
    match bytes {
        0..1024 => format!("{bytes} bytes"),
        1024..0x10_0000 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}

/// The valid tokens that masters would refuse after a change, a line for each kind.
pub fn of_tokens(running: &SettingsBundle, next: &SettingsBundle) -> Vec<String> {
    let accepts = |bundle: &SettingsBundle, issuer: &str| {
        issuer == BUILT_IN_ISSUER || items(bundle, ISSUER).contains(&issuer)
    };
    let mut losses = Vec::new();

    for issuer in items(running, ISSUER).into_iter().filter(|issuer| !accepts(next, issuer)) {
        losses.push(format!("tokens of the issuer {issuer} would be refused"));
    }
    if let Some(first) = items(next, ISSUER).first().filter(|first| !accepts(running, first)) {
        let present = items(running, ISSUER).first().copied().unwrap_or(BUILT_IN_ISSUER);
        losses.push(format!(
            "masters would refuse each other's tokens, unless {first} is first added after {present}"
        ));
    }

    let has_no_issuer = items(running, ISSUER).is_empty() && items(next, ISSUER).is_empty();
    for audience in audiences(running) {
        let is_implied = audience == BUILT_IN_ISSUER && has_no_issuer;
        if !is_implied && !audiences(next).contains(&audience) {
            losses.push(format!("tokens for the audience {audience} would be refused"));
        }
    }

    for path in items(running, KEY_FILE) {
        let has_keys = |other: &str| match running.files.get(path).zip(next.files.get(other)) {
            Some((keys, text)) => text.contains(keys.trim()),
            None => other == path,
        };
        if !items(next, KEY_FILE).into_iter().any(has_keys) {
            losses.push(format!("tokens of the keys in {path} would be refused"));
        }
    }
    losses
}

fn items<'a>(bundle: &'a SettingsBundle, key: &str) -> Vec<&'a str> {
    list(&bundle.values, key)
}

fn list<'a>(settings: &'a Settings, key: &str) -> Vec<&'a str> {
    settings.get(key).into_iter().flatten().flat_map(|value| value.split(',')).collect()
}

fn audiences(bundle: &SettingsBundle) -> Vec<&str> {
    let lists = [items(bundle, "api-audiences"), items(bundle, ISSUER)];
    lists.into_iter().find(|list| !list.is_empty()).unwrap_or_else(|| vec![BUILT_IN_ISSUER])
}

/// Asks before a change that loses something.
pub fn confirm(
    losses: impl IntoIterator<Item = String>,
    confirmation: Confirmation,
    is_dry_run: bool,
) -> anyhow::Result<()> {
    // All masters have the same history and tokens.
    let losses = Vec::from_iter(BTreeSet::from_iter(losses));
    if losses.is_empty() {
        return Ok(());
    }

    let text = format!(
        "Taking this change back would not restore what it loses:\n  {}",
        losses.join("\n  ")
    );
    if is_dry_run || confirmation.is_given() {
        trireme_process::say!("{text}");
        return Ok(());
    }
    confirmation.require(&text)
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    fn settings(text: &str) -> Settings {
        let pair = |word: &str| crate::args::setting(word).unwrap();
        crate::settings::grouped(&Vec::from_iter(text.split_whitespace().map(pair)))
    }

    #[test]
    fn only_a_lower_limit_that_cuts_into_data_is_a_loss() {
        const DAY_S: u64 = 86_400;
        const NOW_S: u64 = 100 * DAY_S;
        // Three days of history and of backups.
        let continuous = json!({"chains": 3, "bytes": 300 << 20, "oldestS": NOW_S - 3 * DAY_S});
        let backups = json!({"kept": 12, "oldestS": NOW_S - 3 * DAY_S, "continuous": continuous});
        let master = json!({"name": "m1", "historyBytes": 5 << 20, "historyAgeS": 3 * DAY_S, "backups": backups});
        let master = api_json::from_value(master).unwrap();

        for (before, after, expected) in [
            ("", "", &[][..]),
            ("", "history-bytes=1Mi", &["4 MiB of the history's 5 MiB"]),
            ("", "history-bytes=1Gi", &[]),
            ("history-bytes=1Mi", "history-bytes=2Mi", &[]),
            ("", "history-keep=0s", &["the history from 1970-04-08"]),
            ("", "history-keep=4d", &[]),
            ("history-keep=1d", "", &[]),
            ("history-exclude=events", "history-exclude=pods,events", &["history of pods"]),
            ("history-exclude=events", "", &[]),
            ("backup-to=/a", "backup-to=/a/ backup-keep=2", &["10 of the 12", "the continuous"]),
            ("", "backup-keep=14", &[]),
            ("", "backup-keep=2", &["10 of the 12 scheduled", "the continuous backup of m1"]),
            ("", "backup-keep=2 backup-to=/other", &[]),
            ("", "backup-keep-for=1d", &["the scheduled backups of m1", "the continuous backup"]),
            ("", "backup-every=1h", &["the continuous backup of m1"]),
            ("", "backup-every=1h backup-keep=168", &[]),
            ("", "backup-continuous-size=100Mi", &["200 MiB of the 300 MiB"]),
            ("", "backup-continuous-size=0", &[]),
        ] {
            let found = of_data(&settings(before), &settings(after), Some(&master), NOW_S);
            let is_as_expected = found.len() == expected.len()
                && found.iter().zip(expected).all(|(line, part)| line.contains(part));
            assert!(is_as_expected, "{before} to {after}: {found:?}");
        }
    }

    #[test]
    fn an_unknown_amount_is_a_loss() {
        let starting = json!({"name": "m1", "backups": {"isStarting": true}});
        let starting: MasterReport = api_json::from_value(starting).unwrap();
        for master in [None, Some(&starting)] {
            for (before, after, count) in [
                ("", "history-bytes=0", 1),
                ("", "history-keep=1h history-exclude=pods", 2),
                ("", "history-keep=30d backup-keep=1000", 0),
                ("history-keep=0s", "history-keep=0s history-bytes=1Mi", 0),
                ("", "backup-keep=2", 1),
                ("", "backup-every=1m", 1),
                ("", "backup-continuous-size=0", 0),
                ("", "backup-keep=2 backup-to=/other", 0),
            ] {
                let found = of_data(&settings(before), &settings(after), master, 0);
                assert_eq!(found.len(), count, "{before} to {after}: {found:?}");
            }
        }
    }

    #[test]
    fn changes_that_invalidate_tokens_are_losses() {
        for (key, before, after, is_harmless) in [
            (ISSUER, "a", "a,b", true),
            (ISSUER, "a,b", "b,a", true),
            (ISSUER, "a", "b,a", false),
            (ISSUER, "a,b", "a", false),
            (ISSUER, "a", "", false),
            ("api-audiences", "a", "a b", true),
            ("api-audiences", "a", "b", false),
            (KEY_FILE, "a", "a b", true),
            (KEY_FILE, "a", "", false),
        ] {
            let bundle = |text: &str| {
                let values = text.split_whitespace().map(str::to_owned).collect();
                SettingsBundle { values: [(key.to_owned(), values)].into(), ..Default::default() }
            };
            let losses = of_tokens(&bundle(before), &bundle(after));
            assert_eq!(losses.is_empty(), is_harmless, "{key}: {before} to {after}");
        }
    }
}
