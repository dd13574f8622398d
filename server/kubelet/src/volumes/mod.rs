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
use server_agent::policy::eviction::size_limit;
use server_agent::spec::containers::texts;
use server_agent::spec::limits::{Limits, pod_amounts};
use server_agent::spec::projection::Projection;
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
}

/// The volumes of a pod that are set up. Image volumes are not among them: the runtime mounts those.
#[derive(Default)]
pub struct Volumes {
    pub by_name: BTreeMap<String, Volume>,
    /// Keep projected volumes up to date, until this is dropped.
    refreshers: JoinSet<()>,
}

pub async fn set_up(context: &Arc<Context>, handle: &PodHandle) -> Result<Volumes> {
    let (pod, mut volumes) = (handle.pod(), Volumes::default());
    let folder = context.dirs(&pod).volumes();
    files::make_folder(&folder, 0o750)?;
    for source in items(&pod["spec"], "volumes").iter().filter(|source| !has(source, "image")) {
        let name = text(source, "name");
        let path = folder.join(name);
        let volume = match Projection::of(source) {
            Some(projection) => projected::Writer::set_up(context, handle, projection, &path).await.map(|writer| {
                volumes.refreshers.spawn(writer.keep_fresh());
                Volume { path, read_only: true }
            }),
            None => Box::pin(set_up_storage(context, &pod, source, path)).await,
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
    mounts::remove_tree(dirs.volumes()).await
}

/// Sets up a volume that holds data. `path` is the place for it, unless it has one of its own.
async fn set_up_storage(context: &Context, pod: &Value, volume: &Value, mut path: PathBuf) -> Result<Volume> {
    let persistent = bound_volume(context, pod, volume).await?;
    // A PersistentVolume's spec names its source by the same fields as a pod's volume.
    let source = persistent.as_ref().map_or(volume, |persistent| &persistent["spec"]);
    let read_only = [&volume["persistentVolumeClaim"], &source["nfs"], &source["csi"]]
        .into_iter()
        .any(|part| is_true(part, "readOnly"));
    let options =
        ["defaults".to_owned()].into_iter().chain(texts(source, "mountOptions")).collect::<Vec<_>>().join(",");
    let takes_fs_group = if has(source, "emptyDir") {
        empty_dir(pod, source, &path).await?;
        true
    } else if let Some(host_path) = source.get("hostPath") {
        path = host_path::prepare(host_path, &context.flags.local_volumes_dir())?;
        false
    } else if let Some(local) = source.get("local") {
        let place = Path::new(text(local, "path"));
        ensure!(place.exists(), "path {place:?} does not exist");
        if place.is_dir() || text(source, "volumeMode") == "Block" {
            path = place.to_owned();
        } else {
            mounts::mount(local["fsType"].as_str().unwrap_or("auto"), place, &path, &options).await?;
        }
        true
    } else if let Some(nfs) = source.get("nfs") {
        mounts::mount("nfs", format!("{}:{}", text(nfs, "server"), text(nfs, "path")), &path, &options).await?;
        false
    } else if has(source, "csi") {
        csi::publish(context, pod, source, &path, read_only).await?
    } else {
        bail!("this node does not have the volume's type: use a CSI driver");
    };
    if takes_fs_group && !read_only && path.is_dir() {
        ownership::apply_fs_group(pod, &path).await?;
    }
    Ok(Volume { path, read_only })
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
