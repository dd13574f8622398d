//! A certificate with its private key, in two PEM files.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::certificates::entries;
use crate::{key_formats, read_file, write_private, write_public};

/// The ending of a key that waits for its certificate.
const NEXT_KEY: &str = "next";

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
        let read = |ext: &str| read_file(&stem.with_extension(ext));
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

    /// As [`Self::write`], for a pair that cannot be issued again without the old one: after a crash [`Self::recover`] leaves one
    /// of the two.
    pub fn replace(&self, stem: &Path) -> Result<()> {
        write_private(&stem.with_extension(NEXT_KEY), self.key_pem.as_bytes())?;
        write_public(&stem.with_extension("crt"), self.cert_pem.as_bytes())?;
        take_next_key(stem)
    }

    /// Finishes a [`Self::replace`] that has written its certificate.
    pub fn recover(stem: &Path) -> Result<()> {
        let read = |ext: &str| read_file(&stem.with_extension(ext));
        let (Ok(key_pem), Ok(cert_pem)) = (read(NEXT_KEY), read("crt")) else { return Ok(()) };
        let key = key_formats::key_pair(&key_pem)?;
        let fits = entries(&cert_pem).first().is_some_and(|leaf| leaf.public_key == key.public_key_raw());
        if fits { take_next_key(stem) } else { Ok(()) }
    }
}

fn take_next_key(stem: &Path) -> Result<()> {
    let key = stem.with_extension("key");
    fs::rename(stem.with_extension(NEXT_KEY), &key).with_context(|| format!("writing {}", key.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CertificateAuthority, Subject};

    #[test]
    fn a_crash_in_a_replacement_leaves_a_pair() {
        let (folder, authority) = (tempfile::tempdir().unwrap(), CertificateAuthority::generate().unwrap());
        let (stem, issue) = (folder.path().join("n1"), || authority.issue(&Subject::node("n1")).unwrap());
        let (old, new) = (issue(), issue());
        // Before the certificate is written, and after.
        for expected in [&old, &new] {
            old.replace(&stem).unwrap();
            fs::write(stem.with_extension(NEXT_KEY), &new.key_pem).unwrap();
            fs::write(stem.with_extension("crt"), &expected.cert_pem).unwrap();
            CertifiedKey::recover(&stem).unwrap();
            assert_eq!(CertifiedKey::read(&stem).unwrap().key_pem, expected.key_pem);
        }
    }
}
