//! hostPath volumes and their types.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use api_types::core::{HostPathType, HostPathVolumeSource};

use crate::host::files;

/// Makes the path where its type asks for that, and checks the type.
pub fn prepare(source: &HostPathVolumeSource, local_volumes: &Path) -> Result<PathBuf> {
    let (path, kind) = (Path::new(source.path()), source.type_().unwrap_or(HostPathType::Unset));
    match kind {
        _ if path.exists() => {}
        // A provisioned volume must be writable for whatever user the pod runs as.
        HostPathType::DirectoryOrCreate => {
            files::make_folder(path, if path.starts_with(local_volumes) { 0o777 } else { 0o755 })?
        }
        HostPathType::FileOrCreate => files::write(path, "", 0o644)?,
        _ => {}
    }
    let (fits, noun): (fn(&std::fs::FileType) -> bool, _) = match kind {
        HostPathType::Unset => return Ok(path.to_owned()),
        HostPathType::Directory | HostPathType::DirectoryOrCreate => (std::fs::FileType::is_dir, "directory"),
        HostPathType::File | HostPathType::FileOrCreate => (std::fs::FileType::is_file, "file"),
        HostPathType::Socket => (FileTypeExt::is_socket, "socket file"),
        HostPathType::CharDevice => (FileTypeExt::is_char_device, "character device"),
        HostPathType::BlockDevice => (FileTypeExt::is_block_device, "block device"),
    };
    ensure!(
        path.metadata().is_ok_and(|found| fits(&found.file_type())),
        "hostPath type check failed: {} is not a {noun}",
        path.display()
    );
    Ok(path.to_owned())
}
