//! RSA signatures (RFC 8017) by keys of 1024 to 2047 bits, which Go verifies. aws-lc-rs has no PSS
//! for them. Longer keys are left to it.
//!
//! Nothing here is secret, so nothing needs constant time. Nothing is parsed: the expected block is
//! built, and compared whole.

use std::ops::Range;

use aws_lc_rs::digest::{self, Algorithm, SHA256, SHA384};
use num_bigint::BigUint;

/// From Go's smallest key to that of aws-lc-rs.
const MODULUS_BITS: Range<u64> = 1024..2048;
/// Go takes public exponents below 2^31.
const EXPONENT_BITS: Range<u64> = 2..32;

/// The padding of a signature.
#[derive(Clone, Copy, Debug)]
pub enum Padding {
    /// RSASSA-PKCS1-v1_5
    Pkcs1,
    /// RSASSA-PSS, with a salt as long as the hash.
    Pss,
}

/// Whether a short key, given as modulus and exponent in big-endian bytes, has signed a message
/// with a hash of SHA-2.
pub fn verify(
    (modulus, exponent): (&[u8], &[u8]),
    (padding, hash): (Padding, &'static Algorithm),
    message: &[u8],
    signature: &[u8],
) -> bool {
    let [modulus, exponent, number] = [modulus, exponent, signature].map(BigUint::from_bytes_be);
    let is_key = MODULUS_BITS.contains(&modulus.bits())
        && EXPONENT_BITS.contains(&exponent.bits())
        && exponent.bit(0);
    let bits = modulus.bits() as usize;
    if !is_key || signature.len() != bits.div_ceil(8) || number >= modulus {
        return false;
    }

    let block = number.modpow(&exponent, &modulus);
    let digest = digest::digest(hash, message);
    let expected = match padding {
        Padding::Pkcs1 => Some(pkcs1(hash, digest.as_ref(), signature.len())),
        Padding::Pss => {
            salt(hash, &block, bits - 1).map(|salt| pss(hash, digest.as_ref(), &salt, bits - 1))
        }
    };
    expected.is_some_and(|expected| BigUint::from_bytes_be(&expected) == block)
}

/// EMSA-PKCS1-v1_5. The shortest key has room for the longest hash.
fn pkcs1(hash: &'static Algorithm, digest: &[u8], length: usize) -> Vec<u8> {
    let id = if *hash == SHA256 {
        1
    } else if *hash == SHA384 {
        2
    } else {
        3
    };
    let size = digest.len() as u8;
    // The DER header of DigestInfo. `id` ends the OID of the hash, 2.16.840.1.101.3.4.2.
    let info = [
        0x30,
        0x11 + size,
        0x30,
        0x0d,
        0x06,
        0x09,
        0x60,
        0x86,
        0x48,
        0x01,
        0x65,
        0x03,
        0x04,
        0x02,
        id,
        0x05,
        0x00,
        0x04,
        size,
    ];
    [&[0, 1][..], &vec![0xff; length - 3 - info.len() - digest.len()], &[0], &info, digest].concat()
}

/// The salt in a PSS block of `bits` bits, or `None` if the block is too short for one.
fn salt(hash: &'static Algorithm, block: &BigUint, bits: usize) -> Option<Vec<u8>> {
    let bytes = block.to_bytes_be();
    let size = hash.output_len();
    let length = bits.div_ceil(8);
    length.checked_sub(2 * size + 2)?;
    let bytes = [vec![0; length.checked_sub(bytes.len())?], bytes].concat();
    let (data, seed) = bytes[..length - 1].split_at(length - 1 - size);
    Some(masked(hash, data, seed).split_off(data.len() - size))
}

/// EMSA-PSS with a salt that fits.
fn pss(hash: &'static Algorithm, digest: &[u8], salt: &[u8], bits: usize) -> Vec<u8> {
    let seed = digest::digest(hash, &[&[0; 8][..], digest, salt].concat());
    let length = bits.div_ceil(8);
    let data = [&vec![0; length - 2 * salt.len() - 2][..], &[1], salt].concat();
    let mut block = [&masked(hash, &data, seed.as_ref())[..], seed.as_ref(), &[0xbc]].concat();
    block[0] &= 0xff >> (8 * length - bits);
    block
}

/// XORs the data with the mask that MGF1 generates from the seed.
fn masked(hash: &'static Algorithm, data: &[u8], seed: &[u8]) -> Vec<u8> {
    let mask = (0_u32..).flat_map(|counter| {
        digest::digest(hash, &[seed, &counter.to_be_bytes()].concat()).as_ref().to_vec()
    });
    data.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect()
}
