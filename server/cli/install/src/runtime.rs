//! The programs that a node needs: those of `--runtime-dir`, the machine's own, or the
//! distribution's packages.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use trireme_kubelet::is_installed;

use crate::args::Args;
use crate::layout::{Installation, LIB};
use crate::steps::{Steps, output};

/// Each program, and its package. All but the first are only for the agent's own containerd.
const PROGRAMS: [(&str, &str); 4] =
    [("nft", "nftables"), ("containerd", "containerd"), ("ctr", "containerd"), ("runc", "runc")];
/// containerd starts every pod through this program, which comes in the same package.
const SHIM: &str = "containerd-shim-runc-v2";
/// The oldest nft with which the node's rules were loaded.
const NFT_MIN: [u32; 3] = [0, 9, 8];

/// A new Ubuntu machine updates itself, and holds dpkg's lock for minutes.
const APT_LOCK_WAIT: &str = "--option=DPkg::Lock::Timeout=600";

struct PackageManager {
    program: &'static str,
    install_arguments: &'static [&'static str],
    /// A command that removes packages only if no other package needs them.
    remove_command: &'static [&'static str],
}

const MANAGERS: [PackageManager; 3] = [
    PackageManager {
        program: "apt-get",
        install_arguments: &["install", "--yes", "--no-install-recommends", APT_LOCK_WAIT],
        remove_command: &["dpkg", "--purge"],
    },
    PackageManager {
        program: "dnf",
        install_arguments: &["install", "--assumeyes"],
        remove_command: &["rpm", "--erase"],
    },
    PackageManager {
        program: "zypper",
        install_arguments: &["--non-interactive", "install"],
        remove_command: &["rpm", "--erase"],
    },
];

fn own_dir() -> PathBuf {
    Path::new(LIB).join("runtime")
}

/// `PATH` of the agent, when the installation has a runtime of its own.
pub fn search_path() -> Option<String> {
    let system = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    own_dir().exists().then(|| format!("{}/bin:{system}", own_dir().display()))
}

/// The lines of the node's unit for such a runtime. They change with each copy, so that the node is
/// restarted.
pub fn unit_settings() -> String {
    let copied_s = fs::metadata(own_dir().join("bin")).map_or(0, |directory| directory.mtime());
    search_path()
        .map(|path| format!("# Copied at {copied_s}.\nEnvironment=PATH={path}\n"))
        .unwrap_or_default()
}

/// The program that the node would run. `su` leaves the administrator's directories out of `PATH`.
fn find(name: &str) -> Option<PathBuf> {
    let system = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"].map(PathBuf::from);
    [own_dir().join("bin")]
        .into_iter()
        .chain(system)
        .map(|place| place.join(name))
        .find(|file| file.is_file())
}

impl Installation {
    fn needed_programs(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let count = if self.node_settings.contains_key("container-runtime-endpoint") {
            1
        } else {
            PROGRAMS.len()
        };
        PROGRAMS.into_iter().take(count)
    }

    /// The programs that the node lacks, each with its package.
    pub fn missing_programs(&self) -> Vec<(&'static str, &'static str)> {
        let is_suse = manager().is_some_and(|manager| manager.program == "zypper");
        let missing = self.needed_programs().filter(|(name, _)| find(name).is_none());
        missing
            .map(|(name, package)| {
                (name, if is_suse && name == "ctr" { "containerd-ctr" } else { package })
            })
            .collect()
    }
}

fn manager() -> Option<PackageManager> {
    MANAGERS.into_iter().find(|manager| is_installed(manager.program))
}

pub fn check(args: &Args, installation: &Installation) -> Result<()> {
    let mut names: Vec<&str> =
        installation.missing_programs().into_iter().map(|(name, _)| name).collect();
    match &args.runtime_dir {
        Some(directory) => {
            let bin = directory.join("bin");
            let has = |name: &str| bin.join(name).is_file();
            names.retain(|name| !has(name));
            ensure!(names.is_empty(), "{} lacks {}", bin.display(), names.join(", "));
            ensure!(
                PROGRAMS.iter().any(|(name, _)| has(name)),
                "{} has none of {}",
                bin.display(),
                PROGRAMS.map(|(name, _)| name).join(", ")
            );
            // They replace programs that work.
            for (name, _) in installation.needed_programs().filter(|(name, _)| has(name)) {
                output(&[&bin.join(name).to_string_lossy(), "--version"])?;
            }
            if has(SHIM) && installation.needed_programs().any(|(name, _)| name == "containerd") {
                output(&[&bin.join(SHIM).to_string_lossy(), "-v"])?;
            }
        }
        None => ensure!(
            names.is_empty() || manager().is_some(),
            "install {}, or give --runtime-dir",
            names.join(", ")
        ),
    }

    let given = args
        .runtime_dir
        .as_ref()
        .map(|directory| directory.join("bin/nft"))
        .filter(|file| file.is_file());
    given.or_else(|| find("nft")).map_or(Ok(()), |nft| check_nft(&nft))
}

fn check_nft(program: &Path) -> Result<()> {
    let version = output(&[&program.to_string_lossy(), "--version"])?;
    let numbers = version
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|number| number.parse::<u32>().ok());
    let least = NFT_MIN.map(|number| number.to_string()).join(".");
    ensure!(
        numbers.ge(NFT_MIN),
        "{} is too old: install nft {least} or later, or give --runtime-dir",
        version.trim()
    );
    Ok(())
}

/// Whether the installation has the programs and libraries of this `--runtime-dir`.
pub fn is_in_place(directory: &Path) -> bool {
    is_copied(directory, &own_dir())
}

/// Links are not followed, because they are copied as links.
fn is_copied(directory: &Path, copy: &Path) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().all(|entry| {
        let (from, to) = (entry.path(), copy.join(entry.file_name()));
        match fs::read_link(&from) {
            Ok(target) => fs::read_link(&to).is_ok_and(|copied| copied == target),
            Err(_) if from.is_dir() => is_copied(&from, &to),
            Err(_) => fs::read(&from).ok() == fs::read(&to).ok(),
        }
    })
}

fn copy(steps: &Steps, directory: &Path) -> Result<()> {
    if is_in_place(directory) {
        return Ok(());
    }

    let from = format!("{}/.", std::path::absolute(directory)?.display());
    let to = own_dir().display().to_string();
    steps.run(&["mkdir", "-p", &to])?;
    // A running program cannot be overwritten.
    steps.run(&[
        "cp",
        "--recursive",
        "--preserve=mode",
        "--remove-destination",
        "--no-target-directory",
        &from,
        &to,
    ])
}

pub fn install(steps: &Steps, args: &Args, installation: &mut Installation) -> Result<()> {
    if let Some(directory) = &args.runtime_dir {
        return copy(steps, directory);
    }

    let mut packages: Vec<&str> =
        installation.missing_programs().into_iter().map(|(_, package)| package).collect();
    packages.dedup();
    if packages.is_empty() {
        return Ok(());
    }

    let manager = manager().context("there is no package manager: give --runtime-dir")?;
    let line = [&[manager.program], manager.install_arguments, &packages].concat();
    let installed = steps.run(&line).or_else(|error| match manager.program {
        // A new machine has no lists of packages.
        "apt-get" => steps.run(&["apt-get", "update"]).and_then(|()| steps.run(&line)),
        _ => Err(error),
    });
    // RHEL and its rebuilds have no containerd.
    installed.with_context(|| {
        format!("install {} in another way, or give --runtime-dir", packages.join(", "))
    })?;

    installation.packages.extend(packages.iter().map(|package| (*package).to_owned()));
    steps.save(installation)?;

    find("nft").map_or(Ok(()), |nft| check_nft(&nft))?;
    // The agent runs a containerd of its own.
    if packages.contains(&"containerd") {
        steps.run(&["systemctl", "disable", "--now", "containerd"])
    } else {
        Ok(())
    }
}

/// Fails, and removes none, when another package has come to need one of them.
pub fn remove_packages(steps: &Steps, installation: &Installation) -> Result<()> {
    let packages: Vec<&str> = installation.packages.iter().map(String::as_str).collect();
    match manager() {
        Some(manager) if !packages.is_empty() => {
            steps.run(&[manager.remove_command, &packages].concat())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_copy_has_every_file_and_the_same_links() {
        let root = tempfile::tempdir().unwrap();
        let [given, copy] = ["given", "far/copy"].map(|name| root.path().join(name));
        fs::write(root.path().join("outside"), "only beside the original").unwrap();
        for directory in [&given, &copy] {
            fs::create_dir_all(directory.join("lib")).unwrap();
            fs::write(directory.join("lib/nft"), "1").unwrap();
            symlink("../outside", directory.join("out")).unwrap();
            symlink(".", directory.join("usr")).unwrap();
        }
        assert!(is_copied(&given, &copy));
        fs::write(given.join("lib/nft"), "2").unwrap();
        assert!(!is_copied(&given, &copy));
    }
}
