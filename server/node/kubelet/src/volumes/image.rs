//! Image volumes for an older containerd, which cannot mount an image, or a `subPath` of one, by
//! CRI. The agent mounts a read-only view of the image with `ctr` instead.

use std::fs;

use anyhow::Result;

use super::Volume;
use crate::flags::Flags;
use crate::host::pod_dirs::PodDirs;
use crate::host::{files, mounts, program};

pub async fn mount(flags: &Flags, image_id: &str, dirs: &PodDirs, name: &str) -> Result<Volume> {
    let path = dirs.image_volumes().join(name);
    if !mounts::is_mounted(&path)? {
        fs::create_dir_all(&path)?;
        program::run(program::ctr(flags).args(["images", "mount", image_id]).arg(&path)).await?;
    }

    // The view's lease ends after a day. As a root of containerd's garbage collector it lives as
    // long as the pod. A view that is mounted may lack the label, if an earlier attempt failed.
    let label = "containerd.io/gc.root=pod";
    program::run(program::ctr(flags).args(["snapshots", "label"]).arg(&path).arg(label)).await?;
    Ok(Volume { path, read_only: true, relabel: false })
}

pub async fn unmount_all(flags: &Flags, dirs: &PodDirs) -> Result<()> {
    for path in files::list(&dirs.image_volumes()) {
        program::run(program::ctr(flags).args(["images", "unmount", "--rm"]).arg(&path)).await?;
        fs::remove_dir(path)?;
    }
    Ok(())
}
