//! Translates a KubeletConfiguration file into values of the agent's flags. The flags' own parsers
//! check the values.

mod fields;
#[cfg(test)]
mod tests;

use std::path::Path;

use api_json::Value;
use api_schema::yaml::{self, PlainScalars};
use clap::{Arg, ArgAction, Args as _, Command};

/// The flag that names the file.
pub const FLAG: &str = "kubelet-config";
const KIND: &str = "KubeletConfiguration";
const TYPE: [(&str, &str); 2] = [("apiVersion", "kubelet.config.k8s.io/v1beta1"), ("kind", KIND)];

/// The translation of a file.
#[derive(Debug, Default)]
pub struct KubeletConfig {
    pub settings: Vec<Setting>,
    /// Messages about fields that have no effect, each with file, line and field.
    pub warnings: Vec<String>,
    /// Messages about invalid fields, in the same form.
    pub errors: Vec<String>,
}

/// The values of one flag.
#[derive(Debug)]
pub struct Setting {
    /// The flag's long name.
    pub flag: String,
    /// File, line and field, as the beginning of a message.
    pub place: String,
    /// The values, in the flag's syntax.
    pub values: Vec<String>,
}

/// Whether a file says that it is a KubeletConfiguration.
pub fn is_kubelet_config(text: &[u8]) -> bool {
    yaml::read(text, PlainScalars::Text).is_ok_and(|read| entry(&read.value, "kind") == Some(KIND))
}

/// Reads a file, for a command with the agent's flags.
pub fn read(path: &Path, command: &Command) -> KubeletConfig {
    match std::fs::read(path) {
        Ok(text) => translate(path, &text, command),
        Err(error) => KubeletConfig {
            errors: vec![format!("{}: {error}", path.display())],
            ..KubeletConfig::default()
        },
    }
}

/// Logs the fields of a file that have no effect.
pub(crate) fn warn(path: &Path) {
    for warning in read(path, &crate::real::Flags::augment_args(Command::new("agent"))).warnings {
        tracing::warn!("{warning}");
    }
}

fn translate(path: &Path, text: &[u8], command: &Command) -> KubeletConfig {
    let mut reader = Reader { path, text, command, config: KubeletConfig::default() };
    match yaml::read_settings(text, PlainScalars::Typed) {
        Err(why) => reader.config.errors.push(format!("{}: {why}", path.display())),
        Ok(document) => reader.document(&document),
    }
    reader.config
}

struct Reader<'a> {
    path: &'a Path,
    text: &'a [u8],
    command: &'a Command,
    config: KubeletConfig,
}

impl<'a> Reader<'a> {
    fn document(&mut self, document: &Value) {
        for (key, expected) in TYPE {
            if entry(document, key) != Some(expected) {
                self.error(key, &format!("{expected} is expected"));
            }
        }

        let mut merges_defaults = false;
        for (key, value) in document.as_object().into_iter().flat_map(|fields| fields.iter()) {
            match &**key {
                "apiVersion" | "kind" => {}
                "mergeDefaultEvictionSettings" => match value.as_bool() {
                    Some(merges) => merges_defaults = merges,
                    None => self.error(key, "true or false is expected"),
                },
                field => self.field(field, value),
            }
        }
        if merges_defaults {
            self.add_default_thresholds();
        }
    }

    /// Reads a field, which is named by its dotted path.
    fn field(&mut self, field: &str, value: &Value) {
        let known = || fields::ALL.split_whitespace();
        if known().any(|name| name.strip_prefix(field).is_some_and(|rest| rest.starts_with('.'))) {
            return self.structure(field, value);
        }
        if !known().any(|name| name == field) {
            let similar = known().find(|name| {
                normalized(name).starts_with(&normalized(field))
                    || normalized(field).starts_with(&normalized(name))
            });
            let hint = similar.map_or_else(String::new, |name| format!("; did you mean {name}?"));
            return self.error(field, &format!("there is no such field{hint}"));
        }

        let zero_is_a_value = match value {
            Value::Number(_) => fields::ZERO_IS_A_VALUE.contains(&field),
            // An empty mapping turns the default thresholds off.
            Value::Object(_) => field == "evictionHard",
            _ => false,
        };
        if is_unset(value) && !zero_is_a_value {
            return;
        }

        let Some(flag) = self.flag(field) else {
            let is_fixed_value =
                scalar(value).is_some_and(|text| fields::FIXED.contains(&(field, &text)));
            if !is_fixed_value {
                self.config.warnings.push(format!("{}: it has no effect", self.place(field)));
            }
            return;
        };
        let values = if matches!(flag.get_action(), ArgAction::Append) {
            self.repeated_values(field, value)
        } else {
            self.single_value(field, value).map(|value| vec![value])
        };
        match values {
            Ok(values) => {
                let flag = flag.get_long().unwrap_or_default().to_owned();
                self.config.settings.push(Setting { flag, place: self.place(field), values });
            }
            Err(why) => self.error(field, why),
        }
    }

    fn structure(&mut self, field: &str, value: &Value) {
        match value {
            Value::Object(inner) => {
                for (key, value) in inner.iter() {
                    self.field(&format!("{field}.{key}"), value);
                }
            }
            Value::Null => {}
            _ => self.error(field, "a mapping is expected"),
        }
    }

    /// The flag that a field sets.
    fn flag(&self, field: &str) -> Option<&'a Arg> {
        let renamed = fields::RENAMED.iter().find(|(known, _)| *known == field);
        let name = normalized(renamed.map_or(field, |(_, flag)| flag));
        self.command
            .get_arguments()
            .find(|arg| arg.get_long().is_some_and(|long| normalized(long) == name))
    }

    fn single_value(&self, field: &str, value: &Value) -> Result<String, &'static str> {
        let text = scalar(value).ok_or("a single value is expected")?;
        Ok(match field {
            // The kubelet creates `kubepods` below this cgroup.
            "cgroupRoot" => format!("{}/kubepods", text.trim_end_matches('/')),
            // A relative path starts at the file's directory.
            "staticPodPath" => self.path.with_file_name("").join(text).display().to_string(),
            _ => text,
        })
    }

    /// The values of a flag that can be repeated.
    fn repeated_values(&mut self, field: &str, value: &Value) -> Result<Vec<String>, &'static str> {
        match value {
            Value::Array(taints) if field == "registerWithTaints" => taints
                .iter()
                .map(taint)
                .collect::<Option<_>>()
                .ok_or("each taint needs a key and an effect"),
            Value::Array(items) => items
                .iter()
                .map(scalar)
                .collect::<Option<_>>()
                .ok_or("a list of single values is expected"),
            Value::Object(entries) => {
                let sign = if matches!(field, "evictionHard" | "evictionSoft") { '<' } else { '=' };
                let mut values = Vec::new();
                for (key, value) in entries.iter() {
                    if fields::IGNORED_KEYS.contains(&&**key) {
                        self.config
                            .warnings
                            .push(format!("{}: {key} has no effect", self.place(field)));
                    } else {
                        let text = scalar(value).ok_or("each key needs a single value")?;
                        values.push(format!("{key}{sign}{text}"));
                    }
                }

                // Without a value the flag would keep its defaults. This threshold is never
                // crossed.
                if values.is_empty() && field == "evictionHard" {
                    values.push("pid.available<0%".to_owned());
                }
                Ok(values)
            }
            _ => Err("a list or a mapping is expected"),
        }
    }

    /// Adds the default hard threshold of each signal that the file leaves out.
    fn add_default_thresholds(&mut self) {
        let Some(flag) = self.flag("evictionHard") else { return };
        let Some(given) =
            self.config.settings.iter_mut().find(|setting| Some(&*setting.flag) == flag.get_long())
        else {
            return;
        };

        let defaults = flag
            .get_default_values()
            .iter()
            .filter_map(|all| all.to_str())
            .flat_map(|all| all.split(','));
        for default in defaults {
            let signal = default.split('<').next();
            if given.values.iter().all(|own| own.split('<').next() != signal) {
                given.values.push(default.to_owned());
            }
        }
    }

    fn place(&self, field: &str) -> String {
        format!("{}: {}", self.path.display(), yaml::with_line(self.text, field))
    }

    fn error(&mut self, field: &str, why: &str) {
        self.config.errors.push(format!("{}: {why}", self.place(field)));
    }
}

/// A name without case and separators, so that `maxPods` equals `max-pods`.
fn normalized(name: &str) -> String {
    name.replace(['-', '_'], "").to_lowercase()
}

/// Whether a value is one of Go's zero values, which kubeadm writes for the fields that it leaves
/// to the defaults.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        // A key with a dot or a slash is a signal or a sysctl, for which 0 is a value.
        Value::Object(entries) => {
            entries.iter().all(|(key, value)| !key.contains(['.', '/']) && is_unset(value))
        }
        _ => scalar(value).is_some_and(|text| matches!(&*text, "" | "0" | "0s")),
    }
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.to_string()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    }
}

fn entry<'a>(mapping: &'a Value, key: &str) -> Option<&'a str> {
    mapping.as_object()?.get(key)?.as_str()
}

fn taint(taint: &Value) -> Option<String> {
    let key = entry(taint, "key")?;
    let value = entry(taint, "value").unwrap_or_default();
    let effect = entry(taint, "effect")?;
    Some(format!("{key}={value}:{effect}"))
}
