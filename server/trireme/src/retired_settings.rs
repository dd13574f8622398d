//! The settings that an earlier release had, and this one lacks.
//!
//! Configuration files, the settings in backups and the environments of units outlast a release. A
//! key of this list in them is ignored with a warning, where any other unknown key is an error.
//! Remove no row.

/// A setting without effect.
pub struct RetiredSetting {
    command: &'static str,
    /// The key in a configuration file.
    pub key: &'static str,
    /// Its environment variable, if it had one.
    pub variable: Option<&'static str>,
    /// What the user does instead.
    advice: &'static str,
}

const ALL: &[RetiredSetting] = &[RetiredSetting {
    command: "front-door",
    key: "backend-names",
    variable: Some("TRIREME_BACKEND_NAMES"),
    advice: "give the names to --backend",
}];

/// The retired settings of a command.
pub fn of(command: &str) -> impl Iterator<Item = &'static RetiredSetting> {
    ALL.iter().filter(move |setting| setting.command == command)
}

impl RetiredSetting {
    /// The warning about this setting at a place: a file's line, or a variable.
    pub fn warning(&self, place: &str) -> String {
        format!("{place}: this setting is retired, and ignored: {}", self.advice)
    }
}
