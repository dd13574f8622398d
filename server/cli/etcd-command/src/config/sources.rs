//! The sources of etcd's configuration (flags, variables, a file), and what becomes of each of its
//! flags.

use std::collections::BTreeMap;
use std::ffi::OsString;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::{Map, Value};
use trireme_envtest::Flags;

/// The flags that work as in etcd.
const SUPPORTED: &str = "config-file name data-dir wal-dir listen-client-urls listen-client-http-urls listen-peer-urls \
    listen-metrics-urls advertise-client-urls initial-advertise-peer-urls initial-cluster initial-cluster-state \
    initial-cluster-token force-new-cluster heartbeat-interval election-timeout cert-file key-file trusted-ca-file \
    client-cert-auth client-crl-file client-cert-allowed-cn client-cert-allowed-hostname auto-tls peer-cert-file peer-key-file \
    peer-client-cert-file peer-client-key-file peer-trusted-ca-file peer-client-cert-auth peer-crl-file peer-cert-allowed-cn \
    peer-cert-allowed-hostname peer-skip-client-san-verification peer-auto-tls cipher-suites tls-min-version tls-max-version \
    auth-token auth-token-ttl bcrypt-cost auto-compaction-mode auto-compaction-retention quota-backend-bytes max-request-bytes \
    max-txn-ops watch-progress-notify-interval enable-grpc-gateway metrics log-level log-format unsafe-no-fsync \
    strict-reconfig-check max-concurrent-streams";

/// The flags of etcd 3.4 to 3.7 that have no meaning here.
const IGNORED: &str = "snapshot-count snapshot-catchup-entries max-snapshots max-wals initial-election-tick-advance pre-vote \
    max-learners memory-mlock feature-gates cors client-cert-file client-key-file \
    self-signed-cert-validity enable-pprof logger debug enable-log-rotation enable-distributed-tracing v2-deprecation \
    corrupt-check-time compact-hash-check-time downgrade-check-time bootstrap-defrag-threshold-megabytes";

/// The prefixes of further flags that have no meaning here.
const IGNORED_PREFIXES: &str = "experimental- backend- grpc-keepalive- socket- raft- log- warning- compaction- distributed-tracing- discovery- proxy-";

/// Flags that must not be ignored, each with its harmless value and the alternative.
const REFUSED: [(&str, &str, &str); 8] = [
    ("host-whitelist", "*", "use TLS or passwords"),
    ("ca-file", "", "use --trusted-ca-file"),
    ("peer-ca-file", "", "use --peer-trusted-ca-file"),
    ("discovery", "", "list the members in --initial-cluster"),
    ("discovery-srv", "", "list the members in --initial-cluster"),
    ("discovery-endpoints", "", "list the members in --initial-cluster"),
    ("experimental-enable-v2v3", "", "only the v3 API is served"),
    ("proxy", "off", "connect clients to the members"),
];

/// The sections of the configuration file that configure TLS.
const SECURITY_SECTIONS: [&str; 2] = ["client-transport-security", "peer-transport-security"];

const OWN_FLAGS_HELP: &str = "Trireme adds these flags:
  --check               Only report whether this member can move in. Safe beside the running etcd
  --memory-budget SIZE  Store size at which writes that grow it are refused, such as 512Mi [env: TRIREME_MEMORY_BUDGET]
  --level LEVEL         Highest feature level to use. Lower it on one member before a downgrade [env: TRIREME_LEVEL]";

/// Trireme's own flags with a value, and their variables. They count beside a configuration file.
const OWN_FLAGS: [(&str, &str); 2] =
    [("memory-budget", "TRIREME_MEMORY_BUDGET"), ("level", "TRIREME_LEVEL")];

pub(crate) fn help() -> String {
    let flags: Vec<&str> = SUPPORTED.split(' ').collect();
    format!(
        "{OWN_FLAGS_HELP}\n\nThese flags work as in etcd. Its others get a warning, or an error if ignoring them is unsafe.\n  --{}",
        flags.join("\n  --")
    )
}

/// Parses the command line.
pub(crate) fn command_line(words: &[OsString]) -> Result<Flags> {
    if let Some(command @ ("grpc-proxy" | "gateway")) = words.first().and_then(|word| word.to_str())
    {
        bail!(
            "Trireme has no `{command}`: keep etcd's binary for it, or connect clients to the members"
        );
    }

    let mut joined: Vec<OsString> = Vec::new();
    let lacks_value = |word: &OsString| {
        word.to_str().is_some_and(|word| word.starts_with('-') && !word.contains('='))
    };
    for word in words {
        // The parser takes an empty word or a negative number as a value only after `=`.
        let is_value =
            word.to_str().is_some_and(|word| word.is_empty() || word.parse::<i64>().is_ok());
        match joined.last_mut() {
            Some(flag) if is_value && lacks_value(flag) => {
                flag.push("=");
                flag.push(word);
            }
            _ => joined.push(word.clone()),
        }
    }
    Flags::parse(&joined)
}

/// The supported flags of all sources.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) flags: Flags,
    pub(crate) warnings: Vec<String>,
}

impl Sources {
    /// As in etcd, a configuration file replaces flags and variables. A flag replaces its variable.
    pub(crate) fn merge(
        mut line: Flags,
        environment: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Self> {
        let mut merged = Self::default();
        let mut variables = Flags::default();
        for (variable, value) in environment {
            if let Some((flag, _)) = OWN_FLAGS.iter().find(|(_, own)| variable == *own) {
                merged.flags.push(flag, &value.to_string_lossy());
            }
            let name = variable
                .to_string_lossy()
                .strip_prefix("ETCD_")
                .map(|name| name.to_lowercase().replace('_', "-"));
            if let Some(name) = name
                && !line.has(&name)
            {
                let value = value.to_str().with_context(|| format!("{variable:?} is not UTF-8"))?;
                variables.push(&name, value);
            }
        }
        for (flag, _) in OWN_FLAGS {
            if let Some(value) = line.take::<String>(flag)? {
                merged.flags.push(flag, &value);
            }
        }

        if let Some(path) = line.take::<String>("config-file")?.or(variables.take("config-file")?) {
            for (name, _) in line.into_rest().into_iter().chain(variables.into_rest()) {
                merged.warnings.push(format!(
                    "--{name} and its variable are ignored beside a configuration file"
                ));
            }
            let read =
                std::fs::read(&path).map_err(Into::into).and_then(|text| merged.add_file(&text));
            read.with_context(|| format!("reading {path}"))?;
            return Ok(merged);
        }

        for (name, value) in variables.into_rest() {
            if !merged.add(&name, &value)? {
                merged.warnings.push(format!(
                    "unrecognized environment variable ETCD_{}",
                    name.to_uppercase().replace('-', "_")
                ));
            }
        }
        for (name, value) in line.into_rest() {
            ensure!(merged.add(&name, &value)?, "flag provided but not defined: -{name}");
        }
        Ok(merged)
    }

    /// Adds a flag, warns about it or refuses it. Returns false for a name that etcd does not know.
    fn add(&mut self, name: &str, value: &str) -> Result<bool> {
        let stable_name = name.trim_start_matches("experimental-");
        if let Some((_, harmless, advice)) = REFUSED.iter().find(|(refused, ..)| *refused == name) {
            ensure!(
                value.is_empty() || value.eq_ignore_ascii_case(harmless),
                "--{name} is not supported: {advice}"
            );
        } else if name == "enable-v2" || SUPPORTED.split(' ').any(|known| known == stable_name) {
            // The last value counts, also of a list.
            self.flags.take_list(stable_name);
            self.flags.push(stable_name, value);
        } else if IGNORED.split(' ').any(|known| known == name)
            || IGNORED_PREFIXES.split(' ').any(|known| name.starts_with(known))
        {
            self.warnings.push(format!("--{name} has no effect in Trireme"));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn add_file(&mut self, yaml: &[u8]) -> Result<()> {
        let parsed = api_schema::parse::yaml(yaml).map_err(|error| anyhow!("{error}"))?;
        let settings: Option<Map<String, Value>> = serde_json::from_str(&parsed.value.to_string())?;
        let mut settings = fold_case(settings.unwrap_or_default())?;

        // etcd reads TLS settings only from these sections, so they come last and overrule the top
        // level.
        let security = SECURITY_SECTIONS.map(|name| settings.remove_entry(name));
        for (key, value) in settings.into_iter().chain(security.into_iter().flatten()) {
            match value {
                // etcd also reads the names of its Go fields, and these can restrict certificates.
                _ if matches!(&*key, "clienttlsinfo" | "peertlsinfo" | "hostwhitelist") => {
                    bail!(
                        "{key} is not supported: use {}, or flags",
                        SECURITY_SECTIONS.join(" and ")
                    );
                }
                _ if key.ends_with("peer-skip-client-san-verification") => {
                    self.warnings.push(format!(
                        "{key} is ignored, as in etcd: set skip-client-san-verification in peer-transport-security"
                    ));
                }
                Value::Object(section) => {
                    for (inner, value) in fold_case(section)? {
                        self.add_setting(&flag_in_section(&key, &inner), &value)?;
                    }
                }
                value => self.add_setting(&key, &value)?,
            }
        }
        Ok(())
    }

    fn add_setting(&mut self, name: &str, value: &Value) -> Result<()> {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let value = match value {
            Value::Null => return Ok(()),
            Value::Bool(false) if name == "proxy" => return Ok(()),
            Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
            Value::Number(nanoseconds) if name.ends_with("notify-interval") => {
                format!("{nanoseconds}ns")
            }
            _ if name.ends_with("-transport-security") => bail!("{name} must be a mapping"),
            value => text(value),
        };

        if !self.add(name, &value)? {
            self.warnings.push(format!("unrecognized setting {name:?} in the configuration file"));
        }
        Ok(())
    }
}

/// The mapping with its keys in lower case: etcd matches them in any case.
fn fold_case(mapping: Map<String, Value>) -> Result<BTreeMap<String, Value>> {
    let mut folded = BTreeMap::new();
    for (key, value) in mapping {
        let previous = folded.insert(key.to_uppercase().to_lowercase(), value);
        ensure!(previous.is_none(), "{key} is set twice");
    }
    Ok(folded)
}

/// The flag for a key in a section of the configuration file.
fn flag_in_section(section: &str, key: &str) -> String {
    match (section.strip_suffix("-transport-security"), key) {
        (Some(side), "allowed-cn" | "allowed-hostname") => format!("{side}-cert-{key}"),
        (Some("client"), _) => key.to_owned(),
        (side, _) => format!("{}-{key}", side.unwrap_or(section.trim_end_matches("-config"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(sources: Sources) -> String {
        let flags =
            sources.flags.into_rest().into_iter().map(|(name, value)| format!("{name}={value}"));
        flags.chain(sources.warnings).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn the_level_comes_from_its_flag_or_its_variable() {
        for (line, variable, expected) in [
            ("--name=a", "TRIREME_OTHER", raft_node::FEATURE_LEVEL),
            ("--name=a", "TRIREME_LEVEL", 12),
            ("--level=12", "TRIREME_OTHER", 12),
        ] {
            let flags = command_line(&[line.into()]).unwrap();
            let merged = Sources::merge(flags, [(variable.into(), "12".into())].into_iter());
            let config = crate::config::Config::read(merged.unwrap().flags, &mut Vec::new());
            assert_eq!(config.unwrap().level, expected, "{line} {variable}");
        }
    }

    #[test]
    fn flags_are_taken_ignored_or_refused() {
        for (line, expected) in [
            (
                "--wal-dir  --quota-backend-bytes -1",
                "name=variable; wal-dir=; quota-backend-bytes=-1",
            ),
            (
                "--name flag --snapshot-count=5 --enable-v2=false",
                "name=flag; enable-v2=false; --snapshot-count has no effect in Trireme",
            ),
            (
                "--experimental-watch-progress-notify-interval=5s",
                "name=variable; watch-progress-notify-interval=5s",
            ),
            ("--host-whitelist=a", "--host-whitelist is not supported: use TLS or passwords"),
            ("--client-cert-atuh", "flag provided but not defined: -client-cert-atuh"),
        ] {
            let flags =
                command_line(&line.split(' ').map(OsString::from).collect::<Vec<_>>()).unwrap();
            let merged =
                Sources::merge(flags, [("ETCD_NAME".into(), "variable".into())].into_iter());
            assert_eq!(merged.map_or_else(|error| error.to_string(), text), expected);
        }
    }

    #[test]
    fn sections_of_the_file_become_flags() {
        let mut sources = Sources::default();
        let file = "client-transport-security: {client-cert-auth: true}\npeer-transport-security: {allowed-cn: [a, b], key-file: k}\nwal-dir:";
        sources.add_file(file.as_bytes()).unwrap();
        assert_eq!(
            text(sources),
            "client-cert-auth=true; peer-cert-allowed-cn=a,b; peer-key-file=k"
        );
    }

    #[test]
    fn a_file_that_is_closed_in_etcd_is_closed() {
        for (file, expected) in [
            ("Client-Transport-Security: {Trusted-CA-File: ca}", "trusted-ca-file=ca"),
            (
                "client-transport-security: {trusted-ca-file: ca}\ntrusted-ca-file: ''",
                "trusted-ca-file=ca",
            ),
            ("client-transport-security: {<<: {trusted-ca-file: ca}}", "trusted-ca-file=ca"),
            (
                "client-transport-security: {Trusted-CA-File: ca, trusted-ca-file: ''}",
                "trusted-ca-file is set twice",
            ),
            ("ClientTLSInfo: {CRLFile: revoked}", "clienttlsinfo is not supported"),
            (
                "peer-skip-client-san-verification: true",
                "peer-skip-client-san-verification is ignored",
            ),
        ] {
            let mut sources = Sources::default();
            let found = sources
                .add_file(file.as_bytes())
                .map_or_else(|error| error.to_string(), |()| text(sources));
            assert!(found.starts_with(expected), "{file}: {found}");
        }
    }
}
