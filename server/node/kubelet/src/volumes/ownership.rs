//! `fsGroup`: gives a volume's files to a group of the pod.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::Result;
use api_types::core::{Pod, PodFSGroupChangePolicy, PodPhase};
use rustix::fs::{AtFlags, Gid, Mode, OFlags, chownat};

use crate::host::files;

/// Bits that a directory gets: new files in it inherit the group.
const DIRECTORY_BITS: u32 = 0o2770;
const FILE_BITS: u32 = 0o660;
/// A deeper tree would exhaust the stack, and the limit of open files.
const DEPTH_MAX: usize = 256;

pub fn fs_group(pod: &Pod) -> Option<u32> {
    pod.spec().security_context().fs_group()?.try_into().ok()
}

/// Applies the pod's `fsGroup` to a volume that is a directory. A pod that has run, as before a
/// boot, does not wait for the whole tree if the root has the group.
pub async fn apply_fs_group(pod: &Pod, path: &Path) -> Result<()> {
    let Some(group) = fs_group(pod) else { return Ok(()) };
    let lazy = pod.spec().security_context().fs_group_change_policy()
        == Some(PodFSGroupChangePolicy::OnRootMismatch)
        || pod.status().phase() == Some(PodPhase::Running);
    let path = path.to_owned();
    let apply = move || -> io::Result<()> {
        let root = path.metadata()?;
        if !root.is_dir()
            || (lazy && root.gid() == group && root.mode() & DIRECTORY_BITS == DIRECTORY_BITS)
        {
            return Ok(());
        }
        let mut refusal = None;
        change(&path.canonicalize()?, group, 0, &mut refusal)?;
        if let Some(error) = refusal {
            tracing::warn!(%error, "some files in {} do not take the fsGroup", path.display());
        }
        Ok(())
    };
    Ok(tokio::task::spawn_blocking(apply).await??)
}

/// Works on open files, so that a container cannot lead it out of the volume by a link.
///
/// As with the kubelet, a file that refuses the change does not keep the pod from starting: NFS
/// with `root_squash` refuses all, and snapshot directories are read-only. `refusal` keeps the last
/// error.
fn change(
    path: &Path,
    group: u32,
    depth: usize,
    refusal: &mut Option<io::Error>,
) -> io::Result<()> {
    let file = File::from(rustix::fs::open(
        path,
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )?);
    let found = file.metadata()?;
    let pinned = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));

    if found.is_symlink() {
        if let Err(error) =
            chownat(&file, "", None, Some(Gid::from_raw(group)), AtFlags::EMPTY_PATH)
        {
            *refusal = Some(error.into());
        }
        return Ok(());
    }
    if depth > DEPTH_MAX {
        return Ok(());
    }
    if found.is_dir() {
        for child in files::list(&pinned) {
            files::removed(change(&child, group, depth + 1, refusal))?;
        }
    }

    let bits = if found.is_dir() { DIRECTORY_BITS } else { FILE_BITS };
    let changed = chown(&pinned, None, Some(group))
        .and_then(|()| fs::set_permissions(&pinned, Permissions::from_mode(found.mode() | bits)));
    if let Err(error) = changed {
        *refusal = Some(error);
    }
    Ok(())
}
