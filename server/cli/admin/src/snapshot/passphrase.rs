//! The passphrase file of a restore. It may have been saved by a different editor than the file
//! that the backup was made with.

use std::path::Path;

use anyhow::Result;
use raft_backup::WrappedKeys;
use trireme_pki::keyring::{Keyring, passphrase_line};

/// Decrypts a backup's keys with the first line of a file.
pub(super) fn unwrap_keys(wrapped: &WrappedKeys, path: &Path) -> Result<Keyring> {
    let line = passphrase_line(path)?;
    // In backups of 0.6.0 and earlier, a file's byte order mark and the spaces after it are a part
    // of the passphrase.
    Keyring::unwrap(wrapped, line.trim().as_bytes())
        .or_else(|_| Keyring::unwrap(wrapped, format!("\u{feff}{}", line.trim_end()).as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_that_was_stored_with_its_mark_works() {
        let directory = tempfile::tempdir().unwrap();
        let keyring = Keyring::open_or_generate(&directory.path().join("keys")).unwrap();
        let wrapped = keyring.wrap("\u{feff} ab".as_bytes()).unwrap();
        let file = directory.path().join("passphrase");
        for (text, is_right) in [("\u{feff} ab\r\n", true), ("\u{feff} ac\r\n", false)] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(unwrap_keys(&wrapped, &file).is_ok(), is_right, "{text:?}");
        }
    }
}
