//! Overlapping paths in projected volumes: the later file wins, or the container does not start.

use std::collections::BTreeSet;

use api_json::Value;

use crate::findings::quoted;
use crate::path::{has, items, shown_key, text};
use crate::warnings::Warnings;

/// Overlaps of one volume that are looked for: more than a response shows. A thousand files can have half a million.
const PAIRS_MAX: usize = 100;

/// A file of a volume, and where it comes from when that is not plain.
#[derive(Clone, Debug, PartialEq, Eq)]
struct File {
    path: String,
    source: String,
}

impl File {
    fn new(path: &str, source: &str) -> Self {
        Self { path: path.trim_end_matches('/').to_owned(), source: shown_key(source).to_owned() }
    }

    fn shown(&self) -> String {
        if self.source.is_empty() { quoted(&self.path) } else { format!("{} ({})", quoted(&self.path), self.source) }
    }
}

/// Warnings about the files of volumes.
pub(super) fn of_volumes(volumes: &[Value], warnings: &mut Warnings) {
    for volume in volumes {
        let name = quoted(text(volume, "name"));
        for (source, kind, named) in
            [("configMap", "ConfigMap", "name"), ("secret", "Secret", "secretName"), ("downwardAPI", "DownwardAPI", "")]
        {
            let of = &volume[source];
            let what = if named.is_empty() { kind.to_owned() } else { format!("{kind} {}", quoted(text(of, named))) };
            report(&name, &what, files(of, ""), warnings);
        }
        let mut projected = Vec::new();
        for source in items(&volume["projected"], "sources") {
            if source.as_object().is_none_or(api_json::Map::is_empty) {
                warnings.say(format!("volume {name} (Projected) has no sources provided"));
            }
            projected.extend(projected_files(source));
        }
        report(&name, "Projected", projected, warnings);
    }
}

fn report(volume: &str, what: &str, files: Vec<File>, warnings: &mut Warnings) {
    // With `/` as the lowest character, a path is followed at once by those that are the same or lie below it.
    let mut sorted: Vec<usize> = (0..files.len()).filter(|index| !files[*index].path.is_empty()).collect();
    sorted.sort_by(|a, b| files[*a].path.split('/').cmp(files[*b].path.split('/')));
    let pairs = sorted.iter().enumerate().flat_map(|(place, upper)| {
        let is_below = |lower: &&usize| {
            let rest = files[**lower].path.strip_prefix(&files[*upper].path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        sorted[place + 1..].iter().take_while(is_below).map(move |lower| (*upper.max(lower), *upper.min(lower)))
    });
    for (later, earlier) in pairs.take(PAIRS_MAX).collect::<BTreeSet<_>>() {
        if !warnings.is_full() {
            let (file, earlier) = (&files[later], &files[earlier]);
            let pair = format!("{} with {}", file.shown(), earlier.shown());
            warnings.say(format!("volume {volume} ({what}): overlapping paths: {pair}"));
        }
    }
}

fn files(source: &Value, named: &str) -> Vec<File> {
    items(source, "items").iter().map(|item| File::new(text(item, "path"), named)).collect()
}

fn projected_files(source: &Value) -> Vec<File> {
    let of = |field: &str, kind: &str| {
        let name = format!("{kind} {}", quoted(text(&source[field], "name")));
        files(&source[field], &name)
    };
    if has(source, "configMap") {
        return of("configMap", "ConfigMap");
    }
    if has(source, "secret") {
        return of("secret", "Secret");
    }
    if has(source, "downwardAPI") {
        return files(&source["downwardAPI"], "DownwardAPI");
    }
    if has(source, "serviceAccountToken") {
        return vec![File::new(text(&source["serviceAccountToken"], "path"), "ServiceAccountToken")];
    }
    let (bundle, certificate) = (&source["clusterTrustBundle"], &source["podCertificate"]);
    if bundle.is_object() {
        let name = if has(bundle, "name") { text(bundle, "name") } else { text(bundle, "signerName") };
        return vec![File::new(text(bundle, "path"), &format!("ClusterTrustBundle {}", quoted(name)))];
    }
    [("certificateChainPath", "chain"), ("keyPath", "key"), ("credentialBundlePath", "credential bundle")]
        .iter()
        .filter(|(field, _)| !text(certificate, field).is_empty())
        .map(|(field, what)| File::new(text(certificate, field), &format!("PodCertificate {what}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn files_in_one_place_are_named() {
        let check = |volume: Value, expected: &[&str]| {
            let mut warnings = Warnings::default();
            of_volumes(std::slice::from_ref(&volume), &mut warnings);
            assert_eq!(warnings.done(), expected, "{volume}");
        };
        let list = |paths: &[&str]| paths.iter().map(|path| json!({"key": "k", "path": path})).collect::<Vec<_>>();
        check(json!({"name": "v", "configMap": {"name": "m", "items": list(&["a", "ab", "b/c"])}}), &[]);
        check(
            json!({"name": "v", "configMap": {"name": "m", "items": list(&["a", "a/b"])}}),
            &["volume \"v\" (ConfigMap \"m\"): overlapping paths: \"a/b\" with \"a\""],
        );
        check(
            json!({"name": "v", "secret": {"secretName": "s", "items": list(&["a", "a/"])}}),
            &["volume \"v\" (Secret \"s\"): overlapping paths: \"a\" with \"a\""],
        );
        let sources = json!([
            {"configMap": {"name": "m", "items": list(&["a"])}}, {"serviceAccountToken": {"path": "a/token"}}, {},
        ]);
        check(
            json!({"name": "v", "projected": {"sources": sources}}),
            &[
                "volume \"v\" (Projected) has no sources provided",
                "volume \"v\" (Projected): overlapping paths: \"a/token\" (ServiceAccountToken) with \"a\" (ConfigMap \"m\")",
            ],
        );
    }
}
