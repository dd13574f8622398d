//! Backups in Trireme's format: checking and reading agree, and what is read can be restored.

use std::sync::Arc;

use raft_backup::{Backup, Origin, Reader};
use sha2::{Digest, Sha256};
use tests_solo::TestKeyring;

use crate::store;
use crate::target::Target;

pub(super) const TARGET: Target = Target { name: "backups", seeds, check };

/// The sizes of the file's magic, and of a frame's kind, length and checksum
/// (docs/reference/formats.md).
const MAGIC_BYTES: usize = 16;
const HEAD_BYTES: usize = 9;

fn seeds() -> Vec<Vec<u8>> {
    let origin =
        || Origin { cluster: "c".to_owned(), member: "m".to_owned(), taken_s: 5, keys: None };
    [1, 3]
        .map(|keys| {
            Backup::new(store::snapshot(keys), Arc::new(TestKeyring), origin()).flatten().collect()
        })
        .into()
}

/// Corrects the checksums, behind which no mutation would get.
fn seal(file: &mut [u8]) -> Option<()> {
    let mut at = MAGIC_BYTES;
    loop {
        let (before, rest) = file.split_at_mut_checked(at)?;
        let (head, rest) = rest.split_first_chunk_mut::<HEAD_BYTES>()?;
        let body =
            rest.get_mut(..u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize)?;
        if let (b'Z', Some(digest)) = (head[0], body.last_chunk_mut::<32>()) {
            *digest = Sha256::digest(before).into();
        }
        let sum = crc32c::crc32c(&[&(at as u64).to_le_bytes(), &head[..1], &*body].concat());
        head[5..].copy_from_slice(&sum.to_le_bytes());
        at += HEAD_BYTES + body.len();
    }
}

fn check(input: &[u8]) -> Option<()> {
    let mut file = input.to_vec();
    seal(&mut file);
    let (summary, contents) =
        (Reader::new(&file[..]).ok()?.check(), Reader::new(&file[..]).ok()?.contents());
    assert_eq!(
        summary.ok().map(|it| it.entries),
        contents.as_ref().ok().map(|it| it.versions.len() as u64)
    );
    store::restore(contents.ok()?)
}
