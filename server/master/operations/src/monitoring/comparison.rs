//! The comparison of the cluster's settings between masters. It only warns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use futures::future::BoxFuture;

use super::cluster::{self, ClusterQuery, ClusterReport};
use super::master_status::MasterStatus;
use crate::settings::{self, Digests, GivenSetting};

/// The interval of comparisons: far below the time after which the alert fires.
const INTERVAL: Duration = Duration::from_secs(30);

/// A setting of the cluster on which masters disagree.
#[derive(Debug, PartialEq, Eq)]
pub struct SettingDifference {
    /// The flag's name.
    pub key: String,
    /// The masters' names, grouped by their value.
    pub groups: Vec<Vec<String>>,
}

impl fmt::Display for SettingDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups: Vec<String> = self.groups.iter().map(|names| names.join(", ")).collect();
        write!(f, "{} differs: one value on {}", self.key, groups.join("; another on "))
    }
}

/// The digests that can be compared, by master. Digests are keyed, so only the masters with the
/// most common keyring count.
pub fn comparable(cluster: &ClusterReport) -> BTreeMap<&str, &Digests> {
    let mut by_keyring: BTreeMap<&str, BTreeMap<&str, &Digests>> = BTreeMap::new();
    for report in cluster.members.iter().filter_map(|member| member.report.as_ref()) {
        by_keyring.entry(&report.keyring).or_default().insert(&report.name, &report.settings);
    }
    by_keyring.into_values().max_by_key(BTreeMap::len).unwrap_or_default()
}

/// The settings that differ among the [`comparable`] masters.
pub fn differences(cluster: &ClusterReport) -> Vec<SettingDifference> {
    let masters = comparable(cluster);
    let mut found = Vec::new();
    for key in masters.values().flat_map(|digests| digests.keys()).collect::<BTreeSet<_>>() {
        let mut by_value: BTreeMap<Option<&String>, Vec<String>> = BTreeMap::new();
        for (name, digests) in &masters {
            by_value.entry(digests.get(key)).or_default().push((*name).to_owned());
        }
        if by_value.len() > 1 {
            let mut groups: Vec<_> = by_value.into_values().collect();
            groups.sort();
            found.push(SettingDifference { key: key.clone(), groups });
        }
    }
    found
}

/// Puts the digests into this master's report. Returns the task that compares them with the
/// others', for the log and a metric.
pub fn start(
    master: Arc<MasterStatus>,
    mut given: Vec<GivenSetting>,
    digests: Digests,
) -> BoxFuture<'static, ()> {
    *master.settings.lock() = digests;
    publish(&master, &[]);
    given.retain(|setting| setting.is_reloaded);
    Box::pin(async move {
        let mut known = Vec::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !given.is_empty() {
                let reloaded = given.clone();
                let keyring = master.keyring.clone();
                let digests =
                    tokio::task::spawn_blocking(move || settings::digests(&reloaded, &keyring))
                        .await;
                master.settings.lock().extend(digests.unwrap_or_default());
            }

            let cluster =
                cluster::serve(State(master.clone()), Query(ClusterQuery::default())).await;
            let found = differences(&cluster);
            if found != known {
                publish(&master, &found);
                known = found;
            }
        }
    })
}

/// Writes the differences to the metric and the log.
fn publish(master: &MasterStatus, differences: &[SettingDifference]) {
    master.differing_settings.clear();
    // Without a series, agreement would look like a master that is not scraped.
    master.differing_settings.get_or_create(&[("setting", String::new())]).set(0);
    for difference in differences {
        tracing::warn!("the setting {difference}");
        master.differing_settings.get_or_create(&[("setting", difference.key.clone())]).set(1);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn silent_and_rotating_masters_are_no_difference() {
        let cluster = json!({"members": [
            {"report": {"name": "m1", "settings": {"same": "a", "pool": "b"}}},
            {"report": {"name": "m2", "settings": {"same": "a"}}},
            {"report": {"name": "rotating", "keyring": "next", "settings": {"same": "c"}}},
            {"name": "silent"},
        ]});
        let found = differences(&api_json::from_value(cluster).unwrap());
        assert_eq!(
            Vec::from_iter(found.iter().map(ToString::to_string)),
            ["pool differs: one value on m1; another on m2"]
        );
    }
}
