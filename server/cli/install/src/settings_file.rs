//! Edits of a settings file that keep the administrator's other keys and comments.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use api_json::Value;
use api_schema::yaml::{self, PlainScalars};

use crate::layout::Settings;
use crate::settings;
use crate::steps::Steps;

/// Replaces a file's content, and keeps its owner and mode.
pub fn replace(steps: &Steps, file: &str, text: &str) -> Result<()> {
    let old = std::fs::metadata(file)?;
    if steps.write(Path::new(file), text.as_bytes(), old.mode())? && !steps.is_dry_run {
        chown(file, Some(old.uid()), Some(old.gid()))?;
    }
    Ok(())
}

/// The keys that have a value.
pub fn parse(text: &str) -> Result<Settings> {
    let read = yaml::read(text.as_bytes(), PlainScalars::Text).map_err(anyhow::Error::msg)?;
    let mut settings = Settings::new();
    for (key, value) in
        read.value.as_object().context("it must be a mapping of settings to values")?.iter()
    {
        let items = match value {
            Value::Null => &[],
            Value::Array(items) => items.as_slice(),
            one => std::slice::from_ref(one),
        };
        for item in items {
            let word = item
                .as_str()
                .with_context(|| format!("{key} must be a word, a number or a list of them"))?;
            settings.entry(key.to_string()).or_default().push(word.to_owned());
        }
    }
    Ok(settings)
}

/// The text with these keys changed. A key without values is removed.
pub fn edit(text: &str, changes: &Settings) -> Result<String> {
    let mut expected = parse(text)?;
    let mut text = text.to_owned();
    for (key, values) in changes {
        if expected.get(key).map(Vec::as_slice).unwrap_or_default() == values.as_slice() {
            continue;
        }
        text = without(&text, key);
        expected.remove(key);
        if !values.is_empty() {
            text.push_str(&settings::line(key, values));
            expected.insert(key.clone(), values.clone());
        }
    }
    ensure!(
        parse(&text).ok() == Some(expected),
        "it cannot be edited: each key must be a word at the start of a line"
    );
    Ok(text)
}

fn without(text: &str, key: &str) -> String {
    let mut kept = String::new();
    let mut is_within = false;
    for line in text.lines() {
        let is_comment = line.trim_start().starts_with('#') || line.trim().is_empty();
        if !is_comment && !line.starts_with([' ', '-', ']']) {
            is_within = line
                .split(':')
                .next()
                .unwrap_or_default()
                .trim_matches([' ', '"', '\'', '\u{feff}'])
                == key;
        }
        if is_comment || !is_within {
            kept.extend([line, "\n"]);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_keeps_other_keys_and_comments() {
        let change = |text: &str, values: &[&str]| {
            edit(
                text,
                &Settings::from([(
                    "a".to_owned(),
                    values.iter().map(|it| (*it).to_owned()).collect(),
                )]),
            )
            .ok()
        };
        for (text, values, expected) in [
            ("a: 1 # same", &["1"][..], Some("a: 1 # same")),
            (
                "# why\na:\n- 1\n# and\n- 2\nab: 3",
                &["x # y"],
                Some("# why\n# and\nab: 3\na: \"x # y\"\n"),
            ),
            ("---\r\n'a' : [\r\n 1\r\n]\r\nb: 2\r\n", &[], Some("---\nb: 2\n")),
            ("b: 2", &["", "c: d"], Some("b: 2\na: [\"\",\"c: d\"]\n")),
            ("{a: 1, b: 2}", &["3"], None),
        ] {
            assert_eq!(change(text, values).as_deref(), expected, "{text}");
        }
    }
}
