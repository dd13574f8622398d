//! The ids of the images in an archive. `ctr` does not print them, and a tag may move to another
//! image.
//!
//! An image's id is the digest of its configuration, which is a file of its own in Docker's format
//! and in OCI's.

use std::collections::BTreeSet;
use std::io::Read;

use anyhow::{Context, Result};
use api_json::Value;

use crate::host::files;

/// A larger file is a layer. Registries limit manifests and configurations to this size.
const CONFIG_MAX_BYTES: u64 = 4 << 20;

/// Reads a tar stream. Blocks.
pub fn read(archive: impl Read) -> Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry.context("it is not a tar archive")?;
        if entry.size() > CONFIG_MAX_BYTES {
            continue;
        }

        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        let config = api_json::from_slice::<Value>(&content);
        if config.is_ok_and(|config| config.get("rootfs").is_some()) {
            ids.insert(format!("sha256:{}", files::digest(&content)));
        }
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containerd::pause::tar;

    /// The unit of the tar format.
    const BLOCK: usize = 512;
    const CONFIG: &[u8] = br#"{"rootfs": {"type": "layers"}}"#;

    fn change_header(header: &mut [u8], change: impl FnOnce(&mut tar::Header)) {
        let mut changed = tar::Header::from_byte_slice(&header[..BLOCK]).clone();
        change(&mut changed);
        changed.set_cksum();
        header[..BLOCK].copy_from_slice(changed.as_bytes());
    }

    #[test]
    fn configurations_are_found_behind_layers_of_any_size() {
        let expected = BTreeSet::from([format!("sha256:{}", files::digest(CONFIG))]);
        for bytes in [0, 1, BLOCK, 5 << 20] {
            let archive =
                tar(&[("layer", &vec![7; bytes]), ("index.json", b"{}"), ("config", CONFIG)]);
            assert_eq!(read(&archive[..]).unwrap(), expected, "{bytes}");
        }

        // The size of a file above 8 GiB is GNU's binary number, or is in a PAX header before it.
        let mut gnu = tar(&[("layer", &[7; 513]), ("config", CONFIG)]);
        let size = [0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 1];
        change_header(&mut gnu, |header| header.as_old_mut().size = size);
        assert_eq!(read(&gnu[..]).unwrap(), expected);

        let mut pax = tar(&[("pax", b"12 size=513\n"), ("layer", &[7; 513]), ("config", CONFIG)]);
        change_header(&mut pax, |header| header.set_entry_type(tar::EntryType::XHeader));
        change_header(&mut pax[2 * BLOCK..], |header| header.set_size(0));
        assert_eq!(read(&pax[..]).unwrap(), expected);
    }

    #[test]
    fn another_format_is_an_error() {
        assert!(read(&[b'x'; BLOCK][..]).is_err());
    }
}
