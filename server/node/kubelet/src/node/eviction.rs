//! The eviction manager: measures the machine and the pods, and ends one pod at a time while a threshold is crossed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use server_pod_planner::policy::eviction::{Signal, StorageUsage, victim};
use tokio::time::{Instant, sleep, timeout};

use super::housekeeping;
use crate::cluster::uid;
use crate::context::Context;
use crate::host::cgroups::Cgroups;
use crate::host::clock::seconds;
use crate::host::machine::{self, Supply};
use crate::pod_table::is_unfinished;
use crate::stats;

/// Between two measurements: half the kubelet's period, since a healthy node only reads three numbers.
const PERIOD: Duration = Duration::from_secs(5);
/// The next pod is chosen when the last has given back what it had, or after this.
const RELEASE_LIMIT: Duration = Duration::from_secs(30);
/// Between two looks at the disk while the runtime deletes the layers of removed containers, which it does in the background.
const RECLAIM_POLL: Duration = Duration::from_millis(100);

pub async fn run(context: Arc<Context>) {
    let mut last_crossed = BTreeMap::new();
    loop {
        sleep(PERIOD).await;
        let crossed = crossed(&context);
        last_crossed.retain(|_, at: &mut Instant| {
            at.elapsed() < seconds(context.flags.eviction_pressure_transition_seconds.into())
        });
        last_crossed.extend(crossed.iter().map(|signal| (signal.condition(), Instant::now())));
        context.node_state.send_if_modified(|state| {
            std::mem::replace(&mut state.pressure, last_crossed.keys().copied().collect()) != state.pressure
        });
        let outcome = match crossed.first() {
            Some(signal) => relieve(&context, *signal).await,
            None => enforce_storage_limits(&context).await,
        };
        if let Err(error) = outcome {
            tracing::warn!("cannot measure the pods: {error:#}");
        }
    }
}

fn crossed(context: &Context) -> Vec<Signal> {
    let crossed = context.flags.eviction_hard.iter().filter(|threshold| {
        let Supply { capacity, available } = match threshold.signal {
            Signal::Memory => machine::memory(),
            Signal::Disk => machine::disk(&context.flags.pods_dir()).0,
            Signal::Inodes => machine::disk(&context.flags.pods_dir()).1,
            Signal::Pids => machine::pids(),
        };
        capacity > 0 && available < threshold.reserve(capacity)
    });
    crossed.map(|threshold| threshold.signal).collect()
}

/// Frees the disk of what no running pod needs: the containers of finished pods, then images. Tells whether that was enough.
/// On a disk that is quite full a removal can fail, and a pod must go all the more.
async fn reclaim_disk(context: &Context, signal: Signal) -> Result<bool> {
    let mut removed = false;
    for handle in context.pods.all().iter().filter(|handle| handle.is_released() && !handle.is_removed()) {
        // A status that the API does not have yet would be lost with an agent that restarts.
        if is_unfinished(&handle.stored.borrow()) {
            continue;
        }
        for instance in handle.report().observed.instances.iter().filter(|instance| !instance.sandbox_id.is_empty()) {
            removed |= context.remove_instance(&handle.pod(), instance).await.is_ok();
            handle.wake.notify_one();
        }
    }
    let ended = async {
        while crossed(context).contains(&signal) {
            sleep(RECLAIM_POLL).await;
        }
    };
    if removed && timeout(PERIOD, ended).await.is_ok() {
        return Ok(true);
    }
    for image in housekeeping::unused_images(context).await? {
        if context.runtime.remove_image(&image).await.is_ok() && !crossed(context).contains(&signal) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn relieve(context: &Context, signal: Signal) -> Result<()> {
    if matches!(signal, Signal::Disk | Signal::Inodes) && Box::pin(reclaim_disk(context, signal)).await? {
        return Ok(());
    }
    let (stats, mut usages) = (context.runtime.stats().await?, Vec::new());
    for handle in context.pods.active().iter().filter(|handle| handle.kill.get().is_none()) {
        let usage = match signal {
            Signal::Memory => handle
                .report()
                .observed
                .instances
                .iter()
                .filter_map(|i| stats.get(&i.id))
                .map(|s| s.working_set_bytes())
                .sum(),
            Signal::Disk | Signal::Inodes => stats::storage(context, handle, &stats).await?.total(),
            Signal::Pids => context.cgroups.tasks(&Cgroups::of_pod(&handle.pod())).unwrap_or(0),
        };
        usages.push((handle.pod(), usage));
    }
    if let Some((pod, kill)) = victim(signal, &usages)
        && let Some(handle) = context.pods.get(uid(pod))
    {
        handle.end(kill);
        let _ = timeout(RELEASE_LIMIT, handle.released()).await;
    }
    Ok(())
}

async fn enforce_storage_limits(context: &Context) -> Result<()> {
    let limited: Vec<_> =
        context.pods.active().into_iter().filter(|handle| StorageUsage::is_limited(&handle.pod())).collect();
    if limited.is_empty() {
        return Ok(());
    }
    let stats = context.runtime.stats().await?;
    for handle in limited {
        if let Some(kill) = stats::storage(context, &handle, &stats).await?.violation(&handle.pod()) {
            handle.end(kill);
        }
    }
    Ok(())
}
