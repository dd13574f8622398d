//! The plugin's files in the runtime's folders. With them, the runtime reports that the network is ready.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use api_json::json;

use super::call::VERSION;
use crate::run_dir::{unless_missing, write_atomically};

const CONFIGURATION: &str = "10-trireme.conflist";
const PLUGIN: &str = "trireme";

pub fn install((configurations, plugins): &(PathBuf, PathBuf)) -> Result<()> {
    link_plugins(plugins).with_context(|| format!("installing the CNI plugin in {}", plugins.display()))?;
    let plugin = json!({"type": PLUGIN, "capabilities": {"portMappings": true}});
    let list = json!({"cniVersion": VERSION, "name": "trireme", "plugins": [plugin]});
    fs::create_dir_all(configurations).with_context(|| format!("making {}", configurations.display()))?;
    write_atomically(&configurations.join(CONFIGURATION), list.to_string().as_bytes())
}

fn link_plugins(folder: &Path) -> std::io::Result<()> {
    let (new, loopback) = (folder.join(".trireme"), folder.join("loopback"));
    fs::create_dir_all(folder)?;
    unless_missing(fs::remove_file(&new))?;
    symlink(std::env::current_exe()?, &new)?;
    fs::rename(new, folder.join(PLUGIN))?;
    if loopback.symlink_metadata().is_ok() { Ok(()) } else { symlink(PLUGIN, loopback) }
}

pub fn remove((configurations, plugins): &(PathBuf, PathBuf)) -> Result<()> {
    let loopback =
        Some(plugins.join("loopback")).filter(|file| file.read_link().is_ok_and(|to| to == Path::new(PLUGIN)));
    for file in [configurations.join(CONFIGURATION), plugins.join(PLUGIN)].into_iter().chain(loopback) {
        unless_missing(fs::remove_file(&file)).with_context(|| format!("removing {}", file.display()))?;
    }
    Ok(())
}
