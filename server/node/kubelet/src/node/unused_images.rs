//! The images that the reclaimer may remove, each with the time since its last use.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use server_pod_planner::policy::reclaim::{Candidate, Class};
use server_pod_planner::spec::containers;
use tokio::time::timeout;

use crate::containerd::PAUSE_IMAGE;
use crate::context::Context;

/// For the agent to read the archives that it finds at its start. An eviction waits no longer than
/// for a pod's release.
const ARCHIVES_LIMIT: Duration = Duration::from_secs(30);

/// The images that neither a pod, nor the runtime, nor an archive has. Records the use of the
/// others.
pub async fn list(context: &Context) -> Result<Vec<Candidate>> {
    if context.archived_images.lock().is_none() {
        let _ =
            timeout(ARCHIVES_LIMIT, context.awaits_archives.subscribe().wait_for(|awaits| !awaits))
                .await;
    }
    let images = context.runtime.images().await?;
    let used = used(context).await?;

    let now = Instant::now();
    let archived = context.archived_images.lock();
    let mut uses = context.image_uses.lock();
    let earlier_uses = std::mem::take(&mut *uses);
    let mut candidates = Vec::new();
    for image in images {
        let is_used = image.repo_digests.iter().chain([&image.id]).any(|name| used.contains(name));
        let last_use =
            if is_used { now } else { earlier_uses.get(&image.id).copied().unwrap_or(now) };
        uses.insert(image.id.clone(), last_use);

        // An imported image has no digest of a repository.
        let class =
            if image.repo_digests.is_empty() { Class::ImportedImage } else { Class::PulledImage };
        let is_archived =
            archived.as_ref().map_or(class == Class::ImportedImage, |ids| ids.contains(&image.id));
        // containerd 1.6 does not pin the pause image.
        let is_pinned = image.pinned || image.repo_tags.iter().any(|tag| tag == PAUSE_IMAGE);
        if !is_used && !is_archived && !is_pinned {
            let name = image
                .repo_tags
                .iter()
                .chain(&image.repo_digests)
                .next()
                .unwrap_or(&image.id)
                .clone();
            candidates.push(Candidate {
                class,
                id: image.id,
                name,
                idle: now.saturating_duration_since(last_use),
            });
        }
    }
    Ok(candidates)
}

/// The ids or digests of the images of all containers, of containers that pods have yet to start,
/// and of image volumes.
async fn used(context: &Context) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for pod in context.pods.active().iter().map(|handle| handle.pod()) {
        names.extend(containers::all(&pod).map(|container| container.spec.image().to_owned()));
        names.extend(
            pod.spec().volumes().iter().map(|volume| volume.image().reference().to_owned()),
        );
    }
    names.remove("");

    let mut used = BTreeSet::new();
    for name in names {
        // A name that the runtime refuses must not stop the reclaimer. A runtime that is down fails
        // the next call too.
        if let Ok(Some(image)) = context.runtime.image(&name).await {
            used.insert(image.id);
        }
    }
    used.extend(
        context.runtime.containers(None).await?.into_iter().map(|container| container.image_ref),
    );
    Ok(used)
}
