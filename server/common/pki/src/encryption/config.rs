//! The EncryptionConfiguration: which resources are encrypted, and which KMS plugin protects the
//! keys.

use std::fmt;
use std::path::{Path, PathBuf};

use api_json::Value;
use api_schema::yaml::{PlainScalars, YamlError, read_settings};

use super::kms::KmsPlugin;

/// Kubernetes' default for a call to a plugin.
const TIMEOUT_DEFAULT: &str = "3s";

/// Why a configuration cannot be used. It never quotes a key.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct ConfigError {
    path: PathBuf,
    reason: Box<dyn std::error::Error + Send + Sync>,
}

/// Why the content of a configuration is refused. It never quotes a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContentError {
    /// With the line and a hint, where they are known.
    #[error("invalid YAML{0}")]
    Syntax(String),
    #[error("not an EncryptionConfiguration")]
    WrongKind,
    /// A field is missing or invalid. The message names it.
    #[error("{0}")]
    Field(String),
}

/// The resources that are encrypted besides Secrets.
#[derive(Clone, Debug, Default)]
pub struct EncryptedResources {
    /// The first that matches decides.
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
struct Rule {
    name: String,
    key_prefix: String,
    is_encrypted: bool,
}

impl EncryptedResources {
    /// Whether the object with this key in the store is encrypted.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.rule_of(key).is_some_and(|rule| rule.is_encrypted)
    }

    fn rule_of(&self, key: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|rule| key.starts_with(rule.key_prefix.as_bytes()))
    }

    fn add(&mut self, name: &str, is_encrypted: bool) -> Result<(), String> {
        let is_name = |text: &str| {
            text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
        };
        let (plural, group) = name.split_once('.').unwrap_or((name, ""));
        let directory = if group.is_empty() { "core" } else { group };
        let key_prefix = match (plural, group) {
            ("*", "*") => "/registry/".to_owned(),
            (_, "events.k8s.io") => {
                return Err(format!("{name:?} is stored in the core group: write \"events\""));
            }
            (_, "extensions") => return Err(format!("the group of {name:?} does not exist")),
            ("*", _) if name != "*" && is_name(group) => format!("/registry/{directory}/"),
            _ if is_name(name) && !plural.is_empty() => format!("/registry/{directory}/{plural}/"),
            _ => {
                return Err(format!(
                    "{name:?} must look like configmaps, deployments.apps, *.apps, *. or *.*"
                ));
            }
        };

        if let Some(wildcard) =
            self.rule_of(key_prefix.as_bytes()).filter(|rule| rule.name.starts_with('*'))
        {
            return Err(format!("{name:?} has no effect after {:?}: list it first", wildcard.name));
        }
        if plural != "*"
            && !group.contains('.')
            && api_kinds::registry::by_plural(group, plural).is_none()
        {
            tracing::warn!("the encryption configuration lists {name:?}, which is not a resource");
        }

        self.rules.push(Rule { name: name.to_owned(), key_prefix, is_encrypted });
        Ok(())
    }
}

/// As `-events,*.*`.
impl fmt::Display for EncryptedResources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.rules.iter().map(|rule| {
            let sign = if rule.is_encrypted { "" } else { "-" };
            format!("{sign}{}", rule.name)
        });
        f.write_str(&names.collect::<Vec<_>>().join(","))
    }
}

/// What Trireme uses of the file. The keyring takes the place of the keys in it.
#[derive(Clone, Debug, Default)]
pub struct EncryptionConfig {
    /// The resources whose first provider is not `identity`.
    pub resources: EncryptedResources,
    /// All KMS v2 providers.
    pub plugins: Vec<KmsPlugin>,
    /// The plugin that encrypts: the first one that is also the first provider of its entry.
    pub active_plugin: Option<KmsPlugin>,
    /// Whether a KMS v1 provider is the first of its entry.
    pub needs_kms_v1: bool,
}

impl EncryptionConfig {
    /// Reads and checks a file.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let refused = |reason| ConfigError { path: path.to_owned(), reason };
        let text = std::fs::read(path).map_err(|error| refused(error.into()))?;
        Self::parse(&text).map_err(|error| refused(error.into()))
    }

    /// Whether a master behaves the same without this configuration.
    pub fn is_default(&self) -> bool {
        let has_only_secrets =
            self.resources.rules.iter().all(|rule| !rule.is_encrypted || rule.name == "secrets");
        has_only_secrets && self.active_plugin.is_none() && !self.needs_kms_v1
    }

    /// Checks the content of a file. An error never quotes a key.
    pub fn parse(text: &[u8]) -> Result<Self, ContentError> {
        // The parser's message may quote a key, so only its line number is shown.
        let without_quotes = |error: YamlError| {
            let place = match error {
                YamlError::RepeatedKey { line, first_line, .. } => {
                    format!(" at line {line}: it repeats the field of line {first_line}")
                }
                YamlError::SecondDocument { line } => {
                    format!(" at line {line}: a second document begins")
                }
                other => {
                    let line = other
                        .to_string()
                        .split_once("yaml: line ")
                        .and_then(|(_, rest)| rest.split_once(':')?.0.parse::<u32>().ok());
                    line.map(|line| format!(" at line {line}")).unwrap_or_default()
                }
            };
            let hint = trireme_process::config_file::whitespace_hint(text);
            ContentError::Syntax(format!("{place}{hint}"))
        };
        let file = read_settings(text, PlainScalars::Typed).map_err(without_quotes)?;
        if file["kind"] != "EncryptionConfiguration" {
            return Err(ContentError::WrongKind);
        }

        let mut config = Self::default();
        let entries = list(&file, "resources").map_err(ContentError::Field)?;
        for (index, entry) in entries.iter().enumerate() {
            config
                .add_entry(entry)
                .map_err(|reason| ContentError::Field(format!("resources[{index}]: {reason}")))?;
        }
        Ok(config)
    }

    fn add_entry(&mut self, entry: &Value) -> Result<(), String> {
        let providers = list(entry, "providers")?;
        for (index, provider) in providers.iter().enumerate() {
            let fields =
                provider.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
            let names: Vec<&str> = fields.map(|(name, _)| name.as_str()).collect();
            let outcome = match names[..] {
                ["kms"] => self.add_plugin(&provider["kms"], index == 0),
                ["aescbc" | "aesgcm" | "secretbox" | "identity"] => Ok(()),
                _ => Err("must have exactly one of kms, aesgcm, aescbc, secretbox and identity"),
            };
            outcome.map_err(|reason| format!("providers[{index}]: {reason}"))?;
        }

        let is_encrypted = providers[0]["identity"].is_null();
        for name in list(entry, "resources")? {
            self.resources.add(name.as_str().unwrap_or_default(), is_encrypted)?;
        }
        Ok(())
    }

    fn add_plugin(&mut self, kms: &Value, is_first: bool) -> Result<(), &'static str> {
        let text = |field: &str| kms[field].as_str().unwrap_or_default();
        match text("apiVersion") {
            "v2" => {}
            "v1" | "" => {
                self.needs_kms_v1 |= is_first;
                return Ok(());
            }
            _ => return Err("kms.apiVersion must be v2"),
        }

        let name = text("name");
        if name.is_empty()
            || name.contains(':')
            || self.plugins.iter().any(|other| other.name == name)
        {
            return Err("kms.name must be unique, not empty, and without a colon");
        }
        if !text("endpoint").starts_with("unix:/") {
            return Err("kms.endpoint must look like unix:///run/kms.sock");
        }
        let timeout = if kms["timeout"].is_null() { TIMEOUT_DEFAULT } else { text("timeout") };
        let timeout_ns = api_duration::parse_ns(timeout).filter(|nanoseconds| *nanoseconds > 0);
        let timeout_ns = timeout_ns.ok_or("kms.timeout must be a positive duration, such as 3s")?;

        let plugin = KmsPlugin {
            name: name.to_owned(),
            endpoint: text("endpoint").to_owned(),
            timeout_ms: timeout_ns.unsigned_abs().div_ceil(1_000_000),
        };
        if is_first {
            self.active_plugin.get_or_insert_with(|| plugin.clone());
        }
        self.plugins.push(plugin);
        Ok(())
    }
}

fn list<'a>(parent: &'a Value, field: &str) -> Result<&'a [Value], String> {
    match parent[field].as_array() {
        Some(items) if !items.is_empty() => Ok(items.as_slice()),
        _ => Err(format!("{field} must be a list that is not empty")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KMS: &str = "{kms: {apiVersion: v2, name: a, endpoint: 'unix:///a'}}";
    const PLAIN: &str = "{identity: {}}";

    fn parse(entries: &[(&str, &str)]) -> Result<EncryptionConfig, String> {
        let mut text = "kind: EncryptionConfiguration\nresources:\n".to_owned();
        for (resources, providers) in entries {
            text += &format!("- {{resources: [{resources}], providers: [{providers}]}}\n");
        }
        EncryptionConfig::parse(text.as_bytes()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_first_matching_entry_decides() {
        let entries =
            [("events, '*.batch'", PLAIN), ("'*.', events.a.io, deployments.apps", "{aescbc: {}}")];
        let some = parse(&entries).unwrap().resources;
        let all = parse(&[entries[0], ("'*.*'", KMS)]).unwrap().resources;
        for (resource, expected) in [
            ("core/events", [false, false]),
            ("core/pods", [true, true]),
            ("batch/jobs", [false, false]),
            ("batch.a.io/jobs", [false, true]),
            ("a.io/events", [true, true]),
            ("a.io/eventsources", [false, true]),
            ("apps/deployments", [true, true]),
            ("apps/replicasets", [false, true]),
        ] {
            let key = format!("/registry/{resource}/n/a");
            assert_eq!([&some, &all].map(|it| it.contains(key.as_bytes())), expected, "{resource}");
        }
    }

    #[test]
    fn only_a_first_provider_is_active() {
        assert!(
            parse(&[("secrets", &format!("{{aesgcm: {{}}}}, {KMS}")), ("pods", PLAIN)])
                .unwrap()
                .is_default()
        );
        assert_eq!(parse(&[("secrets", KMS)]).unwrap().active_plugin.unwrap().timeout_ms, 3000);
        assert!(parse(&[("secrets", "{kms: {name: a}}")]).unwrap().needs_kms_v1);
    }

    #[test]
    fn mistakes_are_named() {
        for (resources, providers, expected) in [
            ("", PLAIN, "resources must be a list"),
            ("pods", "", "providers must be a list"),
            ("'*'", PLAIN, "must look like"),
            ("Pods", PLAIN, "must look like"),
            ("'pods.*'", PLAIN, "must look like"),
            ("'*.events.k8s.io'", PLAIN, "core group"),
            ("'*.', pods", PLAIN, "no effect after \"*.\""),
            ("pods", "{identity: {}, aesgcm: {}}", "exactly one"),
            ("pods", "7", "exactly one"),
            ("pods", &format!("{KMS}, {KMS}"), "providers[1]: kms.name"),
            ("pods", &KMS.replace("unix", "tcp"), "kms.endpoint"),
            ("pods", &KMS.replace("v2", "v2, timeout: 0s"), "kms.timeout"),
        ] {
            let reason = parse(&[(resources, providers)]).unwrap_err();
            assert!(reason.contains(expected), "{resources} {providers}: {reason}");
        }
    }

    #[test]
    fn a_syntax_error_names_its_line_and_quotes_nothing() {
        let error = EncryptionConfig::parse(
            b"kind: EncryptionConfiguration\nresources:\n- *.example.com\n",
        )
        .err()
        .map(|error| error.to_string());
        assert_eq!(error.as_deref(), Some("invalid YAML at line 3"));

        for (text, expected) in [
            ("resources: []\nresources: []", "line 2: it repeats the field of line 1"),
            ("resources: []\n---\nresources: []", "line 3: a second document begins"),
        ] {
            let error = EncryptionConfig::parse(text.as_bytes()).err().unwrap().to_string();
            assert_eq!(error, format!("invalid YAML at {expected}"));
        }
    }
}
