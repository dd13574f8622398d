//! The ids of the images in an archive. `ctr` does not print them, and a tag may move to another
//! image.
//!
//! An image's id is the digest of its configuration, which is a file of its own in Docker's format
//! and in OCI's.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read};

use anyhow::{Context, Result};
use api_json::Value;

use super::pause::BLOCK;
use crate::host::files;

/// A larger file is a layer. Registries limit manifests and configurations to this size.
const CONFIG_MAX_BYTES: u64 = 4 << 20;
/// The place of the size in a tar header.
const SIZE: std::ops::Range<usize> = 124..136;
/// The place of the type in a tar header.
const TYPE: usize = 156;

/// Reads a tar stream. Blocks.
pub fn read(mut archive: impl Read) -> Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    // The size of a file above 8 GiB is in a PAX header before it.
    let mut pax_size = None;
    loop {
        let mut header = [0; BLOCK];
        match archive.read_exact(&mut header) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(ids),
            outcome => outcome?,
        }
        if header == [0; BLOCK] {
            return Ok(ids);
        }
        let size = pax_size
            .take()
            .or_else(|| parse_size(&header[SIZE]))
            .context("it is not a tar archive")?;

        let mut entry =
            archive.by_ref().take(size.checked_next_multiple_of(BLOCK as u64).unwrap_or(size));
        let mut content = Vec::new();
        if size <= CONFIG_MAX_BYTES {
            entry.by_ref().take(size).read_to_end(&mut content)?;
        }
        io::copy(&mut entry, &mut io::sink())?;

        if header[TYPE] == b'x' {
            pax_size = String::from_utf8_lossy(&content)
                .lines()
                .find_map(|line| line.split_once(" size=")?.1.parse().ok());
        } else if api_json::from_slice::<Value>(&content)
            .is_ok_and(|config| config.get("rootfs").is_some())
        {
            ids.insert(format!("sha256:{}", files::digest(&content)));
        }
    }
}

/// Octal text, or GNU's binary number.
fn parse_size(field: &[u8]) -> Option<u64> {
    if field[0] == 0x80 {
        return Some(u64::from_be_bytes(*field.last_chunk()?));
    }
    u64::from_str_radix(str::from_utf8(field).ok()?.trim_matches([' ', '\0']), 8).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containerd::pause::tar;

    const CONFIG: &[u8] = br#"{"rootfs": {"type": "layers"}}"#;

    #[test]
    fn configurations_are_found_behind_layers_of_any_size() {
        let expected = BTreeSet::from([format!("sha256:{}", files::digest(CONFIG))]);
        for bytes in [0, 1, BLOCK, 5 << 20] {
            let archive =
                tar(&[("layer", &vec![7; bytes]), ("index.json", b"{}"), ("config", CONFIG)]);
            assert_eq!(read(&archive[..]).unwrap(), expected, "{bytes}");
        }

        let mut gnu = tar(&[("layer", &[7; 513]), ("config", CONFIG)]);
        gnu[SIZE].copy_from_slice(&[0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 1]);
        assert_eq!(read(&gnu[..]).unwrap(), expected);

        let mut pax = tar(&[("pax", b"12 size=513\n"), ("layer", &[7; 513]), ("config", CONFIG)]);
        pax[TYPE] = b'x';
        pax[2 * BLOCK..][SIZE].fill(b'0');
        assert_eq!(read(&pax[..]).unwrap(), expected);
    }

    #[test]
    fn another_format_is_an_error() {
        assert!(read(&[b'x'; BLOCK][..]).is_err());
    }
}
