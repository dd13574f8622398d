//! Keeps the disk from filling: rotates logs, and removes unused images and released local volumes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api_types::View;
use api_types::core::ImageVolumeSource;

use super::deleted_volumes;
use crate::context::Context;
use crate::host::clock::now_us;
use crate::host::machine;
use crate::logs;

/// Between two rounds: a container that only prints overshoots its log's size by some times, not hundreds.
const PERIOD: Duration = Duration::from_secs(2);
/// Between two collections of images, and so the least time for which a removed image was unused: the kubelet's.
const IMAGE_PERIOD: Duration = Duration::from_secs(120);

pub async fn run(context: Arc<Context>) {
    let (mut collections, mut unused) = (tokio::time::interval(IMAGE_PERIOD), Vec::new());
    let mut timers = deleted_volumes::DeletionTimers::default();
    loop {
        let outcome = tokio::select! {
            _ = collections.tick() => collect_images(&context, &mut unused).await,
            () = tokio::time::sleep(PERIOD) => rotate_logs(&context).await.and(deleted_volumes::collect(&context, &mut timers).await),
        };
        if let Err(error) = outcome {
            tracing::warn!("housekeeping: {error:#}");
        }
    }
}

async fn rotate_logs(context: &Context) -> Result<()> {
    let mut outcome = Ok(());
    for handle in context.pods.active() {
        for instance in handle.report().observed.instances.iter().filter(|instance| instance.alive()) {
            let log = context.dirs(&handle.pod()).log(&instance.name, instance.attempt);
            match log.metadata() {
                Ok(file) if file.len() < context.flags.container_log_max_size.value().unsigned_abs() => continue,
                Ok(_) => tokio::task::spawn_blocking(move || logs::rotate(&log, now_us())).await??,
                // An earlier rotation was interrupted.
                Err(_) => {}
            }
            outcome = context.runtime.reopen_log(&instance.id).await.and(outcome);
        }
    }
    outcome
}

/// The ids of images that no pod uses and that can be pulled again, the largest first.
pub async fn unused_images(context: &Context) -> Result<Vec<String>> {
    let mut used: BTreeSet<_> =
        context.runtime.containers(None).await?.into_iter().map(|container| container.image_ref).collect();
    for pod in context.pods.active().iter().map(|handle| handle.pod()) {
        for name in pod.spec().volumes().iter().filter_map(|volume| volume.image().text(ImageVolumeSource::REFERENCE)) {
            used.extend(context.runtime.image(name).await?.map(|image| image.id));
        }
    }
    let mut images = context.runtime.images().await?;
    // An imported image has no digest of a repository.
    images.retain(|image| {
        !image.pinned
            && !image.repo_digests.is_empty()
            && !image.repo_digests.iter().chain([&image.id]).any(|name| used.contains(name))
    });
    images.sort_by_key(|image| Reverse(image.size));
    Ok(images.into_iter().map(|image| image.id).collect())
}

/// Removes images that were `unused` at the last collection too, while their disk is too full.
async fn collect_images(context: &Context, unused: &mut Vec<String>) -> Result<()> {
    let (folder, before) =
        (context.runtime.image_folder().await?, std::mem::replace(unused, unused_images(context).await?));
    for id in unused.iter().filter(|id| before.contains(id)) {
        let (disk, _) = machine::disk(Path::new(&folder));
        if disk.used() > disk.capacity / 100 * i64::from(context.flags.image_gc_high_threshold) {
            context.runtime.remove_image(id).await?;
        }
    }
    context.pull_records.forget_removed(&context.runtime).await
}
