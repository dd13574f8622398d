//! `trireme config show`: the cluster's settings as each installed master runs with them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use api_json::Value;
use api_kube::Client;
use futures::future::{LocalBoxFuture, join_all};
use trireme_master::ClusterSetting;
use trireme_operations::monitoring::cluster::{self, ClusterReport};
use trireme_operations::monitoring::comparison::differences;
use trireme_process::say;

use crate::layout::{Installation, Settings};
use crate::steps::require_root;
use crate::{cluster_settings, master};

/// How long a running master may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Runs `trireme config show`.
pub fn run() -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async {
        let installation = Installation::read()?.filter(|it| it.is_master).context(
            "run this on a master that `trireme install` has installed, or name a command: `trireme \
             config show server`",
        )?;
        require_root()?;

        let client = Client::new(master::access(vec![installation.api().to_string()])?)?;
        let report = client.get(cluster::PATH).await;
        let report = report
            .context("this master does not serve; `trireme config show server` shows its file")?;
        let report: ClusterReport = api_json::from_value(report)?;

        let answers =
            join_all(report.members.iter().map(|member| fetch(&member.api_address))).await;
        let mut masters = BTreeMap::new();
        for (member, answer) in report.members.iter().zip(answers) {
            match answer {
                Ok(settings) => _ = masters.insert(member.name.clone(), settings),
                Err(error) => say!("# {} is left out: {error:#}", member.name),
            }
        }

        let differing_files = differences(&report)
            .into_iter()
            .map(|difference| (difference.key.clone(), difference.to_string()));
        say!("{}", describe(&masters, &differing_files.collect()));
        Ok(())
    })
}

async fn fetch(address: &str) -> Result<Settings> {
    let answer = tokio::time::timeout(ANSWER_LIMIT, cluster_settings::fetch(address)).await;
    Ok(answer.context("it does not answer")??.values)
}

/// The settings as YAML, with the paths of files but never their content. `differences` are what
/// the masters have found, by key. Only they reveal equal paths with different content.
fn describe(
    masters: &BTreeMap<String, Settings>,
    differences: &BTreeMap<String, String>,
) -> String {
    let names = Vec::from_iter(masters.keys().map(String::as_str)).join(", ");
    let mut lines =
        vec![format!("# The cluster's settings on {names}. All others have their default.")];
    for key in masters.values().flat_map(Settings::keys).collect::<BTreeSet<_>>() {
        let setting = ClusterSetting::find(key);
        // The masters, grouped by the meaning of their value.
        let mut groups: BTreeMap<Vec<String>, (&[String], Vec<&str>)> = BTreeMap::new();
        for (name, settings) in masters {
            let values = settings.get(key).map_or(&[][..], Vec::as_slice);
            let meaning = setting.as_ref().map_or(values.to_vec(), |it| it.normalize(values));
            groups.entry(meaning).or_insert((values, Vec::new())).1.push(name);
        }

        if let [(values, _)] = Vec::from_iter(groups.values())[..] {
            let note =
                differences.get(key).map(|difference| format!("  # the content of {difference}"));
            lines.push(format!("{key}: {}{}", shown(values), note.unwrap_or_default()));
            continue;
        }

        let is_same_file =
            setting.is_some_and(|it| it.names_files()) && !differences.contains_key(key);
        let note = if is_same_file { "the same content, at different paths" } else { "differs" };
        lines.push(format!("{key}:  # {note}"));
        for (values, names) in groups.values() {
            lines.push(format!("  {}: {}", names.join(", "), shown(values)));
        }
    }
    lines.join("\n")
}

fn shown(values: &[String]) -> String {
    let quoted = |value: &String| Value::from(without_login(value));
    match values {
        [] => "null  # the default".to_owned(),
        [one] => quoted(one).to_string(),
        all => Value::from_iter(all.iter().map(quoted)).to_string(),
    }
}

/// Hides the user and the password of a URL.
fn without_login(value: &str) -> String {
    if let Some((scheme, rest)) = value.split_once("://")
        && let Some((_login, host)) = rest.rsplit_once('@')
    {
        return format!("{scheme}://***@{host}");
    }
    value.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_have_their_values_and_no_password() {
        let master = |name: &str, every: &[&str]| {
            let values = |words: &[&str]| words.iter().map(|it| (*it).to_owned()).collect();
            let mut settings = Settings::from([
                ("backup-every".to_owned(), values(every)),
                ("otlp-endpoint".to_owned(), values(&["https://jo:secret@traces:4318"])),
            ]);
            settings.retain(|_, values: &mut Vec<String>| !values.is_empty());
            (name.to_owned(), settings)
        };
        let masters = [master("m1", &[]), master("m2", &["360m"]), master("m3", &["2h"])].into();
        assert_eq!(
            describe(&masters, &BTreeMap::new()),
            "# The cluster's settings on m1, m2, m3. All others have their default.\n\
             backup-every:  # differs\n  m1, m2: null  # the default\n  m3: \"2h\"\n\
             otlp-endpoint: \"https://***@traces:4318\""
        );
    }
}
