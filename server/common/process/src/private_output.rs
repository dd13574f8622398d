//! Standard output that carries a key.

use std::fs::{File, Permissions};
use std::io::{self, stdout};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;

/// The permission bits of the group and of other users.
const OTHERS: u32 = 0o077;

/// Closes standard output to other users, if it is a regular file. A shell creates the file of `>`
/// readable by all. Call this before printing a key.
pub fn close_to_others() {
    let close = || -> io::Result<()> {
        let file = File::from(stdout().as_fd().try_clone_to_owned()?);
        let metadata = file.metadata()?;
        let mode = metadata.permissions().mode();
        if metadata.is_file() && mode & OTHERS != 0 {
            file.set_permissions(Permissions::from_mode(mode & !OTHERS))?;
        }
        Ok(())
    };
    // The file may belong to another user, or its file system may have no modes.
    if let Err(error) = close() {
        eprintln!("warning: other users may read the key in the output file: {error}");
    }
}
