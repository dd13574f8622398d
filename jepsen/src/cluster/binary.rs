//! The binary under test.

use std::process::Command;

use anyhow::{Context, Result};

/// A command that runs the binary for something other than a master. No bug is planted in it.
pub(crate) fn command() -> Command {
    let mut command = Command::new(tests_e2e::cluster::binary());
    command.env(planted_bugs::VARIABLE, "none");
    command
}

/// Whether the binary serves etcd's API.
///
/// # Errors
/// When it cannot be run.
pub fn serves_etcd() -> Result<bool> {
    let output = command().args(["server", "--help"]).output();
    let binary = tests_e2e::cluster::binary();
    let output =
        output.with_context(|| format!("running {}; ./x chaos builds it", binary.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).contains("--etcd-listen"))
}
