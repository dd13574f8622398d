//! A certificate with its private key, in two PEM files.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result};

/// A certificate with its private key, both PEM.
#[derive(Clone, Debug)]
pub struct CertifiedKey {
    /// The certificate, PEM.
    pub cert_pem: String,
    /// Its private key, PKCS#8 in PEM.
    pub key_pem: String,
}

impl CertifiedKey {
    /// Reads `<stem>.crt` and `<stem>.key`.
    pub fn read(stem: &Path) -> Result<Self> {
        let read = |ext: &str| {
            let path = stem.with_extension(ext);
            fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
        };
        Ok(Self { cert_pem: read("crt")?, key_pem: read("key")? })
    }

    /// Writes `<stem>.crt` and `<stem>.key`, the key readable by its owner only.
    pub fn write(&self, stem: &Path) -> Result<()> {
        if let Some(folder) = stem.parent() {
            fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
        }
        // Each file is whole; a process that reads between the two writes finds that they do not fit, and reads again.
        write_private(&stem.with_extension("key"), self.key_pem.as_bytes())?;
        write_public(&stem.with_extension("crt"), self.cert_pem.as_bytes())
    }
}

/// Writes a file that only its owner may read, replacing it whole.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<()> {
    write_whole(path, bytes, 0o600)
}

/// Writes a file that everybody may read, replacing it whole.
pub fn write_public(path: &Path, bytes: &[u8]) -> Result<()> {
    write_whole(path, bytes, 0o644)
}

fn write_whole(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    let partial = path.with_extension("partial");
    // What a crash has left may have the mode of a certificate.
    let _ = fs::remove_file(&partial);
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(&partial)
        .with_context(|| format!("writing {}", partial.display()))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&partial, path).with_context(|| format!("writing {}", path.display()))
}
