//! Private keys in every form that OpenSSL, cfssl and kubeadm write: PKCS#8, PKCS#1 and SEC1.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, RSA_ENCRYPTION};
use rustls::pki_types::pem::PemObject;
use x509_parser::der_parser::parse_der;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
/// The tags of the optional fields of an `ECPrivateKey` (RFC 5915).
const CURVE: u8 = 0xa0;
const PUBLIC_KEY: u8 = 0xa1;
/// The object identifier of P-256, 1.2.840.10045.3.1.7, in DER.
const P256: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
/// The length of a line of PEM (RFC 7468).
const PEM_COLUMNS: usize = 64;

/// Reads a key. rcgen reads only PKCS#8, so a key in another form is first wrapped in PKCS#8, which
/// adds the identifier of its algorithm.
pub fn key_pair(pem: &str) -> Result<KeyPair> {
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).context("reading a PEM private key")?;
    let algorithms = match key {
        PrivateKeyDer::Pkcs1(_) => &[RSA_ENCRYPTION][..],
        PrivateKeyDer::Sec1(_) => &[ECDSA_P256, ECDSA_P384],
        _ => return Ok(KeyPair::try_from(key.secret_der())?),
    };

    let mut wrapped = algorithms.iter().map(|algorithm| {
        let fields =
            [der(INTEGER, &[0]), der(SEQUENCE, algorithm), der(OCTET_STRING, key.secret_der())];
        der(SEQUENCE, &fields.concat())
    });
    let pair = wrapped.find_map(|pkcs8| KeyPair::try_from(pkcs8).ok());
    pair.context("the key is neither RSA of 2048 to 4096 bits nor on P-256 or P-384")
}

/// A key on P-256 in SEC1, with the label `EC PRIVATE KEY`. `None` for any other key.
pub(crate) fn to_sec1(pem: &str) -> Option<String> {
    let pair = key_pair(pem).ok()?;
    if pair.algorithm() != &PKCS_ECDSA_P256_SHA256 {
        return None;
    }

    // PKCS#8 wraps a SEC1 key, but that one lacks the curve, which a key on its own must name.
    let (_, pkcs8) = parse_der(pair.serialized_der()).ok()?;
    let (_, wrapped) = parse_der(pkcs8.as_sequence().ok()?.get(2)?.as_slice().ok()?).ok()?;
    let secret = wrapped.as_sequence().ok()?.get(1)?.as_slice().ok()?;
    let public_key = der(BIT_STRING, &[&[0], pair.public_key_raw()].concat());
    let fields = [
        der(INTEGER, &[1]),
        der(OCTET_STRING, secret),
        der(CURVE, P256),
        der(PUBLIC_KEY, &public_key),
    ];

    let sec1 = der(SEQUENCE, &fields.concat());
    let lines: String =
        sec1.chunks(PEM_COLUMNS / 4 * 3).map(|chunk| STANDARD.encode(chunk) + "\n").collect();
    Some(format!("-----BEGIN EC PRIVATE KEY-----\n{lines}-----END EC PRIVATE KEY-----\n"))
}

/// Encodes one DER value. A length below 128 takes one byte; a longer one follows a byte with the
/// number of its bytes.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length: Vec<u8> =
        content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match length[..] {
        [short @ ..0x80] => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], &length[..], content].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_converted_key_names_its_curve_and_loads_in_rustls() {
        let pair = crate::generate_key().unwrap();
        let pem = to_sec1(&pair.serialize_pem()).unwrap();
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap();

        assert!(matches!(key, PrivateKeyDer::Sec1(_)));
        assert_eq!(key.secret_der()[39..51], der(CURVE, P256));
        rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
        assert_eq!(key_pair(&pem).unwrap().public_key_raw(), pair.public_key_raw());
        assert_eq!(to_sec1(&pem), Some(pem));
    }

    #[test]
    fn a_key_in_sec1_is_the_same_key() {
        for algorithm in [&PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384] {
            let pair = KeyPair::generate_for(algorithm).unwrap();
            let (_, pkcs8) = parse_der(pair.serialized_der()).unwrap();
            let sec1 = STANDARD.encode(pkcs8.as_sequence().unwrap()[2].as_slice().unwrap());
            let label = "EC PRIVATE KEY";
            for pem in [
                format!("-----BEGIN {label}-----\n{sec1}\n-----END {label}-----\n"),
                pair.serialize_pem(),
            ] {
                assert_eq!(key_pair(&pem).unwrap().public_key_raw(), pair.public_key_raw());
            }
        }
    }
}
