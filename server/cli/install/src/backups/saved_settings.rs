//! The settings of a lost master, as the flags of the installation that replaces it.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::{Context, Result};
use api_json::Value;
use api_schema::yaml::{self, PlainScalars};
use serde::Deserialize;
use trireme_process::say;

use crate::args::Args;
use crate::layout::{BACKUPS, Settings, SharedSettings};
use crate::settings::FIXED;

/// Settings that describe a machine, and not its cluster.
const OF_MACHINE: [&str; 8] =
    ["data-dir", "leader-priority", "manifests", "member-list-dir", "node-labels", "peer", "replica", "root-dir"];

/// The part of `installation.json` that a restore uses.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SavedInstallation {
    address: Option<IpAddr>,
    shared: SharedSettings,
    node_settings: Settings,
    kubelet_kubeconfig: Option<String>,
}

/// Adds the settings in `directory` to the flags. Those that the user has given count more.
pub(super) fn apply(directory: &Path, address: IpAddr, args: &mut Args) -> Result<()> {
    let read = |name: &str| fs::read(directory.join(name)).unwrap_or_else(|_| b"{}".to_vec());
    let saved: SavedInstallation =
        api_json::from_slice(&read("installation.json")).context("the backup's installation.json")?;
    let mut server = parse(&read("server.yaml")).context("the backup's server.yaml")?;
    let ranges = |key: &str, shared: &Vec<String>| {
        let texts = server.get(key).unwrap_or(shared).iter().flat_map(|text| text.split(','));
        texts.map(str::parse).collect::<Result<Vec<_>, _>>().with_context(|| format!("the backup's {key}"))
    };
    args.cluster_cidr = ranges("cluster-cidr", &saved.shared.cluster_cidr)?;
    args.service_cluster_ip_range = ranges("service-cluster-ip-range", &saved.shared.service_cluster_ip_range)?;
    let configured = server.get("virtual-address").and_then(|values| values.last()?.parse().ok());
    args.virtual_address = args.virtual_address.or(configured).or(saved.shared.virtual_address);
    args.names.retain(|name| !saved.shared.names.contains(name));
    args.names.splice(..0, saved.shared.names);
    for url in server.get_mut("etcd-listen").into_iter().flatten() {
        if let Some((scheme, socket)) = url.split_once("://")
            && let Ok(socket) = socket.parse::<SocketAddr>()
            && Some(socket.ip()) == saved.address
        {
            *url = format!("{scheme}://{}", SocketAddr::new(address, socket.port()));
        }
    }
    if let Some(location) = server.remove("backup-to").and_then(|mut values| values.pop()).filter(|it| it != BACKUPS) {
        if location.contains("://") || Path::new(&location).is_dir() {
            server.insert("backup-to".to_owned(), vec![location]);
        } else {
            say!("warning: this machine has no {location}, so the setting backup-to is not restored");
        }
    }
    add(&mut args.server_settings, server);
    // Those of a replaced kubelet name its runtime and its files.
    if saved.kubelet_kubeconfig.is_none() {
        add(&mut args.node_settings, saved.node_settings);
    }
    Ok(())
}

fn add(given: &mut Vec<(String, String)>, saved: Settings) {
    for (key, values) in saved {
        let is_left_out = FIXED.contains(&key.as_str()) || OF_MACHINE.contains(&key.as_str());
        if !is_left_out && given.iter().all(|(own, _)| *own != key) {
            given.extend(values.into_iter().map(|value| (key.clone(), value)));
        }
    }
}

fn parse(text: &[u8]) -> Result<Settings> {
    let Value::Object(keys) = yaml::read(text, PlainScalars::Text).map_err(anyhow::Error::msg)?.value else {
        return Ok(Settings::new());
    };
    let words = |value: &Value| {
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    Ok(keys.into_iter().map(|(key, value)| (key.to_string(), words(&value))).collect())
}
