//! The folders of deleted local volumes. They are kept for a time, so that `trireme undo` brings a claim back with its data.
//!
//! The provisioner names each in an annotation of the Node, with the time of the deletion, and removes the annotation when the
//! volume is created again. A folder stays where it is meanwhile. One that is in use when its time is over stays for good.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use api_types::core::Node;
use api_types::{View, time, typed};

use crate::context::Context;
use crate::host::clock::now_us;
use crate::host::{files, machine, mounts};

/// The prefix of the Node's annotations that name deleted volumes.
const RELEASED: &str = "released.trireme.io/";
/// At most so many are kept. Each adds 90 bytes to the Node, whose annotations may have 256 KiB.
const MOST: usize = 256;

/// Removes the folders that are too old or too many, or for which the disk has no room.
pub async fn collect(context: &Context) -> Result<()> {
    let flags = &context.flags;
    let is_due = |deleted: &[(i64, &str)]| {
        let (disk, _) = machine::disk(&flags.local_volumes_dir());
        let is_full =
            disk.used().saturating_mul(100) > disk.capacity.saturating_mul(flags.deleted_volumes_high_threshold.into());
        is_full || is_oldest_expired(deleted, now_us(), flags.keep_deleted_volumes)
    };
    while remove_oldest_if(context, &is_due).await? {}
    Ok(())
}

/// Removes the oldest folder, however young it is. Tells whether there was one.
pub async fn remove_oldest(context: &Context) -> Result<bool> {
    remove_oldest_if(context, &|_| true).await
}

async fn remove_oldest_if(context: &Context, is_due: &(impl Fn(&[(i64, &str)]) -> bool + Sync)) -> Result<bool> {
    let due = |node: &Node| {
        let deleted = deleted(node);
        deleted.first().filter(|_| is_due(&deleted)).map(|(_, name)| (*name).to_owned())
    };
    if due(&context.node()).is_none() {
        return Ok(false);
    }
    // The cached Node may not show yet that the volume is back.
    let Some(name) = due(Node::of(&context.client.get(&context.node_path()).await?)) else { return Ok(false) };
    let folders = files::list(&context.flags.local_volumes_dir());
    if let Some(folder) = folders.into_iter().find(|folder| files::name(folder) == name) {
        if is_in_use(context, &folder).await? {
            tracing::warn!("the deleted volume {} is in use, so it stays until you remove it", folder.display());
        } else {
            tracing::info!("erasing the deleted volume {}", folder.display());
            mounts::remove_tree(folder).await?;
        }
    }
    let patch = typed!(Node { metadata: { annotations: { format!("{RELEASED}{name}") => null } } });
    context.client.merge(&context.node_path(), patch.json()).await?;
    Ok(true)
}

/// Whether a pod names the folder, or any process has it mounted.
async fn is_in_use(context: &Context, folder: &Path) -> Result<bool> {
    for pod in context.pods.active().iter().map(|handle| handle.pod()) {
        if pod.spec().volumes().iter().any(|volume| Path::new(volume.host_path().path()).starts_with(folder)) {
            return Ok(true);
        }
    }
    let name = files::name(folder).to_owned();
    Ok(tokio::task::spawn_blocking(move || mounts::is_bind_source(&name)).await?)
}

/// The time of deletion and the name of each deleted volume, the oldest first. One without a time counts as very old.
fn deleted(node: &Node) -> Vec<(i64, &str)> {
    let annotations = node.metadata().annotations().iter();
    let mut deleted: Vec<_> =
        annotations.filter_map(|(key, at)| Some((time::parse(at).unwrap_or(0), key.strip_prefix(RELEASED)?))).collect();
    deleted.sort_unstable();
    deleted
}

fn is_oldest_expired(deleted: &[(i64, &str)], now_us: i64, keep: Duration) -> bool {
    let age = |at_us: i64| Duration::from_micros(now_us.saturating_sub(at_us).max(0).unsigned_abs());
    deleted.len() > MOST || deleted.first().is_some_and(|(at_us, _)| age(*at_us) >= keep)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_volume_goes_when_its_time_is_over() {
        let now_us = time::parse("2026-01-02T12:00:00Z").unwrap();
        let check = |times: &[&str], hours: u64| {
            let mut node = typed!(Node { metadata: { annotations: { "other" => "" } } });
            for (number, at) in times.iter().enumerate() {
                node.metadata_mut().annotations_mut().insert(format!("{RELEASED}v{number}"), *at);
            }
            let deleted = deleted(&node);
            is_oldest_expired(&deleted, now_us, Duration::from_hours(hours)).then(|| deleted[0].1.to_owned())
        };
        let (young, old, future) = ("2026-01-02T11:00:00Z", "2026-01-01T12:00:00Z", "2026-01-02T12:00:05Z");
        assert_eq!(check(&[], 0), None);
        assert_eq!(check(&[young, future], 24), None);
        assert_eq!(check(&[young, old], 24).as_deref(), Some("v1"));
        assert_eq!(check(&[young, ""], 24).as_deref(), Some("v1"));
        assert_eq!(check(&[future], 0).as_deref(), Some("v0"));
        assert_eq!(check(&[young; MOST], 24), None);
        assert_eq!(check(&[young; MOST + 1], 24).as_deref(), Some("v0"));
    }
}
