//! Slices of systemd, through `systemctl`: it needs no D-Bus, and a node calls it only when a pod starts, is resized or ends.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::files;

/// Where `systemctl set-property --runtime` keeps the properties of each unit.
const PROPERTIES: &str = "/run/systemd/system.control";

/// Sets the properties of a slice until the next boot.
pub fn set(slice: &str, properties: &[String]) -> Result<()> {
    systemctl(&["set-property", "--runtime"], slice, properties)
}

pub fn start(slice: &str) -> Result<()> {
    systemctl(&["start"], slice, &[])
}

/// Stops a slice and those in it, and forgets their properties.
pub fn remove(slice: &str) -> Result<()> {
    systemctl(&["stop"], slice, &[])?;
    let stem = slice.trim_end_matches(".slice");
    for folder in files::list(Path::new(PROPERTIES)) {
        let rest = files::name(&folder).strip_suffix(".slice.d").and_then(|name| name.strip_prefix(stem));
        if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-')) {
            files::removed(std::fs::remove_dir_all(&folder))?;
        }
    }
    Ok(())
}

fn systemctl(verb: &[&str], slice: &str, arguments: &[String]) -> Result<()> {
    let mut command = Command::new("systemctl");
    command.args(verb).args(["--", slice]).args(arguments).env_remove("NOTIFY_SOCKET");
    let output = tokio::task::block_in_place(|| command.output()).context("running systemctl")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl {} {slice} failed: {}", verb[0], complaint.trim());
    Ok(())
}
