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
