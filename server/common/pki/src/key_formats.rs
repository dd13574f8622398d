//! Private keys of authorities in every form that OpenSSL, cfssl and kubeadm write: PKCS#8, PKCS#1
//! and SEC1.

use anyhow::{Context, Result};
use rcgen::KeyPair;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::alg_id::{ECDSA_P256, ECDSA_P384, RSA_ENCRYPTION};
use rustls::pki_types::pem::PemObject;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;

/// Reads a key. rcgen knows PKCS#8 alone, which is one of the other forms behind the name of its
/// algorithm.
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
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use x509_parser::der_parser::parse_der;

    use super::*;

    #[test]
    fn a_key_in_sec1_is_the_same_key() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384] {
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
