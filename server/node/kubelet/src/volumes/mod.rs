//! The volumes of a pod. Setting up and tearing down can be repeated, by another agent too.
//!
//! A network file system without its server blocks each call for as long as the server is gone. So
//! what looks into a volume runs on a thread of its own, and holds up neither other pods nor the
//! deletion of its pod.

mod atomic_writer;
mod credentials;
pub mod csi;
mod empty_dir;
mod host_path;
pub mod image;
mod local;
mod local_path;
mod ownership;
mod projected;
pub mod signing_key;
pub mod subpath;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use api_types::View;
use api_types::core::{
    PersistentVolume, PersistentVolumeAccessMode, PersistentVolumeClaim,
    PersistentVolumeClaimPhase, PersistentVolumeMode, Pod, Volume as VolumeSpec,
};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tracing::Instrument;
use trireme_pod_planner::spec::projection::Projection;
use trireme_pod_planner::spec::volumes::{
    claim_name, group, has_run, inline_source, mount_options, needed, nfs_export, refusal,
    was_set_up,
};
use trireme_pod_planner::sync::resize::MemoryVolume;

use self::local_path::ProvisionedVolume;
use crate::cluster::{path_beside, uid};
use crate::context::Context;
use crate::counters::STORAGE_WORK;
use crate::host::{files, mounts};
use crate::pod_table::{PodHandle, VolumePlugin};

/// A volume on the node.
#[derive(Clone, Debug)]
pub struct Volume {
    pub path: PathBuf,
    pub read_only: bool,
    /// Whether the runtime gives its files the container's SELinux label, where SELinux is on.
    pub relabel: bool,
}

/// The volumes of a pod that are set up. Image volumes are not among them: the runtime mounts
/// those.
#[derive(Default)]
pub struct Volumes {
    pub by_name: BTreeMap<String, Volume>,
    /// The groups that its PersistentVolumes add to all containers.
    pub groups: BTreeSet<u32>,
    /// The emptyDirs in memory, as they were when they were set up.
    pub in_memory: BTreeMap<String, MemoryVolume>,
    /// The volumes of the built-in provisioner. Containers that start together prepare them in
    /// turn.
    provisioned: Mutex<Vec<ProvisionedVolume>>,
    /// Keep projected, local and CSI volumes up to date, until this is dropped.
    refreshers: JoinSet<()>,
}

impl Volumes {
    /// Whether these are all that a pod needs.
    pub fn suffice(&self, pod: &Pod) -> bool {
        needed(pod).all(|volume| self.by_name.contains_key(volume.name()))
    }

    /// Fails if the directory of a provisioned volume is absent: the runtime would start a
    /// container on an empty one.
    pub async fn prepare_directories(&self, context: &Context, pod: &Pod) -> Result<()> {
        for volume in self.provisioned.lock().await.iter() {
            Box::pin(volume.prepare(context, pod)).await?;
        }
        Ok(())
    }

    /// Gives an emptyDir in memory another size. The kernel refuses one below its usage.
    pub async fn resize(&self, name: &str, bytes: i64) -> Result<()> {
        let volume = self.by_name.get(name).context("the volume is not set up")?;
        let stats = rustix::fs::statvfs(&volume.path)?;
        let used = (stats.f_blocks - stats.f_bfree).saturating_mul(stats.f_frsize);
        // `mount` would only say "bad option".
        ensure!(
            used <= bytes.unsigned_abs().next_multiple_of(stats.f_frsize),
            "failed to resize volume {name}: its files take {used} bytes, more than {bytes}"
        );

        let outcome = mounts::remount(&volume.path, &format!("size={bytes}")).await;
        outcome.with_context(|| format!("failed to resize volume {name}"))
    }

    async fn add(
        &mut self,
        context: &Arc<Context>,
        handle: &Arc<PodHandle>,
        source: &VolumeSpec,
        is_running: bool,
    ) -> Result<Volume> {
        let begun = Instant::now();
        let persistent = bound_volume(context, &handle.pod(), source).await?;
        let plugin = plugin_name(source, persistent.as_ref());
        let note = |is_set_up| {
            let plugin = VolumePlugin { name: plugin.clone(), is_set_up };
            handle.volume_plugins.lock().insert(source.name().to_owned(), plugin);
        };

        // The volume is noted before the check, so that of two pods that arrive together at least
        // one sees the other.
        note(false);
        if let Some(persistent) = &persistent {
            if let Err(error) = check_access_mode(context, &handle.pod(), source, persistent) {
                handle.volume_plugins.lock().remove(source.name());
                return Err(error);
            }
            self.groups.extend(group(persistent));
        }

        let volume = match Projection::of(source) {
            Some(projection) => self.project(context, handle, source, projection, is_running).await,
            None => Box::pin(self.store(context, handle, source, persistent, is_running)).await,
        };
        note(volume.is_ok());
        let status = if volume.is_ok() { "success" } else { "fail-unknown" };
        STORAGE_WORK.observe(["false", "volume_mount", status, &plugin], begun.elapsed());
        volume
    }

    async fn project(
        &mut self,
        context: &Arc<Context>,
        handle: &PodHandle,
        source: &VolumeSpec,
        projection: Projection,
        is_running: bool,
    ) -> Result<Volume> {
        let path = context.dirs(&handle.pod()).own_volume(projecting_plugin(source), source.name());
        let writer =
            projected::Writer::set_up(context, handle, projection, &path, is_running).await?;
        self.refreshers.spawn(writer.keep_fresh().in_current_span());
        Ok(Volume { path, read_only: true, relabel: true })
    }

    /// Sets up a volume that holds data.
    async fn store(
        &mut self,
        context: &Arc<Context>,
        handle: &Arc<PodHandle>,
        volume: &VolumeSpec,
        persistent: Option<PersistentVolume>,
        is_running: bool,
    ) -> Result<Volume> {
        let pod = &handle.pod();
        let dirs = context.dirs(pod);
        let name = volume.name();
        let source = persistent
            .as_ref()
            .map_or_else(|| inline_source(volume), |persistent| persistent.spec().clone());
        let directory_name =
            persistent.as_ref().map_or(name, |persistent| persistent.metadata().name());
        let place = |plugin| {
            dirs.adopted_volume(name).unwrap_or_else(|| dirs.volume(plugin, directory_name))
        };
        let read_only = [
            volume.persistent_volume_claim().read_only(),
            source.nfs().read_only(),
            source.csi().read_only(),
        ]
        .contains(&Some(true));
        let options = persistent.as_ref().map(mount_options).unwrap_or_default();

        let (path, takes_fs_group, relabel) = if volume.empty_dir().is_present() {
            let in_memory = empty_dir::set_up(context, pod, volume, &place("empty-dir")).await?;
            self.in_memory.extend(in_memory.map(|found| (name.to_owned(), found)));
            (place("empty-dir"), true, true)
        } else if let Some(path) = persistent.as_ref().and_then(local_path::directory) {
            let is_local = source.local().is_present();
            self.provisioned.get_mut().push(ProvisionedVolume {
                directory: path.clone(),
                mount_point: is_local.then(|| dirs.volume("local-volume", directory_name)),
                takes_fs_group: !read_only,
            });
            (path, false, is_local)
        } else if let Some(host_path) = source.host_path().present() {
            let host_path = host_path.clone();
            let local_volumes = context.flags.local_volumes_dir();
            let prepare = move || host_path::prepare(&host_path, &local_volumes);
            (tokio::task::spawn_blocking(prepare).await??, false, false)
        } else if let Some(persistent) = &persistent
            && source.local().is_present()
        {
            let origin = Path::new(source.local().path());
            let mut path = place("local-volume");
            ensure!(origin.exists(), "path {origin:?} does not exist");
            if source.volume_mode() == Some(PersistentVolumeMode::Block) {
                path = origin.to_owned();
            } else {
                Box::pin(local::mount(context, source.local(), &path, &options, read_only)).await?;
            }
            if !read_only {
                let expanding = csi::expansion::keep_local_expanded(
                    context.clone(),
                    pod.clone(),
                    persistent.clone(),
                    path.clone(),
                );
                self.refreshers.spawn(expanding.in_current_span());
            }

            // The group of a shared volume stays, so that a running pod keeps access to its files.
            let is_shared = other_users(context, pod, volume).contains(&true);
            let present = path.metadata()?.gid();
            if let Some(wanted) = ownership::fs_group(pod)
                && is_shared
                && wanted != present
            {
                let message = format!(
                    "The requested fsGroup is {wanted}, but the volume {directory_name} has GID {present}. The volume may not be shareable."
                );
                context.events.warning(pod, "AlreadyMountedVolume", &message);
            }
            (path, !is_shared, true)
        } else if let Some(nfs) = source.nfs().present() {
            let options = mounts::options(if read_only { "ro" } else { "defaults" }, &options);
            mounts::mount("nfs", nfs_export(nfs), &place("nfs"), &options).await?;
            (place("nfs"), false, false)
        } else if source.csi().is_present() {
            let published =
                Box::pin(csi::Published::set_up(context, handle, volume, persistent.as_ref()))
                    .await?;
            let path = published.path().to_owned();
            let takes_fs_group = published.takes_fs_group();
            self.refreshers.spawn(published.keep_fresh().in_current_span());
            let relabel = mounts::has_labels(&path);
            (path, takes_fs_group, relabel)
        } else {
            bail!("this node does not support the volume's type: use a CSI driver");
        };

        // A restarted agent leaves the modes and owners that running containers have set.
        let is_in_use = is_running && was_set_up(pod, name);
        if takes_fs_group && !read_only && !is_in_use {
            ownership::apply_fs_group(pod, &path).await?;
        }
        Ok(Volume { path, read_only, relabel: relabel && !read_only })
    }
}

/// A pod that `is_running` keeps its mounts and gets its tokens renewed, even if a directory is
/// absent.
pub async fn set_up(
    context: &Arc<Context>,
    handle: &Arc<PodHandle>,
    is_running: bool,
) -> Result<Volumes> {
    let pod = handle.pod();
    files::make_directory(&context.dirs(&pod).volumes(), 0o750)?;

    let mut volumes = Volumes::default();
    let mut sources: Vec<_> = needed(&pod).collect();
    if is_running {
        // A volume that fails ends this attempt. With the projected ones first, every attempt
        // updates their files and tokens.
        sources.sort_by_key(|source| Projection::of(source).is_none());
    }
    for source in sources {
        let name = source.name();
        let volume = Box::pin(volumes.add(context, handle, source, is_running)).await;
        let volume =
            volume.with_context(|| format!("MountVolume.SetUp failed for volume {name:?} "))?;
        volumes.by_name.insert(name.to_owned(), volume);
    }

    if !is_running {
        volumes.prepare_directories(context, &pod).await.context("MountVolume.SetUp failed")?;
    }
    Ok(volumes)
}

pub async fn tear_down(context: &Context, pod: &Pod) -> Result<()> {
    let dirs = context.dirs(pod);
    mounts::remove_tree(dirs.subpaths()).await?;
    image::unmount_all(&context.flags, &dirs).await?;
    csi::unpublish_all(context, &dirs).await?;
    files::removed(std::fs::remove_dir_all(dirs.devices()))?;
    mounts::remove_tree(dirs.volumes()).await
}

/// The kubelet's plugin for a volume of files from the API.
pub fn projecting_plugin(volume: &VolumeSpec) -> &'static str {
    if volume.has(VolumeSpec::CONFIG_MAP) {
        "configmap"
    } else if volume.has(VolumeSpec::SECRET) {
        "secret"
    } else if volume.has(VolumeSpec::DOWNWARD_API) {
        "downward-api"
    } else {
        "projected"
    }
}

/// The plugin of a volume, as the kubelet's metrics name it.
fn plugin_name(volume: &VolumeSpec, persistent: Option<&PersistentVolume>) -> String {
    let source =
        persistent.map_or_else(|| inline_source(volume), |persistent| persistent.spec().clone());
    let plugins = [
        (Projection::of(volume).is_some(), projecting_plugin(volume)),
        (volume.empty_dir().is_present(), "empty-dir"),
        (source.host_path().is_present(), "host-path"),
        (source.local().is_present(), "local-volume"),
        (source.nfs().is_present(), "nfs"),
    ];
    match plugins.into_iter().find(|(applies, _)| *applies) {
        Some((_, plugin)) => format!("kubernetes.io/{plugin}"),
        None if source.csi().is_present() => format!("kubernetes.io/csi:{}", source.csi().driver()),
        None => "n/a".to_owned(),
    }
}

/// The PersistentVolume behind a volume that is a claim. A new one of the built-in provisioner gets
/// its directory.
async fn bound_volume(
    context: &Context,
    pod: &Pod,
    volume: &VolumeSpec,
) -> Result<Option<PersistentVolume>> {
    let Some(name) = claim_name(pod, volume) else { return Ok(None) };
    let claim =
        context.client.get(&path_beside(pod, &format!("persistentvolumeclaims/{name}"))).await?;
    let claim = PersistentVolumeClaim::from_json(claim);
    let owned = claim.metadata().owner_references().iter().any(|owner| owner.uid() == uid(pod));
    ensure!(owned || !volume.ephemeral().is_present(), "PVC {name} was not created for this pod");
    ensure!(
        claim.status().phase() == Some(PersistentVolumeClaimPhase::Bound),
        "PVC {name} is not bound"
    );

    let persistent = context
        .client
        .get(&format!("/api/v1/persistentvolumes/{}", claim.spec().volume_name()))
        .await?;
    let persistent = PersistentVolume::from_json(persistent);
    ensure!(
        persistent.spec().claim_ref().uid() == claim.metadata().uid(),
        "the volume of PVC {name} is bound to another claim"
    );

    if !has_run(pod) {
        ensure!(!claim.metadata().deletion_timestamp().is_present(), "PVC {name} is being deleted");
        if let Some(why) = refusal(pod, volume.name(), persistent.spec(), &context.node()) {
            bail!(why);
        }
    }
    local_path::create_if_new(pod, &claim, &persistent).await?;
    Ok(Some(persistent))
}

/// For each other pod that has begun to set up the claim of a volume: whether it has finished.
fn other_users(context: &Context, pod: &Pod, volume: &VolumeSpec) -> Vec<bool> {
    let claim = claim_name(pod, volume);
    let mut found = Vec::new();
    for handle in context.pods.active() {
        let other = handle.pod();
        if uid(&other) == uid(pod) || other.metadata().namespace() != pod.metadata().namespace() {
            continue;
        }
        for volume in needed(&other).filter(|volume| claim_name(&other, volume) == claim) {
            let noted =
                handle.volume_plugins.lock().get(volume.name()).map(|plugin| plugin.is_set_up);
            // An agent that has just started has no notes yet.
            found.extend(if has_run(&other) { Some(true) } else { noted });
        }
    }
    found
}

/// Refuses a `ReadWriteOncePod` volume that another pod has. The scheduler sees to that only for
/// the pods that it places.
fn check_access_mode(
    context: &Context,
    pod: &Pod,
    volume: &VolumeSpec,
    persistent: &PersistentVolume,
) -> Result<()> {
    let mut modes = persistent.spec().access_modes().iter();
    let is_exclusive = modes.any(|mode| mode == Some(PersistentVolumeAccessMode::ReadWriteOncePod));
    ensure!(
        !is_exclusive || has_run(pod) || other_users(context, pod, volume).is_empty(),
        "volume uses the ReadWriteOncePod access mode and is already in use by another pod"
    );
    Ok(())
}
