//! Snapshots of etcd, which are bbolt files: what is imported is no larger than the file, and can
//! be restored.

use raft_backup::etcd::{Export, import};
use sha2::{Digest, Sha256};

use crate::store;
use crate::target::Target;

pub(super) const TARGET: Target = Target { name: "bbolt", seeds, check };

/// A database is a whole number of these.
const SECTOR_BYTES: usize = 512;
/// Where the two copies of the metadata are in the seeds, and how many bytes their checksum covers.
const META_AT: [usize; 2] = [16, 4096 + 16];
const META_BYTES: usize = 56;

/// With inline buckets alone, and with a tree of two levels. The digest is left off.
fn seeds() -> Vec<Vec<u8>> {
    let database = |keys| {
        let file: Vec<u8> = Export::new(&store::snapshot(keys)).flatten().collect();
        file[..file.len() - Sha256::output_size()].to_vec()
    };
    vec![database(1), database(60)]
}

/// Corrects the length and the checksums, behind which no mutation would get.
fn sealed(input: &[u8]) -> Vec<u8> {
    let mut file = input.to_vec();
    file.resize(input.len().next_multiple_of(SECTOR_BYTES), 0);
    for at in META_AT {
        let Some(meta) = file.get_mut(at..at + META_BYTES + 8) else { break };
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let sum = meta[..META_BYTES].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
        meta[META_BYTES..].copy_from_slice(&sum.to_le_bytes());
    }
    let digest = Sha256::digest(&file);
    file.extend_from_slice(&digest);
    file
}

fn check(input: &[u8]) -> Option<()> {
    let file = sealed(input);
    let contents = import(&file[..], file.len() as u64).ok()?;
    assert!(
        contents.versions.iter().map(|(_, record)| record.key.len()).sum::<usize>() <= file.len()
    );
    store::restore(contents)
}
