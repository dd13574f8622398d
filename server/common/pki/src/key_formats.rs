//! Private keys in every form that OpenSSL, cfssl and kubeadm write: PKCS#8, PKCS#1 and SEC1.

use anyhow::{Context, Result};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, RsaKeyPair,
};
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PKCS_RSA_SHA256,
    SignatureAlgorithm,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

/// rcgen also reads keys on P-521 and for ML-DSA, but agents of 0.6.0 cannot verify what those
/// sign.
const ALGORITHMS: [&SignatureAlgorithm; 4] =
    [&PKCS_RSA_SHA256, &PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &PKCS_ED25519];

/// Reads a key. The pair serializes as PKCS#8, whatever form it was read from.
pub fn key_pair(pem: &str) -> Result<KeyPair> {
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).context("reading a PEM private key")?;
    to_pkcs8(key.secret_der())
        .and_then(|pkcs8| KeyPair::try_from(pkcs8).ok())
        .filter(|pair| ALGORITHMS.contains(&pair.algorithm()))
        .context("the key is not RSA (2048 to 8192 bits), ECDSA (P-256, P-384) or Ed25519")
}

/// rcgen reads the other forms too, but writes their bytes back under the label of PKCS#8.
fn to_pkcs8(der: &[u8]) -> Option<Vec<u8>> {
    match PrivateKeyDer::try_from(der).ok()? {
        PrivateKeyDer::Pkcs1(_) => {
            Some(RsaKeyPair::from_der(der).ok()?.as_der().ok()?.as_ref().to_vec())
        }
        PrivateKeyDer::Sec1(_) => {
            let pair = [&ECDSA_P256_SHA256_ASN1_SIGNING, &ECDSA_P384_SHA384_ASN1_SIGNING]
                .into_iter()
                .find_map(|curve| EcdsaKeyPair::from_private_key_der(curve, der).ok())?;
            Some(pair.to_pkcs8v1().ok()?.as_ref().to_vec())
        }
        _ => Some(der.to_vec()),
    }
}

/// A key on P-256 in SEC1, with the label `EC PRIVATE KEY`. `None` for any other key.
pub(crate) fn to_sec1(pem: &str) -> Option<String> {
    let pkcs8 = key_pair(pem).ok()?.serialize_der();
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &pkcs8).ok()?;
    let sec1 = Pem::new("EC PRIVATE KEY", pair.private_key().as_der().ok()?.as_ref());
    Some(pem::encode_config(&sec1, EncodeConfig::new().set_line_ending(LineEnding::LF)))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use x509_parser::der_parser::parse_der;

    use super::*;
    use crate::keyring::Keyring;
    use crate::kubernetes_keys::derived_token_keys;

    /// The field `parameters` of an `ECPrivateKey` (RFC 5915) that names P-256.
    const NAMED_P256: &[u8] = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";

    #[test]
    fn a_converted_key_names_its_curve_and_loads_in_rustls() {
        let pair = crate::generate_key().unwrap();
        let pem = to_sec1(&pair.serialize_pem()).unwrap();
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap();

        assert!(matches!(key, PrivateKeyDer::Sec1(_)));
        assert_eq!(key.secret_der()[39..51], *NAMED_P256);
        tls_provider::provider(tls_provider::Side::Client)
            .key_provider
            .load_private_key(key)
            .unwrap();
        assert_eq!(key_pair(&pem).unwrap().public_key_raw(), pair.public_key_raw());
        assert_eq!(to_sec1(&pem), Some(pem));
    }

    #[test]
    fn a_key_in_sec1_is_the_same_key() {
        for algorithm in [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384] {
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

    #[test]
    fn a_key_in_pkcs1_is_written_as_pkcs8() {
        let pair = KeyPair::generate_for(&PKCS_RSA_SHA256).unwrap();
        let (_, pkcs8) = parse_der(pair.serialized_der()).unwrap();
        let pkcs1 = pkcs8.as_sequence().unwrap()[2].as_slice().unwrap();

        let read = key_pair(&pem::encode(&Pem::new("RSA PRIVATE KEY", pkcs1))).unwrap();

        assert_eq!(read.serialize_pem(), pair.serialize_pem());
    }

    #[test]
    fn an_ed25519_key_is_read_in_both_versions_of_pkcs8() {
        let seed = [7; 32];
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).unwrap();
        let public = pair.public_key().as_ref();
        let algorithm = b"\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
        for parts in [
            &[&b"\x30\x2e\x02\x01\x00"[..], algorithm, &seed][..],
            &[b"\x30\x51\x02\x01\x01", algorithm, &seed, b"\x81\x21\x00", public],
        ] {
            let pem = pem::encode(&Pem::new("PRIVATE KEY", parts.concat()));
            assert_eq!(key_pair(&pem).unwrap().public_key_raw(), public, "{pem}");
        }
    }

    /// 0.6.0 reads a key only with its public key, in this layout.
    #[test]
    fn new_converted_and_derived_keys_have_one_layout() {
        let before_scalar = b"\x30\x81\x87\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\
            \x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x04\x6d\x30\x6b\x02\x01\x01\x04\x20";
        let new = crate::generate_key().unwrap();
        let converted = key_pair(&to_sec1(&new.serialize_pem()).unwrap()).unwrap();
        let derived = derived_token_keys(&Keyring::generate().unwrap()).unwrap().remove(0);
        for pair in [new, converted, derived] {
            let rest = pair.serialized_der().strip_prefix(before_scalar).unwrap();
            assert_eq!(rest[32..], [b"\xa1\x44\x03\x42\x00", pair.public_key_raw()].concat());
        }
    }

    #[test]
    fn a_key_that_agents_cannot_verify_is_refused() {
        for algorithm in [&rcgen::PKCS_ECDSA_P521_SHA512, &rcgen::PKCS_ML_DSA_44] {
            let pem = KeyPair::generate_for(algorithm).unwrap().serialize_pem();
            assert!(key_pair(&pem).is_err(), "{algorithm:?}");
        }
    }
}
