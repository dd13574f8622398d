//! The programs that a node needs: the machine's own, those of `--runtime-dir`, or the distribution's packages.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use server_kubelet::is_installed;

use crate::args::Args;
use crate::layout::{Installation, LIB};
use crate::steps::Steps;

/// Each program, and its package. Those after the first are for the agent's own containerd.
const PROGRAMS: [(&str, &str); 4] =
    [("nft", "nftables"), ("containerd", "containerd"), ("ctr", "containerd"), ("runc", "runc")];

/// How a package manager installs, and how it removes packages that no other needs.
const MANAGERS: [(&[&str], &[&str]); 3] = [
    (&["apt-get", "install", "--yes", "--no-install-recommends"], &["dpkg", "--purge"]),
    (&["dnf", "install", "--assumeyes"], &["rpm", "--erase"]),
    (&["zypper", "--non-interactive", "install"], &["rpm", "--erase"]),
];

fn own_dir() -> PathBuf {
    Path::new(LIB).join("runtime")
}

/// `PATH` of the agent, when the installation has a runtime of its own.
pub fn search_path() -> Option<String> {
    let system = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    own_dir().exists().then(|| format!("{}/bin:{system}", own_dir().display()))
}

fn missing(installation: &Installation) -> Vec<(&'static str, &'static str)> {
    let count = if installation.node_settings.contains_key("container-runtime-endpoint") { 1 } else { PROGRAMS.len() };
    // `su` leaves the administrator's directories out of `PATH`.
    let places = [
        own_dir().join("bin"),
        "/usr/local/sbin".into(),
        "/usr/sbin".into(),
        "/usr/local/bin".into(),
        "/usr/bin".into(),
    ];
    PROGRAMS.into_iter().take(count).filter(|(name, _)| !places.iter().any(|it| it.join(name).is_file())).collect()
}

fn manager() -> Option<(&'static [&'static str], &'static [&'static str])> {
    MANAGERS.into_iter().find(|(install, _)| is_installed(install[0]))
}

pub fn check(args: &Args, installation: &Installation) -> Result<()> {
    let mut names: Vec<&str> = missing(installation).into_iter().map(|(name, _)| name).collect();
    match &args.runtime_dir {
        Some(directory) => {
            names.retain(|name| !directory.join("bin").join(name).is_file());
            ensure!(names.is_empty(), "{}/bin lacks {}", directory.display(), names.join(", "));
        }
        None => ensure!(names.is_empty() || manager().is_some(), "install {}, or give --runtime-dir", names.join(", ")),
    }
    Ok(())
}

pub fn install(steps: &Steps, args: &Args, installation: &mut Installation) -> Result<()> {
    let mut packages: Vec<&str> = missing(installation).into_iter().map(|(_, package)| package).collect();
    packages.dedup();
    if packages.is_empty() {
        return Ok(());
    }
    if let Some(directory) = &args.runtime_dir {
        let (from, to) = (std::path::absolute(directory)?.display().to_string(), own_dir().display().to_string());
        steps.run(&["mkdir", "-p", &to])?;
        return steps.run(&[
            "cp",
            "--recursive",
            "--preserve=mode",
            "--no-target-directory",
            &format!("{from}/."),
            &to,
        ]);
    }
    let (install, _) = manager().context("there is no package manager: give --runtime-dir")?;
    let line = [install, &packages].concat();
    steps.run(&line).or_else(|error| match install[0] {
        // A new machine has no lists of packages.
        "apt-get" => steps.run(&["apt-get", "update"]).and_then(|()| steps.run(&line)),
        _ => Err(error),
    })?;
    installation.packages.extend(packages.iter().map(|package| (*package).to_owned()));
    steps.save(installation)?;
    // The agent runs a containerd of its own.
    if packages.contains(&"containerd") { steps.run(&["systemctl", "disable", "--now", "containerd"]) } else { Ok(()) }
}

/// Fails, and removes none, when another package has come to need one of them.
pub fn remove_packages(steps: &Steps, installation: &Installation) -> Result<()> {
    let packages: Vec<&str> = installation.packages.iter().map(String::as_str).collect();
    match manager() {
        Some((_, remove)) if !packages.is_empty() => steps.run(&[remove, &packages].concat()),
        _ => Ok(()),
    }
}
