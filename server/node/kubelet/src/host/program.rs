//! Runs programs of the machine.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::flags::Flags;

/// Runs a command to its end. The error has what it printed.
pub async fn run(command: &mut Command) -> Result<()> {
    let name = command.as_std().get_program().display().to_string();
    let output =
        command.kill_on_drop(true).output().await.with_context(|| format!("running {name}"))?;
    ensure!(
        output.status.success(),
        "{name} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

/// containerd's command line, for what CRI lacks.
pub fn ctr(flags: &Flags) -> Command {
    let mut ctr = Command::new("ctr");
    ctr.arg("--address").arg(flags.runtime_socket()).args(["--namespace", "k8s.io"]);
    ctr
}

/// Whether a program is in `PATH`.
pub fn is_installed(name: &str) -> bool {
    find(name).is_some()
}

/// The file of a program in `PATH`.
pub fn find(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join(name))
        .find(|file| file.is_file())
}
