//! nftables, through the program `nft`.

use std::collections::BTreeSet;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use api_kinds::networking::cidr::Family;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Runs a script as one transaction.
pub async fn apply(script: &str) -> Result<()> {
    if script.is_empty() {
        return Ok(());
    }
    tracing::debug!(script, "nftables transaction");
    run(["-f", "-"], script).await.map(drop)
}

/// The families in which our table exists.
pub async fn tables() -> Result<BTreeSet<Family>> {
    let hint = "nftables cannot be used: install the package nftables (1.0.6 or newer), and run with CAP_NET_ADMIN";
    let listed = run(["list", "tables"], "").await.context(hint)?;
    let family = |line| match line {
        "table ip trireme" => Some(Family::V4),
        "table ip6 trireme" => Some(Family::V6),
        _ => None,
    };
    Ok(listed.lines().filter_map(family).collect())
}

async fn run(arguments: [&str; 2], input: &str) -> Result<String> {
    let mut command = Command::new("nft");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("starting nft")?;
    let mut stdin = child.stdin.take().context("nft has no input")?;
    let (written, output) =
        tokio::join!(async move { stdin.write_all(input.as_bytes()).await }, child.wait_with_output());
    let output = output?;
    // It quotes the line, which may have all elements of a map.
    ensure!(output.status.success(), "nft: {}: {:.500}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    written?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
