//! The volumes of a pod. Setting up and tearing down can be repeated, by another agent too.

mod atomic_writer;
mod credentials;
pub mod csi;
mod host_path;
pub mod image;
mod ownership;
mod projected;
pub mod subpath;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use api_json::Value;
use api_kinds::path::{has, is_true, items, text};
use server_pod_planner::policy::eviction::size_limit;
use server_pod_planner::spec::containers::texts;
use server_pod_planner::spec::limits::{Limits, pod_amounts};
use server_pod_planner::spec::projection::Projection;
use server_pod_planner::spec::volumes::needed;
use tokio::task::JoinSet;

use crate::cluster::{path_beside, uid};
use crate::context::Context;
use crate::host::{files, mounts};
use crate::pod_table::PodHandle;

/// A volume on the node.
#[derive(Clone, Debug)]
pub struct Volume {
    pub path: PathBuf,
    pub read_only: bool,
    /// Whether the runtime gives its files the container's SELinux label, where SELinux is on.
    pub relabel: bool,
}

/// The volumes of a pod that are set up. Image volumes are not among them: the runtime mounts those.
#[derive(Default)]
pub struct Volumes {
    pub by_name: BTreeMap<String, Volume>,
    /// Keep projected and CSI volumes up to date, until this is dropped.
    refreshers: JoinSet<()>,
}

impl Volumes {
    /// Whether these are all that a pod needs.
    pub fn suffice(&self, pod: &Value) -> bool {
        needed(pod).all(|volume| self.by_name.contains_key(text(volume, "name")))
    }

    async fn project(
        &mut self,
        context: &Arc<Context>,
        handle: &PodHandle,
        source: &Value,
        projection: Projection,
    ) -> Result<Volume> {
        let plugins = [("configMap", "configmap"), ("secret", "secret"), ("downwardAPI", "downward-api")];
        let plugin =
            plugins.into_iter().find(|(field, _)| has(source, field)).map_or("projected", |(_, plugin)| plugin);
        let path = context.dirs(&handle.pod()).own_volume(plugin, text(source, "name"));
        self.refreshers.spawn(projected::Writer::set_up(context, handle, projection, &path).await?.keep_fresh());
        Ok(Volume { path, read_only: true, relabel: true })
    }

    /// Sets up a volume that holds data.
    async fn store(&mut self, context: &Arc<Context>, handle: &Arc<PodHandle>, volume: &Value) -> Result<Volume> {
        let pod = &handle.pod();
        let (persistent, dirs, name) =
            (bound_volume(context, pod, volume).await?, context.dirs(pod), text(volume, "name"));
        // A PersistentVolume's spec names its source by the same fields as a pod's volume.
        let source = persistent.as_ref().map_or(volume, |persistent| &persistent["spec"]);
        let folder_name = persistent.as_ref().map_or(name, |persistent| text(&persistent["metadata"], "name"));
        let place = |plugin| dirs.adopted_volume(name).unwrap_or_else(|| dirs.volume(plugin, folder_name));
        let read_only = [&volume["persistentVolumeClaim"], &source["nfs"], &source["csi"]]
            .into_iter()
            .any(|part| is_true(part, "readOnly"));
        let options = |first: &str| [vec![first.to_owned()], texts(source, "mountOptions")].concat().join(",");
        let (path, takes_fs_group, relabel) = if has(source, "emptyDir") {
            empty_dir(pod, source, &place("empty-dir")).await?;
            (place("empty-dir"), true, true)
        } else if let Some(host_path) = source.get("hostPath") {
            (host_path::prepare(host_path, &context.flags.local_volumes_dir())?, false, false)
        } else if let Some(local) = source.get("local") {
            let (origin, mut path) = (Path::new(text(local, "path")), place("local-volume"));
            ensure!(origin.exists(), "path {origin:?} does not exist");
            if text(source, "volumeMode") == "Block" {
                path = origin.to_owned();
            } else if origin.is_dir() {
                mounts::mount("none", origin, &path, &options("bind")).await?;
            } else {
                mounts::mount(local["fsType"].as_str().unwrap_or("auto"), origin, &path, &options("defaults")).await?;
            }
            (path, true, true)
        } else if let Some(nfs) = source.get("nfs") {
            let export = format!("{}:{}", text(nfs, "server"), text(nfs, "path"));
            mounts::mount("nfs", export, &place("nfs"), &options("defaults")).await?;
            (place("nfs"), false, false)
        } else if has(source, "csi") {
            let published = Box::pin(csi::Published::set_up(context, handle, volume, persistent.as_ref())).await?;
            let (path, takes_fs_group) = (published.path().to_owned(), published.takes_fs_group());
            self.refreshers.spawn(published.keep_fresh());
            let relabel = mounts::has_labels(&path);
            (path, takes_fs_group, relabel)
        } else {
            bail!("this node does not have the volume's type: use a CSI driver");
        };
        if takes_fs_group && !read_only && path.is_dir() {
            ownership::apply_fs_group(pod, &path).await?;
        }
        Ok(Volume { path, read_only, relabel: relabel && !read_only })
    }
}

pub async fn set_up(context: &Arc<Context>, handle: &Arc<PodHandle>) -> Result<Volumes> {
    let (pod, mut volumes) = (handle.pod(), Volumes::default());
    files::make_folder(&context.dirs(&pod).volumes(), 0o750)?;
    for source in needed(&pod).collect::<Vec<_>>() {
        let name = text(source, "name");
        let volume = match Projection::of(source) {
            Some(projection) => volumes.project(context, handle, source, projection).await,
            None => Box::pin(volumes.store(context, handle, source)).await,
        };
        volumes
            .by_name
            .insert(name.to_owned(), volume.with_context(|| format!("MountVolume.SetUp failed for volume {name:?} "))?);
    }
    Ok(volumes)
}

pub async fn tear_down(context: &Context, pod: &Value) -> Result<()> {
    let dirs = context.dirs(pod);
    mounts::remove_tree(dirs.subpaths()).await?;
    image::unmount_all(&context.flags, &dirs).await?;
    csi::unpublish_all(context, &dirs).await?;
    files::removed(std::fs::remove_dir_all(dirs.devices()))?;
    mounts::remove_tree(dirs.volumes()).await
}

/// The PersistentVolume behind a volume that is a claim.
async fn bound_volume(context: &Context, pod: &Value, volume: &Value) -> Result<Option<Value>> {
    let ephemeral = has(volume, "ephemeral");
    let name = match volume["persistentVolumeClaim"]["claimName"].as_str() {
        Some(name) => name.to_owned(),
        None if ephemeral => format!("{}-{}", text(&pod["metadata"], "name"), text(volume, "name")),
        None => return Ok(None),
    };
    let claim = context.client.get(&path_beside(pod, &format!("persistentvolumeclaims/{name}"))).await?;
    let owned = items(&claim["metadata"], "ownerReferences").iter().any(|owner| text(owner, "uid") == uid(pod));
    ensure!(owned || !ephemeral, "PVC {name} was not created for this pod");
    ensure!(text(&claim["status"], "phase") == "Bound", "PVC {name} is not bound");
    let persistent =
        context.client.get(&format!("/api/v1/persistentvolumes/{}", text(&claim["spec"], "volumeName"))).await?;
    ensure!(
        text(&persistent["spec"]["claimRef"], "uid") == uid(&claim),
        "the volume of PVC {name} is bound to another claim"
    );
    Ok(Some(persistent))
}

async fn empty_dir(pod: &Value, volume: &Value, path: &Path) -> Result<()> {
    match text(&volume["emptyDir"], "medium") {
        "" => Ok(files::make_folder(path, 0o777)?),
        "Memory" => {
            let size = size_limit(volume).into_iter().chain(Limits::of_pod(pod).memory_bytes).min();
            let size = size.map_or_else(|| "100%".to_owned(), |bytes| bytes.to_string());
            mounts::mount("tmpfs", "tmpfs", path, &format!("mode=0777,size={size}")).await
        }
        medium => {
            let named =
                medium.strip_prefix("HugePages").with_context(|| format!("unknown storage medium {medium:?}"))?;
            let requests = pod_amounts(pod, "requests");
            let size =
                named.strip_prefix('-').or_else(|| requests.keys().find_map(|name| name.strip_prefix("hugepages-")));
            let size = size.context("the pod requests no huge pages")?;
            ensure!(size.chars().all(char::is_alphanumeric), "unknown storage medium {medium:?}");
            mounts::mount("hugetlbfs", "nodev", path, &format!("mode=0777,pagesize={}", size.trim_end_matches('i')))
                .await
        }
    }
}
