//! The payload of a log entry: proposals, each encoded by the member that made it, one after the
//! other, compressed with LZ4 where that saves space.
//!
//! Objects that are written together are much alike, and shrink to a fifth. The leader compresses
//! once; two members get the result over the network, and three write it to their disks twice.
//! Encrypted values do not compress, and stay as they are.

use std::mem::size_of;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// In place of the length of the first proposal: the uncompressed length and an LZ4 block follow.
/// No proposal is that long.
const COMPRESSED: u32 = u32::MAX;

/// The size of the header before the block: [`COMPRESSED`], and the uncompressed length.
const PREFIX: usize = 2 * size_of::<u32>();

/// Compressing less than this saves no page of the disk and no packet.
const COMPRESSED_MIN: usize = 1024;

/// LZ4 compresses no better than this. A payload that claims more is damaged, and must not cost
/// memory.
const RATIO_MAX: usize = 255;

/// Joins encoded proposals into a payload. It is compressed if that saves an eighth.
pub(crate) fn join<'a>(proposals: impl Iterator<Item = &'a Bytes> + Clone) -> Bytes {
    let length: usize = proposals.clone().map(|proposal| size_of::<u32>() + proposal.len()).sum();
    let mut joined = BytesMut::with_capacity(length);
    for proposal in proposals {
        let length = u32::try_from(proposal.len()).expect("a proposal is far below 4 GiB");
        joined.put_u32_le(length);
        joined.put_slice(proposal);
    }

    compress(&joined).unwrap_or_else(|| joined.freeze())
}

pub(crate) fn is_compressed(payload: &Bytes) -> bool {
    payload.starts_with(&COMPRESSED.to_le_bytes())
}

/// `None` when it saves less than an eighth.
fn compress(joined: &[u8]) -> Option<Bytes> {
    if joined.len() < COMPRESSED_MIN {
        return None;
    }
    let mut block = vec![0; PREFIX + lz4_flex::block::get_maximum_output_size(joined.len())];
    let length = lz4_flex::block::compress_into(joined, &mut block[PREFIX..]).ok()?;
    if length > joined.len() / 8 * 7 {
        return None;
    }

    let uncompressed_length = u32::try_from(joined.len()).ok()?;
    block[..4].copy_from_slice(&COMPRESSED.to_le_bytes());
    block[4..PREFIX].copy_from_slice(&uncompressed_length.to_le_bytes());
    // The copy drops the spare capacity, which would otherwise stay in the log's cache.
    Some(Bytes::copy_from_slice(&block[..PREFIX + length]))
}

/// Splits a payload into its proposals; `None` when it is damaged.
pub(crate) fn split(payload: Bytes) -> Option<Vec<Bytes>> {
    let mut joined = decompress(payload)?;
    let mut proposals = Vec::new();
    while !joined.is_empty() {
        let length = joined.try_get_u32_le().ok()? as usize;
        if joined.len() < length {
            return None;
        }
        proposals.push(joined.split_to(length));
    }
    Some(proposals)
}

fn decompress(payload: Bytes) -> Option<Bytes> {
    if !is_compressed(&payload) {
        return Some(payload);
    }

    // Skip the `COMPRESSED` marker.
    let mut block = payload.slice(4..);
    let claimed_length = block.try_get_u32_le().ok()? as usize;
    if claimed_length > block.len().saturating_mul(RATIO_MAX) {
        return None;
    }

    let mut joined = vec![0; claimed_length];
    let length = lz4_flex::block::decompress_into(&block, &mut joined).ok()?;
    (length == claimed_length).then(|| joined.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join_and_split(parts: Vec<Bytes>) -> usize {
        let joined = join(parts.iter());
        let length = joined.len();
        assert_eq!(split(joined), Some(parts));
        length
    }

    #[test]
    fn a_payload_splits_into_its_proposals() {
        for parts in [&[][..], &["a"], &["", "bcd", "e"]] {
            join_and_split(parts.iter().map(|p| Bytes::copy_from_slice(p.as_bytes())).collect());
        }
        assert_eq!(split(Bytes::from_static(&[1, 0, 0])), None);
        assert_eq!(split(Bytes::from_static(&[2, 0, 0, 0, 9])), None);
    }

    #[test]
    fn a_payload_is_compressed_only_where_it_shrinks() {
        let alike = Bytes::from("\"apiVersion\":\"v1\",".repeat(100));
        assert!(join_and_split(vec![alike.clone(), alike]) < 200);
        let mut noise = 1_u64;
        let random: Bytes = std::iter::repeat_with(|| {
            noise = noise
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            noise.to_be_bytes()[0]
        })
        .take(5000)
        .collect();
        assert_eq!(join_and_split(vec![random]), 5004);
    }

    #[test]
    fn a_damaged_payload_is_refused_or_split_without_much_memory() {
        let sound = join([&Bytes::from("name".repeat(1000))].into_iter());
        for at in 0..sound.len() {
            for bit in 0..8 {
                let mut damaged = sound.to_vec();
                damaged[at] ^= 1 << bit;
                let _ = split(damaged.into());
            }
            assert_eq!(
                split(sound.slice(..at)).filter(|parts| !parts.is_empty()),
                None,
                "cut at {at}"
            );
        }
    }
}
