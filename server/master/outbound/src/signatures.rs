//! The signature algorithms that servers may use: the provider's, and RSA from 1024 bits, which Go
//! verifies too.

use std::sync::LazyLock;

use api_rest::token::short_rsa::{self, Padding};
use aws_lc_rs::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use tls_provider::Side;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::RSAPublicKey;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// For certificates, and by scheme for handshakes.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let standard = tls_provider::provider(Side::Client).signature_verification_algorithms;
    let mapping = standard.mapping.iter().map(|(scheme, all)| (*scheme, with_short_keys(all)));
    WebPkiSupportedAlgorithms {
        all: with_short_keys(standard.all),
        mapping: Vec::leak(mapping.collect()),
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
    let extended = |&standard: &Algorithm| -> Algorithm {
        match schemes.iter().find(|(id, _)| *id == standard.signature_alg_id()) {
            Some(&(_, scheme)) => Box::leak(Box::new(Rsa { standard, scheme })),
            None => standard,
        }
    };
    Vec::leak(algorithms.iter().map(extended).collect())
}

#[derive(Debug)]
struct Rsa {
    standard: Algorithm,
    scheme: (Padding, &'static digest::Algorithm),
}

impl SignatureVerificationAlgorithm for Rsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.standard.verify_signature(key, message, signature).or_else(|refusal| {
            let (_, key) = RSAPublicKey::from_der(key).map_err(|_| InvalidSignature)?;
            let is_valid =
                short_rsa::verify((key.modulus, key.exponent), self.scheme, message, signature);
            if is_valid { Ok(()) } else { Err(refusal) }
        })
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.standard.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.standard.signature_alg_id()
    }
}
