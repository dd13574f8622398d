//! Other programs that the benchmarks ask.

use std::fmt::Display;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

/// What a program prints.
pub(crate) async fn output(program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(args)
        .output()
        .await
        .with_context(|| format!("running {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Gives a command to callgrind in a running process, and waits until it is done.
pub(crate) async fn tell_callgrind(pid: impl Display, words: &[&str]) -> Result<()> {
    output("vgdb", &[&[&*format!("--pid={pid}"), "--max-invoke-ms=0"], words].concat())
        .await
        .map(drop)
}
