//! A settings file: its check, and edits that keep the administrator's other keys and comments.

use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use api_json::Value;
use api_schema::yaml::{self, PlainScalars};
use trireme_pki::read_file;
use trireme_process::config_errors::ConfigErrors;

use crate::layout::{NODE_SETTINGS, SERVER_SETTINGS, Settings};
use crate::steps::{ProgramFailed, Steps, output, own_program, read_own_program};
use crate::{settings, units};

/// Replaces a file's content, and keeps its owner and mode.
pub fn replace(steps: &Steps, file: &str, text: &str) -> Result<()> {
    let old = std::fs::metadata(file)?;
    if steps.write(Path::new(file), text.as_bytes(), old.mode())? && !steps.is_dry_run {
        chown(file, Some(old.uid()), Some(old.gid()))?;
    }
    Ok(())
}

/// The keys of a file that have a value.
pub fn read(file: &str) -> Result<Settings> {
    parse(&read_file(Path::new(file))?).context(file.to_owned())
}

/// The keys that have a value.
pub fn parse(text: &str) -> Result<Settings> {
    of_document(&yaml::read_settings(text.as_bytes(), PlainScalars::Text)?)
}

/// The settings that the master of a backup ran with. Up to 0.6.0, it read only the first document.
pub fn parse_saved(file: &[u8]) -> Result<Settings> {
    of_document(&yaml::read(file, PlainScalars::Text)?.value)
}

fn of_document(document: &Value) -> Result<Settings> {
    let mapping = document.as_object().context("it must be a mapping of settings to values")?;

    let mut settings = Settings::new();
    for (key, value) in mapping.iter() {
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

/// The text without the lines of this key. Comments stay.
fn without(text: &str, key: &str) -> String {
    let mut kept = String::new();
    let mut is_within = false;
    for line in text.lines() {
        let is_comment = line.trim_start().starts_with('#') || line.trim().is_empty();
        if !is_comment && !line.starts_with([' ', '-', ']']) {
            let line_key = line.split(':').next().unwrap_or_default();
            is_within = line_key.trim_matches([' ', '"', '\'']) == key;
        }
        if is_comment || !is_within {
            kept.extend([line, "\n"]);
        }
    }
    kept
}

/// Checks settings with the command's own parser. Its messages name a temporary file that the user
/// does not have, so the file and the line are cut out.
pub fn check_settings(command: &str, settings: &Settings, errors: &mut ConfigErrors) -> Result<()> {
    let file = temporary_file(command, settings)?;
    let path = file.path().display().to_string();
    let Err(error) =
        output(&[&own_program(), "config", "show", command, &format!("--config={path}")])
    else {
        return Ok(());
    };

    let message = error.to_string();
    let place = format!("{path}: line ");
    let faults: Vec<&str> = message
        .lines()
        .filter_map(|line| Some(line.split_once(&place)?.1.split_once(": ")?.1))
        .collect();
    for fault in &faults {
        errors.push(format!(
            "a setting of `trireme {command}`: {}",
            fault.trim_end_matches(" (file)")
        ));
    }
    if faults.is_empty() { Err(error) } else { Ok(()) }
}

/// Checks a master's settings against each other and their files.
pub fn check_master_start(settings: &Settings) -> Result<()> {
    let file = temporary_file("server", settings)?;
    run_check(&["check", &file.path().to_string_lossy()])
}

/// Checks that this build accepts the files of the units that run another build. Otherwise an
/// upgrade would stop a unit that then cannot start.
pub fn check_for_upgrade(includes_master: bool) -> Result<()> {
    let check = |unit: &str, arguments: &[&str]| {
        let Err(error) = run_check(arguments) else { return Ok(()) };
        let Ok(running) = std::fs::read(format!("/proc/{}/exe", units::main_pid(unit))) else {
            return Ok(());
        };
        if running == read_own_program()? {
            return Ok(());
        }
        Err(error.context(format!("{unit} would not start with this build")))
    };

    if includes_master && Path::new(SERVER_SETTINGS).exists() {
        check(units::MASTER, &["check", SERVER_SETTINGS])?;
    }
    if Path::new(NODE_SETTINGS).exists() {
        check(units::NODE, &["show", "agent", "--config", NODE_SETTINGS])?;
    }
    Ok(())
}

/// Runs `trireme config` of this build. The error is its message.
fn run_check(arguments: &[&str]) -> Result<()> {
    let program = own_program();
    let checked = output(&[&[program.as_str(), "config"][..], arguments].concat());
    checked.map(drop).map_err(|error| match error.downcast::<ProgramFailed>() {
        Ok(failed) => anyhow::anyhow!("{}", failed.stderr.trim_start_matches("trireme: ")),
        Err(other) => other,
    })
}

fn temporary_file(command: &str, settings: &Settings) -> Result<tempfile::NamedTempFile> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(settings::file(command, settings).as_bytes())?;
    Ok(file)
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
            ("b: 2\n---\na: 1\n", &["3"], None),
        ] {
            assert_eq!(change(text, values).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_backup_gives_the_settings_that_were_in_force() {
        let saved = parse_saved(b"a: 1\n---\na: 2\nb: 3\n").unwrap();
        assert_eq!(saved, Settings::from([("a".to_owned(), vec!["1".to_owned()])]));
    }
}
