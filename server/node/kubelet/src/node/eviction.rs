//! The eviction manager: measures the machine and the pods, and ends one pod at a time while a threshold is crossed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use server_pod_planner::policy::eviction::{StorageUsage, victim};
use server_pod_planner::policy::pressure::{Monitor, Shortage, Signal};
use server_pod_planner::sync::Kill;
use tokio::time::{Instant, sleep, timeout};

use super::{deleted_volumes, housekeeping};
use crate::cluster::uid;
use crate::context::Context;
use crate::counters::EVICTIONS;
use crate::host::cgroups::Cgroups;
use crate::host::clock::seconds;
use crate::host::machine::{self, Supply};
use crate::host::program;
use crate::pod_table::is_unfinished;
use crate::stats;

/// Between two measurements: half the kubelet's period, since a healthy node only reads three numbers.
const PERIOD: Duration = Duration::from_secs(5);
/// The next pod is chosen when the last has given back what it had, or this long after its grace period.
const RELEASE_LIMIT: Duration = Duration::from_secs(30);
/// Between two looks at the disk while the runtime deletes the layers of removed containers, which it does in the background.
const RECLAIM_POLL: Duration = Duration::from_millis(100);

pub async fn run(context: Arc<Context>, mut monitor: Monitor) {
    let (begun, flags) = (Instant::now(), &context.flags);
    let mut gauge = Gauge { pods_dir: flags.pods_dir(), images_dir: None };
    let signals = || flags.eviction_hard.iter().chain(&flags.eviction_soft).map(|threshold| threshold.signal);
    signals().for_each(|signal| EVICTIONS.add([signal.name()], 0));
    loop {
        sleep(PERIOD).await;
        if gauge.images_dir.is_none() && signals().any(Signal::is_of_images) {
            gauge.images_dir = context.runtime.image_folder().await.ok().map(PathBuf::from);
        }
        let shortage = monitor.observe(begun.elapsed(), |signal| {
            let Supply { capacity, available } = gauge.measure(signal);
            (capacity, available)
        });
        context
            .node_state
            .send_if_modified(|state| std::mem::replace(&mut state.pressure, monitor.conditions()) != state.pressure);
        let outcome = match shortage {
            Some(shortage) => relieve(&context, &gauge, shortage).await,
            None => enforce_storage_limits(&context).await,
        };
        if let Err(error) = outcome {
            tracing::warn!("cannot measure the pods: {error:#}");
        }
    }
}

/// Measures the signals.
struct Gauge {
    pods_dir: PathBuf,
    /// `None` until a threshold needs it and the runtime has named it.
    images_dir: Option<PathBuf>,
}

impl Gauge {
    fn measure(&self, signal: Signal) -> Supply {
        let of_images = || self.images_dir.as_deref().map(machine::disk).unwrap_or_default();
        match signal {
            Signal::Memory => machine::memory(),
            Signal::Disk => machine::disk(&self.pods_dir).0,
            Signal::Inodes => machine::disk(&self.pods_dir).1,
            Signal::ImageDisk => of_images().0,
            Signal::ImageInodes => of_images().1,
            Signal::Pids => machine::pids(),
        }
    }

    fn is_short(&self, shortage: Shortage) -> bool {
        self.measure(shortage.signal).available < shortage.target
    }
}

/// Frees the disk of what no running pod needs: deleted volumes, the containers of finished pods, then images.
/// Tells whether that was enough.
/// On a disk that is quite full a removal can fail, and a pod must go all the more.
async fn reclaim_disk(context: &Context, gauge: &Gauge, shortage: Shortage) -> Result<bool> {
    while matches!(deleted_volumes::remove_oldest(context).await, Ok(true)) {
        if !gauge.is_short(shortage) {
            return Ok(true);
        }
    }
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
        while gauge.is_short(shortage) {
            sleep(RECLAIM_POLL).await;
        }
    };
    if removed {
        // Another runtime, or a disk without room for a lease, leaves only the wait.
        let _ = timeout(RELEASE_LIMIT, collect_layers(context)).await;
        if timeout(PERIOD, ended).await.is_ok() {
            return Ok(true);
        }
    }
    for image in housekeeping::unused_images(context).await? {
        if context.runtime.remove_image(&image).await.is_ok() && !gauge.is_short(shortage) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns when containerd has deleted the layers that nothing uses. CRI has no call for that; the deletion of a lease can wait for it.
async fn collect_layers(context: &Context) -> Result<()> {
    const LEASE: &str = "trireme-reclaim";
    // An earlier attempt may have left it.
    let _ = program::run(program::ctr(&context.flags).args(["leases", "create", "--id", LEASE])).await;
    program::run(program::ctr(&context.flags).args(["leases", "delete", "--sync", LEASE])).await
}

async fn relieve(context: &Context, gauge: &Gauge, shortage: Shortage) -> Result<()> {
    let signal = shortage.signal;
    if !matches!(signal, Signal::Memory | Signal::Pids) && Box::pin(reclaim_disk(context, gauge, shortage)).await? {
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
            Signal::Disk | Signal::Inodes | Signal::ImageDisk | Signal::ImageInodes => {
                stats::storage(context, handle, &stats).await?.total()
            }
            Signal::Pids => context.cgroups.tasks(&Cgroups::of_pod(&handle.pod())).unwrap_or(0),
        };
        usages.push((handle.pod(), usage));
    }
    if let Some((pod, kill)) = victim(signal, &usages)
        && let Some(handle) = context.pods.get(uid(pod))
    {
        EVICTIONS.add([signal.name()], 1);
        handle.end(Kill { grace_max_s: Some(shortage.pod_grace_s), ..kill });
        let _ = timeout(RELEASE_LIMIT + seconds(shortage.pod_grace_s), handle.released()).await;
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
