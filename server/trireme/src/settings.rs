//! Settings from a file, the environment and flags, with one precedence: flags over environment
//! over file over defaults.
//!
//! The keys of a file are the long names of the command's flags, so there is one list of settings,
//! and the help describes all three. A file's settings reach the parser as flags; [`merge`]
//! checks every value of every source, so that all errors are reported at once. The agent also
//! takes a KubeletConfiguration, which has lower precedence than the file.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use api_json::Value;
use api_schema::yaml::{self, PlainScalars};
use clap::error::ContextKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, FromArgMatches};
use trireme_agent::kubelet_config;
use trireme_process::config_file::{FLAG, VARIABLE, whitespace_hint};
use trireme_process::say;

use crate::retired_settings;

/// The commands that read a file.
pub const COMMANDS: [&str; 4] = ["server", "agent", "front-door", "install"];

/// A value and where it came from.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting {
    values: Vec<String>,
    source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
    File,
}

impl Source {
    fn name(self) -> &'static str {
        match self {
            Self::Flag => "flag",
            Self::Environment => "environment",
            Self::File => "file",
        }
    }
}

/// The settings of a command: its own flags, and the global ones.
fn settings<'a>(root: &'a Command, command: &'a Command) -> impl Iterator<Item = &'a Arg> {
    let globals = root.get_arguments().filter(|arg| arg.is_global_set());
    command
        .get_arguments()
        .chain(globals)
        .filter(|arg| arg.get_long().is_some_and(|long| !matches!(long, FLAG | "help" | "version")))
}

/// The result of [`merge`].
#[derive(Debug)]
pub struct Merged {
    pub line: Vec<OsString>,
    /// About retired settings. The caller logs them, because the line configures the log.
    pub warnings: Vec<String>,
}

/// The command line with the settings of the file put into it.
///
/// # Errors
/// Every error in the file, the environment and the flags, one a line.
pub fn merge(root: &Command, line: Vec<OsString>) -> Result<Merged> {
    let unchanged = |line| Ok(Merged { line, warnings: Vec::new() });
    let Some((at, name)) = command_of(root, &line) else { return unchanged(line) };
    let Some(command) = root.find_subcommand(&name) else { return unchanged(line) };
    if line.iter().any(|word| word == "--help" || word == "-h") {
        return unchanged(line);
    }

    let File { values: mut file, places, mut errors, whitespace, .. } = File::read(command, &line)?;
    let place = |key: &str| places.get(key).map_or(key, String::as_str).to_owned();
    let mut warnings = Vec::new();
    for retired in retired_settings::of(&name) {
        if file.remove(retired.key).is_some() {
            warnings.push(retired.warning(&place(retired.key)));
        }
        if let Some(variable) = retired.variable.filter(|name| std::env::var_os(name).is_some()) {
            warnings.push(retired.warning(variable));
        }
    }

    for key in file.keys() {
        if !settings(root, command).any(|arg| arg.get_long() == Some(key)) {
            let suggestion = suggestion(key, root, command);
            errors.push(format!("{}: there is no such setting{suggestion}", place(key)));
        }
    }

    let mut merged = line[..=at].to_vec();
    for arg in settings(root, command) {
        let Some(Setting { values, source }) = lookup(arg, &line[1..], &file) else { continue };
        let long = arg.get_long().unwrap_or_default();
        for value in split(arg, &values) {
            if let Err(why) = try_value(arg, &value) {
                let place = if source == Source::File { place(long) } else { long.to_owned() };
                errors.push(format!("{place}: {why} ({})", source.name()));
            }
        }
        if source == Source::File {
            merged.extend(as_flags(arg, &values).into_iter().map(OsString::from));
        }
    }
    merged.extend_from_slice(&line[at + 1..]);

    if errors.is_empty() {
        Ok(Merged { line: merged, warnings })
    } else {
        bail!("the configuration is not usable{whitespace}:\n  {}", errors.join("\n  "))
    }
}

/// Position and name of the command, when it is one that reads a file: the first word that is
/// neither a flag nor the value of one.
fn command_of(root: &Command, line: &[OsString]) -> Option<(usize, String)> {
    let mut words = line.iter().enumerate().skip(1).map(|(at, word)| (at, word.to_string_lossy()));
    while let Some((at, word)) = words.next() {
        let Some(flag) = word.strip_prefix("--") else {
            return COMMANDS.iter().any(|name| word == *name).then(|| (at, word.into_owned()));
        };
        let has_value_behind = |arg: &Arg| arg.get_long() == Some(flag) && takes_value(arg);
        if root.get_arguments().any(has_value_behind) {
            words.next();
        }
    }
    None
}

/// The path of the configuration file, from the flag or the environment.
fn path_of(line: &[OsString]) -> Option<PathBuf> {
    let mut words = line.iter().map(|word| word.to_string_lossy());
    while let Some(word) = words.next() {
        if let Some(path) = word.strip_prefix("--config=") {
            return Some(path.into());
        }
        if word == "--config" {
            return words.next().map(|path| path.into_owned().into());
        }
    }
    std::env::var_os(VARIABLE).map(PathBuf::from)
}

/// What the files of a command say.
#[derive(Default)]
struct File {
    /// Each setting as a list of words.
    values: BTreeMap<String, Vec<String>>,
    /// File, line and key of each setting, as the beginning of a message.
    places: BTreeMap<String, String>,
    errors: Vec<String>,
    warnings: Vec<String>,
    /// See [`whitespace_hint`].
    whitespace: String,
}

impl File {
    fn read(command: &Command, line: &[OsString]) -> Result<Self> {
        let mut file = Self::default();
        let kubelet_flag =
            command.get_arguments().find(|arg| arg.get_long() == Some(kubelet_config::FLAG));
        if let Some(path) = path_of(line) {
            let shown = path.display();
            let text = std::fs::read(&path)
                .with_context(|| format!("reading the configuration {shown}"))?;
            file.whitespace = whitespace_hint(&text);
            if kubelet_flag.is_some() && kubelet_config::is_kubelet_config(&text) {
                file.values.insert(kubelet_config::FLAG.to_owned(), vec![shown.to_string()]);
            } else {
                file.values = parse(&text).with_context(|| {
                    format!("the configuration {shown} is not usable{}", file.whitespace)
                })?;
                let place = |key: &String| {
                    (key.clone(), format!("{shown}: {}", yaml::with_line(&text, key)))
                };
                file.places = file.values.keys().map(place).collect();
            }
        }

        if let Some(path) =
            kubelet_flag.and_then(|flag| lookup(flag, line, &file.values)?.values.pop())
        {
            let config = kubelet_config::read(Path::new(&path), command);
            file.errors = config.errors;
            file.warnings = config.warnings;
            for kubelet_config::Setting { flag, place, values } in config.settings {
                file.places.entry(flag.clone()).or_insert(place);
                file.values.entry(flag).or_insert(values);
            }
        }
        Ok(file)
    }
}

fn parse(text: impl AsRef<[u8]>) -> Result<BTreeMap<String, Vec<String>>> {
    let keys = match yaml::read_settings(text.as_ref(), PlainScalars::Text)? {
        Value::Object(keys) => keys,
        Value::Null => return Ok(BTreeMap::new()),
        _ => bail!("it must be a mapping of settings to values"),
    };

    // A key without a value, such as a list whose items are commented out, is not set.
    keys.into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(key, value)| {
            let values = match value {
                Value::Array(items) => items.iter().map(|item| word(&key, item)).collect(),
                one => word(&key, &one).map(|word| vec![word]),
            };
            let values = values
                .map_err(|fault| anyhow!(yaml::with_line(text.as_ref(), &fault.to_string())))?;
            Ok((key.to_string(), values))
        })
        .collect()
}

fn word(key: &str, value: &Value) -> Result<String> {
    match value {
        // A boolean may be capitalized in any way.
        Value::String(text)
            if ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word)) =>
        {
            Ok(text.to_ascii_lowercase())
        }
        Value::String(text) => Ok(text.to_string()),
        _ => bail!("{key}: expected a string, a number or a list of them"),
    }
}

/// The value of a setting, by precedence; `None` when it has only its default.
fn lookup(arg: &Arg, flags: &[OsString], file: &BTreeMap<String, Vec<String>>) -> Option<Setting> {
    let long = arg.get_long()?;
    let values = flag_values(arg, flags);
    if !values.is_empty() {
        return Some(Setting { values, source: Source::Flag });
    }
    if let Some(value) = arg.get_env().and_then(std::env::var_os) {
        let values = vec![value.to_string_lossy().into_owned()];
        return Some(Setting { values, source: Source::Environment });
    }
    file.get(long).map(|values| Setting { values: values.clone(), source: Source::File })
}

/// The values of one setting on the command line, under any of its spellings.
fn flag_values(arg: &Arg, flags: &[OsString]) -> Vec<String> {
    let names = arg.get_long_and_visible_aliases().unwrap_or_default();
    let mut found = Vec::new();
    let mut words = flags.iter().map(|word| word.to_string_lossy());
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--") else { continue };
        let (name, rest) = flag.split_at(flag.find('=').unwrap_or(flag.len()));
        if !names.contains(&name) {
            continue;
        }
        if let Some(value) = rest.strip_prefix('=') {
            found.push(value.to_owned());
        } else if takes_value(arg) {
            found.extend(words.next().map(|value| value.into_owned()));
        } else {
            found.push("true".to_owned());
        }
    }
    found
}

fn takes_value(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Set | ArgAction::Append)
}

fn as_flags(arg: &Arg, values: &[String]) -> Vec<String> {
    let long = arg.get_long().unwrap_or_default();
    if takes_value(arg) {
        values.iter().map(|value| format!("--{long}={value}")).collect()
    } else {
        values.iter().filter(|value| *value == "true").map(|_| format!("--{long}")).collect()
    }
}

fn split(arg: &Arg, values: &[String]) -> Vec<String> {
    match arg.get_value_delimiter() {
        Some(delimiter) => {
            values.iter().flat_map(|value| value.split(delimiter)).map(str::to_owned).collect()
        }
        None => values.to_vec(),
    }
}

/// Checks a value with the setting's own parser, by a command that has no other setting.
fn try_value(arg: &Arg, value: &str) -> Result<(), String> {
    if !takes_value(arg) {
        return match value {
            "true" | "false" | "1" | "0" => Ok(()),
            other => Err(format!("\"{other}\" is neither true nor false")),
        };
    }

    // Not a clone: that would name the settings that it requires or conflicts with, and this
    // command has none of them.
    let alone = Arg::new("value").long("value").value_parser(arg.get_value_parser().clone());
    let parsed = Command::new("setting")
        .no_binary_name(true)
        .arg(alone)
        .try_get_matches_from([format!("--value={value}")]);
    parsed.map(drop).map_err(|error| {
        let why = match (error.source(), error.get(ContextKind::ValidValue)) {
            (Some(why), _) => why.to_string(),
            (None, Some(valid)) => format!("one of {valid} is expected"),
            (None, None) => error.kind().to_string(),
        };
        format!("{why}: \"{value}\"")
    })
}

/// The end of the message about an unknown key: what to write instead.
fn suggestion(key: &str, root: &Command, command: &Command) -> String {
    if let Some(hint) = crate::k3s_hints::hint(key) {
        return format!("; it is a key of k3s: {hint}");
    }
    for (name, flag) in [("server", "server-setting"), ("agent", "node-setting")] {
        let mut flags = root.find_subcommand(name).into_iter().flat_map(Command::get_arguments);
        if command.get_name() == "install" && flags.any(|arg| arg.get_long() == Some(key)) {
            return format!("; write {flag}: [{key}=VALUE]");
        }
    }

    let normalize = |text: &str| text.replace(['-', '_'], "").to_lowercase();
    let wanted = normalize(key);
    let near = |long: &&str| {
        let long = normalize(long);
        long.starts_with(&wanted) || wanted.starts_with(&long)
    };
    let found = settings(root, command).find_map(|arg| arg.get_long().filter(near));
    found.map_or_else(String::new, |long| format!("; did you mean {long}?"))
}

/// `trireme config`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ConfigCommand {
    /// Print the cluster's settings on all installed masters, or a command's settings with the
    /// source of each value.
    Show {
        /// Command whose settings to show, as a configuration file.
        #[arg(value_parser = clap::builder::PossibleValuesParser::new(COMMANDS))]
        command: Option<String>,
        /// Flags of that command.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<OsString>,
    },
    /// Change settings of the cluster on all installed masters, one at a time.
    Set(trireme_install::upgrade::config_set::Args),
    /// Check a master's configuration file, and the files that it names.
    #[command(hide = true)]
    Check { file: PathBuf },
}

/// Runs the command.
pub async fn run(args: Args, root: Command) -> Result<()> {
    match args.command {
        ConfigCommand::Set(args) => trireme_install::upgrade::config_set::run(args).await,
        ConfigCommand::Show { command: None, .. } => trireme_install::config_show::run().await,
        ConfigCommand::Show { command: Some(command), flags } => {
            let mut line: Vec<OsString> = vec!["trireme".into(), command.clone().into()];
            let installed = Path::new(trireme_install::SERVER_SETTINGS);
            if command == "server"
                && flags.is_empty()
                && path_of(&line).is_none()
                && installed.exists()
            {
                line.extend(["--config".into(), installed.into()]);
            }
            line.extend(flags);
            say!("{}", show(root, line, &command)?);
            Ok(())
        }
        ConfigCommand::Check { file } => {
            let line = vec!["trireme".into(), "server".into(), "--config".into(), file.into()];
            let matches = root.clone().try_get_matches_from(merge(&root, line)?.line)?;
            let server = matches.subcommand_matches("server").context("no such command")?;
            trireme_master::check(&trireme_master::Args::from_arg_matches(server)?)
        }
    }
}

/// The effective settings, as YAML. They contain no keys, because those are in files.
fn show(root: Command, line: Vec<OsString>, name: &str) -> Result<String> {
    let Merged { line: merged, warnings: retired } = merge(&root, line.clone())?;
    let command = root.find_subcommand(name).context("no such command")?.clone();
    let File { values: file, warnings, .. } = File::read(&command, &line)?;

    // A missing required setting is shown as missing, and does not end the command.
    let relaxed = settings(&root, &command).cloned().map(|arg| arg.required(false).global(false));
    let relaxed =
        Command::new("settings").no_binary_name(true).args(relaxed).arg(Arg::new(FLAG).long(FLAG));
    let start = merged.iter().position(|word| word == name).map_or(0, |at| at + 1);
    let matches = relaxed.try_get_matches_from(&merged[start..])?;

    let mut lines: Vec<_> =
        retired.iter().chain(&warnings).map(|warning| format!("# {warning}")).collect();
    for arg in settings(&root, &command) {
        let id = arg.get_id().as_str();
        let long = arg.get_long().unwrap_or_default();
        let values: Vec<String> = matches
            .get_raw(id)
            .map(|raw| raw.map(|value| value.to_string_lossy().into_owned()).collect())
            .unwrap_or_default();
        let from_file = flag_values(arg, &line).is_empty() && file.contains_key(long);
        let source = match matches.value_source(id) {
            Some(ValueSource::EnvVariable) => "environment",
            Some(ValueSource::DefaultValue) => "default",
            Some(_) if from_file => "file",
            Some(_) => "flag",
            None if arg.is_required_set() => "missing, and required",
            None => "not set",
        };
        lines.push(yaml_entry(arg, long, &values, source));
    }
    Ok(lines.join("\n"))
}

fn yaml_entry(arg: &Arg, long: &str, values: &[String], source: &str) -> String {
    let is_list = matches!(arg.get_action(), ArgAction::Append);
    match values {
        [] => format!("# {long}:  # {source}"),
        [one] if !is_list => format!("{long}: {}  # {source}", quoted(one)),
        all => {
            let items: String =
                all.iter().map(|value| format!("\n  - {}", quoted(value))).collect();
            format!("{long}:  # {source}{items}")
        }
    }
}

fn quoted(value: &str) -> String {
    let is_plain = !value.is_empty()
        && value.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
        && !matches!(value, "null" | "yes" | "no");
    if is_plain { value.to_owned() } else { Value::from(value).to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> Command {
        let server = Command::new("server")
            .arg(Arg::new("name").long("name").required(true))
            .arg(
                Arg::new("listen")
                    .long("listen")
                    .default_value("127.0.0.1:1")
                    .value_parser(clap::value_parser!(std::net::SocketAddr)),
            )
            .arg(Arg::new("member").long("member").action(ArgAction::Append).value_delimiter(';'))
            .arg(Arg::new("loud").long("loud").action(ArgAction::SetTrue))
            .arg(Arg::new("every").long("every").value_parser(api_duration::flag::period))
            .arg(Arg::new("format").long("format").value_parser(["json", "yaml"]))
            .arg(Arg::new("from-env").long("from-env").env("TRIREME_TEST_OF_CONFIG"))
            .arg(Arg::new(FLAG).long(FLAG));
        Command::new("trireme").subcommand(server).arg(Arg::new("log").long("log").global(true))
    }

    fn line(file: &Path, flags: &[&str]) -> Vec<OsString> {
        let mut line: Vec<OsString> =
            vec!["trireme".into(), "server".into(), "--config".into(), file.into()];
        line.extend(flags.iter().map(OsString::from));
        line
    }

    fn written(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        file
    }

    #[test]
    fn flags_win_over_the_file_and_the_file_over_defaults() {
        let file = written("name: m1\nlisten: 0.0.0.0:5\nmember: [a, b]\nloud: true\nlog: debug\n");
        let check = |flags: &[&str], expected: &str| {
            let shown = show(root(), line(file.path(), flags), "server").unwrap();
            assert!(shown.contains(expected), "{flags:?}: {expected:?} is not in\n{shown}");
        };
        check(&[], "name: m1  # file");
        check(&[], "listen: \"0.0.0.0:5\"  # file");
        check(&[], "member:  # file\n  - a\n  - b");
        check(&[], "log: debug  # file");
        check(&["--name", "m2"], "name: m2  # flag");
        check(&["--listen=1.2.3.4:5"], "listen: \"1.2.3.4:5\"  # flag");
        check(&["--member=c"], "member:  # flag\n  - c");
        let empty = written("");
        let shown = show(root(), line(empty.path(), &[]), "server").unwrap();
        assert!(shown.contains("listen: \"127.0.0.1:1\"  # default"), "{shown}");
        assert!(shown.contains("# name:  # missing, and required"), "{shown}");
        assert!(shown.contains("# from-env:  # not set"), "{shown}");
    }

    #[test]
    fn settings_of_a_file_are_parsed_like_flags() {
        let file = written("name: m1\nmember: [a, b]\nloud: true\n");
        let merged = merge(&root(), line(file.path(), &["--member=c"])).unwrap();
        let matches = root().try_get_matches_from(merged.line).unwrap();
        let (_, server) = matches.subcommand().unwrap();
        assert_eq!(server.get_one::<String>("name").map(String::as_str), Some("m1"));
        assert_eq!(server.get_many::<String>("member").unwrap().collect::<Vec<_>>(), ["c"]);
        assert!(server.get_flag("loud"));
    }

    #[test]
    fn a_kubelet_configuration_counts_less_than_flags_and_the_file() {
        let agent = <trireme_agent::Args as clap::Args>::augment_args(Command::new("agent"));
        let show = |file: &Path, flags: &[&str]| {
            let mut line = line(file, flags);
            line[1] = "agent".into();
            show(Command::new("trireme").subcommand(agent.clone()), line, "agent")
                .unwrap_or_else(|error| error.to_string())
        };
        let head = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n";
        let (kubelet, wrong) = (
            written(&format!("{head}maxPods: 5\nreadOnlyPort: 1\n")),
            written(&format!("{head}maxPods: many\nprot: 1")),
        );
        let own = written(&format!("max-pods: 6\nkubelet-config: {}", kubelet.path().display()));
        let with_api = written("api: old:1");
        for (file, flags, expected) in [
            (&kubelet, &[][..], "max-pods: 5  # file"),
            (&own, &[], "max-pods: 6  # file"),
            (&own, &[], "line 4: readOnlyPort: it has no effect"),
            (&kubelet, &["--max-pods=7"], "max-pods: 7  # flag"),
            (&wrong, &[], &format!("{}: line 3: maxPods: invalid digit", wrong.path().display())),
            (&with_api, &["--server=new"], "api:  # flag\n  - new"),
            (&wrong, &[], "line 4: prot: there is no such field"),
        ] {
            let shown = show(file.path(), flags);
            assert!(shown.contains(expected), "{expected:?} is not in\n{shown}");
        }
    }

    #[test]
    fn a_retired_setting_in_a_file_is_ignored_with_a_warning() {
        let file = written("ca: ca.crt\nbackend-names: [m1:6443]\n");
        let door =
            <crate::front_door::Args as clap::Args>::augment_args(Command::new("front-door"));
        let mut line = line(file.path(), &[]);
        let elsewhere = merge(&root(), line.clone()).unwrap_err().to_string();
        assert!(elsewhere.contains("backend-names: there is no such setting"), "{elsewhere}");

        line[1] = "front-door".into();
        let merged = merge(&root().subcommand(door), line).unwrap();
        assert_eq!(merged.line[2..4], ["--ca=ca.crt", "--config"]);
        let warning = "line 2: backend-names: this setting is retired, and ignored: give the names to --backend";
        assert_eq!(merged.warnings, [format!("{}: {warning}", file.path().display())]);
    }

    #[test]
    fn a_key_without_a_value_is_not_set() {
        assert_eq!(
            parse("\u{feff}member:\n#  - a\nname: m1\n").unwrap().keys().collect::<Vec<_>>(),
            ["name"]
        );
    }

    #[test]
    fn all_errors_are_told_at_once() {
        let file = written("nme: m1\nlisten: nowhere\nloud: perhaps\napi_listen: x\n");
        let error = merge(&root(), line(file.path(), &[])).unwrap_err().to_string();
        for expected in [
            "line 1: nme: there is no such setting",
            "line 2: listen: ",
            "nowhere",
            "loud: \"perhaps\" is neither",
            "(file)",
        ] {
            assert!(error.contains(expected), "{expected:?} is not in\n{error}");
        }
        let error = merge(&root(), line(file.path(), &["--every=6", "--format=xml"]))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("every: expected a duration with the unit s, m, h or d: 30s"),
            "{error}"
        );
        assert!(error.contains("format: one of json, yaml is expected: \"xml\" (flag)"), "{error}");
        let error = merge(&root(), line(file.path(), &["--listen=there"])).unwrap_err().to_string();
        assert!(error.contains("\"there\" (flag)"), "{error}");
    }

    #[test]
    fn only_the_command_itself_reads_a_file() {
        let check = |line: &str, expected: Option<usize>| {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            assert_eq!(command_of(&root(), &words).map(|(at, _)| at), expected, "{line}");
        };
        check("trireme server --name=a", Some(1));
        check("trireme --log debug server", Some(3));
        check("trireme --log=debug server", Some(2));
        check("trireme config show server", None);
        check("trireme", None);
    }

    #[test]
    fn a_file_that_is_no_mapping_is_refused() {
        for text in ["[a, b]", "name: {first: m}", "a: b: c"] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse("").unwrap().is_empty());
    }

    #[test]
    fn errors_explain_what_is_hard_to_see_in_a_file() {
        for (text, expected) in [
            ("tls-san: [a]", "it is a key of k3s: use `trireme install --san`"),
            ("name: m1\n---\nloud: true", "line 3: a second document"),
            ("name: m1\nname: m2", "line 2: key \"name\" is already set at line 1"),
            ("name:\u{a0}m1", "line 1 has a no-break space"),
            ("member:\n\t- a", "line 2 is indented with a tab"),
        ] {
            let error =
                format!("{:#}", merge(&root(), line(written(text).path(), &[])).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
