//! For `./x release`: finds the functions that a master and an agent run, and writes the linker script that puts them side by side.

mod patterns;
mod symbols;

use std::collections::HashSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use rand::distr::{Alphanumeric, SampleString};
use serde_json::json;
use tests_e2e::{Cluster, cluster};

use crate::api;
use crate::programs::{output, tell_callgrind};
use symbols::Function;

const HEAD: &str = "/* Written by `./x release`: docs/decisions/project/idle-memory-and-binary-size.md */
SECTIONS { .text : {
/* Assembly, of which the processor chooses; constructors. */
*(.text .text.startup .text.startup.*)
";
/// After the agent's functions, of which some are hot.
const HOT: &str = "/* Hot by the profile. */\n*(.text.hot.*)\n";
const TAIL: &str = "/* The rest. */\n*(.text.unlikely.*)\n*(.text.*)\n} } INSERT BEFORE .fini;\n";

/// Writes the script. `agent` is callgrind's profile of an agent.
///
/// # Errors
/// Without valgrind or readelf, and when the cluster fails.
pub async fn run(file: &Path, agent: Option<&Path>) -> Result<()> {
    let agent = agent.map(functions_in).transpose()?.unwrap_or_default();
    output("valgrind", &["--version"]).await?;
    let (binary, folder) = (cluster::binary(), tempfile::tempdir()?);
    let table = output("readelf", &["--syms", "--wide", &binary.to_string_lossy()]).await?;
    let cluster = under_callgrind(&binary, folder.path(), 3)?;
    api::load::wait_for(&cluster.client(0).await?, "/api/v1/namespaces/default/serviceaccounts/default", |_| true)
        .await?;
    let idle = functions_run(&cluster, folder.path()).await?;
    drop(cluster);
    // Three masters that slow would miss their heartbeats under load. The profile has Rust's hot code; this adds RocksDB's.
    let alone = under_callgrind(&binary, folder.path(), 1)?;
    fill_tables(&alone).await?;
    let loaded = functions_run(&alone, folder.path()).await?;

    let (mut script, mut rest) = (HEAD.to_owned(), symbols::functions(&table));
    let kilobytes = |functions: &[Function<'_>]| functions.iter().map(|function| function.bytes).sum::<u64>() / 1000;
    let (with_hot, without_hot) = (&["", "unlikely.", "hot."][..], &["", "unlikely."][..]);
    for (phase, run, groups, end) in [
        ("An agent and a master", &agent & &(&idle | &loaded), with_hot, ""),
        ("An agent alone", agent, with_hot, HOT),
        ("A master from the start until idle", idle, without_hot, ""),
        ("A master under load", loaded, without_hot, ""),
    ] {
        let before = kilobytes(&rest);
        script += &format!("/* {phase}. */\n{}{end}", patterns::take(&mut rest, &run, groups));
        println!("{phase}: {} of {before} KB", before - kilobytes(&rest));
    }
    Ok(fs::write(file, script + TAIL)?)
}

/// A cluster whose profiles go into a folder.
fn under_callgrind(binary: &Path, folder: &Path, masters: usize) -> Result<Cluster> {
    let wrapper = folder.join("trireme");
    let options = "--quiet --tool=callgrind --demangle=no --compress-strings=no --trace-children=yes --fair-sched=yes";
    let (profiles, binary) = (folder.display(), binary.display());
    fs::write(
        &wrapper,
        format!("#!/bin/sh\nexec valgrind {options} '--callgrind-out-file={profiles}/%p' '{binary}' \"$@\"\n"),
    )?;
    fs::set_permissions(&wrapper, Permissions::from_mode(0o700))?;
    Cluster::started_by(&wrapper, masters, 0, &[])
}

/// Writes 60 MB that do not compress, so that RocksDB flushes its tables and merges them.
async fn fill_tables(cluster: &Cluster) -> Result<()> {
    let (client, noise) = (cluster.client(0).await?, Alphanumeric.sample_string(&mut rand::rng(), 300_000));
    let config_map = json!({"metadata": {"generateName": "noise-"}, "data": {"noise": noise}});
    for _ in 0..200 {
        client.post("/api/v1/namespaces/default/configmaps", &config_map).await?.ok()?;
    }
    Ok(())
}

/// The symbols of what any master has run so far.
async fn functions_run(cluster: &Cluster, folder: &Path) -> Result<HashSet<String>> {
    let mut run = HashSet::new();
    for master in 1..=cluster.masters() {
        let pid = cluster.pid(&format!("m{master}"))?;
        tell_callgrind(pid, &["dump"]).await?;
        run.extend(functions_in(&folder.join(format!("{pid}.1")))?);
    }
    Ok(run)
}

/// The symbols in a profile of callgrind.
fn functions_in(profile: &Path) -> Result<HashSet<String>> {
    let profile = fs::read_to_string(profile).context("callgrind's profile")?;
    // After an apostrophe comes the depth of a recursion.
    Ok(profile.lines().filter_map(|line| line.strip_prefix("fn=")?.split('\'').next()).map(str::to_owned).collect())
}
