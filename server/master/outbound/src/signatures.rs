//! The signature algorithms that servers may use: ring's, and the further ones that Go verifies
//! (P-521, ECDSA with SHA-512, RSA from 1024 bits).

use std::sync::LazyLock;

use api_rest::token::short_rsa::{self, Padding};
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use aws_lc_rs::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::alg_id::{
    self, ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512,
};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::RSAPublicKey;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// For certificates, and by scheme for handshakes.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
    // TLS 1.3 uses only the first algorithm of a scheme.
    let with_sha512 = (SignatureScheme::ECDSA_NISTP521_SHA512, &FURTHER[..3]);
    let mapping = of_ring.mapping.iter().map(|(scheme, all)| (*scheme, with_short_keys(all)));
    WebPkiSupportedAlgorithms {
        all: [with_short_keys(of_ring.all), &FURTHER].concat().leak(),
        mapping: Vec::leak(mapping.chain([with_sha512]).collect()),
    }
});

/// The same algorithms, with the RSA ones extended to short keys. webpki tries only the first
/// algorithm that fits a key's type.
fn with_short_keys(algorithms: &[Algorithm]) -> &'static [Algorithm] {
    let schemes = [
        (alg_id::RSA_PKCS1_SHA256, (Padding::Pkcs1, &SHA256)),
        (alg_id::RSA_PKCS1_SHA384, (Padding::Pkcs1, &SHA384)),
        (alg_id::RSA_PKCS1_SHA512, (Padding::Pkcs1, &SHA512)),
        (alg_id::RSA_PSS_SHA256, (Padding::Pss, &SHA256)),
        (alg_id::RSA_PSS_SHA384, (Padding::Pss, &SHA384)),
        (alg_id::RSA_PSS_SHA512, (Padding::Pss, &SHA512)),
    ];
    let extended = |&of_ring: &Algorithm| -> Algorithm {
        match schemes.iter().find(|(id, _)| *id == of_ring.signature_alg_id()) {
            Some(&(_, scheme)) => Box::leak(Box::new(Rsa { of_ring, scheme })),
            None => of_ring,
        }
    };
    Vec::leak(algorithms.iter().map(extended).collect())
}

#[derive(Debug)]
struct Rsa {
    of_ring: Algorithm,
    scheme: (Padding, &'static digest::Algorithm),
}

impl SignatureVerificationAlgorithm for Rsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.of_ring.verify_signature(key, message, signature).or_else(|refusal| {
            let (_, key) = RSAPublicKey::from_der(key).map_err(|_| InvalidSignature)?;
            let is_valid =
                short_rsa::verify((key.modulus, key.exponent), self.scheme, message, signature);
            if is_valid { Ok(()) } else { Err(refusal) }
        })
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.signature_alg_id()
    }
}

/// The ECDSA algorithms that ring lacks. The first three are those with SHA-512.
static FURTHER: [Algorithm; 5] = [
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P384, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P256, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA384, hash: &SHA384 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA256, hash: &SHA256 },
];

#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    id: AlgorithmIdentifier,
    hash: &'static digest::Algorithm,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        // The library refuses a hash of less than half the size of the curve. Zeros in front leave
        // its value as it is.
        let hash = [&vec![0; SHA512.output_len() - hash.as_ref().len()], hash.as_ref()].concat();

        macro_rules! verify_on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&hash, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.curve {
            curve if curve == ECDSA_P256 => verify_on!(p256),
            curve if curve == ECDSA_P384 => verify_on!(p384),
            _ => verify_on!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}
