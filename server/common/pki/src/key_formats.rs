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
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use x509_parser::der_parser::parse_der;

    use super::*;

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
}
