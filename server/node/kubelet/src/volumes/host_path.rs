//! hostPath volumes and their types.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use api_json::Value;
use api_kinds::path::text;

use crate::host::files;

/// Makes the path where its type asks for that, and checks the type.
pub fn prepare(source: &Value, local_volumes: &Path) -> Result<PathBuf> {
    let (path, kind) = (Path::new(text(source, "path")), text(source, "type"));
    match kind {
        "" => return Ok(path.to_owned()),
        _ if path.exists() => {}
        // A provisioned volume must be writable for whatever user the pod runs as.
        "DirectoryOrCreate" => files::make_folder(path, if path.starts_with(local_volumes) { 0o777 } else { 0o755 })?,
        "FileOrCreate" => files::write(path, "", 0o644)?,
        _ => {}
    }
    let (fits, noun): (fn(&std::fs::FileType) -> bool, _) = match kind.trim_end_matches("OrCreate") {
        "Directory" => (std::fs::FileType::is_dir, "directory"),
        "File" => (std::fs::FileType::is_file, "file"),
        "Socket" => (FileTypeExt::is_socket, "socket file"),
        "CharDevice" => (FileTypeExt::is_char_device, "character device"),
        _ => (FileTypeExt::is_block_device, "block device"),
    };
    ensure!(
        path.metadata().is_ok_and(|found| fits(&found.file_type())),
        "hostPath type check failed: {} is not a {noun}",
        path.display()
    );
    Ok(path.to_owned())
}
