//! The folders of deleted local volumes. They are kept for a time, so that `trireme undo` brings a claim back with its data.
//!
//! The provisioner names each in an annotation of the Node, with the time of the deletion, and removes the annotation when the
//! volume is created again. A folder stays where it is meanwhile. One that is in use when its time is over stays for good.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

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

/// When this process first saw each deletion. A volume's time must also be over by the monotonic clock, so that a wall clock
/// that is ahead erases nothing. A restart of the agent keeps volumes longer, within the limits on their number and on the disk.
#[derive(Default)]
pub struct DeletionTimers(BTreeMap<(i64, String), Instant>);

impl DeletionTimers {
    fn update(&mut self, node: &Node, now: Instant) {
        let known = std::mem::take(&mut self.0);
        for (at_us, name) in deleted(node) {
            let deletion = (at_us, name.to_owned());
            let since = known.get(&deletion).copied().unwrap_or(now);
            self.0.insert(deletion, since);
        }
    }

    fn is_oldest_expired(&self, node: &Node, now: Instant, now_us: i64, keep: Duration) -> bool {
        let deleted = deleted(node);
        let Some(&(at_us, name)) = deleted.first() else { return false };
        let age = Duration::from_micros(now_us.saturating_sub(at_us).max(0).unsigned_abs());
        let waited = self.0.get(&(at_us, name.to_owned())).map_or(Duration::ZERO, |since| now - *since);
        // No deletion precedes its Node: an administrator has written that time, to free the space.
        let is_backdated = Some(at_us) < node.metadata().creation_timestamp().us();
        deleted.len() > MOST || (age >= keep && (waited >= keep || is_backdated))
    }
}

/// Removes the folders that are too old or too many, or for which the disk has no room.
pub async fn collect(context: &Context, timers: &mut DeletionTimers) -> Result<()> {
    timers.update(&context.node(), Instant::now());
    let flags = &context.flags;
    let is_due = |node: &Node| {
        let (disk, _) = machine::disk(&flags.local_volumes_dir());
        let is_full =
            disk.used().saturating_mul(100) > disk.capacity.saturating_mul(flags.deleted_volumes_high_threshold.into());
        is_full || timers.is_oldest_expired(node, Instant::now(), now_us(), flags.keep_deleted_volumes)
    };
    while remove_oldest_if(context, &is_due).await? {}
    Ok(())
}

/// Removes the oldest folder, however young it is. Tells whether there was one.
pub async fn remove_oldest(context: &Context) -> Result<bool> {
    remove_oldest_if(context, &|_| true).await
}

async fn remove_oldest_if(context: &Context, is_due: &(impl Fn(&Node) -> bool + Sync)) -> Result<bool> {
    let due = |node: &Node| {
        let (_, name) = *deleted(node).first()?;
        is_due(node).then(|| name.to_owned())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_ahead_expires_no_volume() {
        let next_year_us = time::parse("2027-01-01T00:00:00Z").unwrap();
        let start = Instant::now();
        let mut timers = DeletionTimers::default();
        for (hours, deleted_at, is_expired) in [
            (0, "2026-01-02T00:00:00Z", false),
            (23, "2026-01-02T00:00:00Z", false),
            (24, "2026-01-02T00:00:00Z", true),
            // Restored and deleted again; then backdated.
            (25, "2026-01-03T01:00:00Z", false),
            (26, "2020-01-01T00:00:00Z", true),
        ] {
            let node = Node::from_json(api_json::json!({"metadata": {
                "creationTimestamp": "2026-01-01T00:00:00Z",
                "annotations": {"released.trireme.io/v": deleted_at},
            }}));
            let now = start + Duration::from_hours(hours);
            timers.update(&node, now);
            assert_eq!(
                timers.is_oldest_expired(&node, now, next_year_us, Duration::from_hours(24)),
                is_expired,
                "{hours}"
            );
        }
    }

    #[test]
    fn the_oldest_volume_goes_when_its_time_is_over() {
        let now_us = time::parse("2026-01-02T12:00:00Z").unwrap();
        let check = |times: &[&str], hours: u64| {
            let mut node = typed!(Node { metadata: { annotations: { "other" => "" } } });
            for (number, at) in times.iter().enumerate() {
                node.metadata_mut().annotations_mut().insert(format!("{RELEASED}v{number}"), *at);
            }
            let keep = Duration::from_hours(hours);
            let start = Instant::now();
            let mut timers = DeletionTimers::default();
            timers.update(&node, start);
            timers.is_oldest_expired(&node, start + keep, now_us, keep).then(|| deleted(&node)[0].1.to_owned())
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
