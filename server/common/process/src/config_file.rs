//! The flag that names a configuration file. `server/trireme/src/settings.rs` reads the file.

use std::path::PathBuf;

/// Names the file on every command that runs a process.
pub const FLAG: &str = "config";
/// Names the file in the environment.
pub const VARIABLE: &str = "TRIREME_CONFIG";

/// The flag, for the commands that read a file.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ConfigFile {
    /// A YAML file whose keys are the names of these flags.
    #[arg(long, env = VARIABLE, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// A suffix for an error about a YAML file, which points at a character that only looks like a
/// space. Empty if there is none.
pub fn whitespace_hint(file: &[u8]) -> String {
    let text = api_text::decode_lossy(file);
    for (number, line) in (1..).zip(text.lines()) {
        let content = line.split('#').next().unwrap_or_default();
        if content.contains(['\u{a0}', '\u{2007}', '\u{202f}']) {
            return format!(" (line {number} has a no-break space)");
        }
        if content.trim_end().trim_start_matches(' ').starts_with('\t') {
            return format!(" (line {number} is indented with a tab)");
        }
    }
    String::new()
}
