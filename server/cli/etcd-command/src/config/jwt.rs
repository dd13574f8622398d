//! `--auth-token=jwt,…`: the keys that sign and verify JSON Web Tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self as sig, UnparsedPublicKey, VerificationAlgorithm};
use trireme_etcd_api::{JwtKeys, Settings};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, parse_x509_pem};

/// etcd's default.
const TTL: Duration = Duration::from_secs(300);

/// Applies the flag's value.
pub(super) fn configure(value: &str, settings: &mut Settings) -> Result<()> {
    let mut parts = value.split(',');
    match parts.next() {
        Some("simple") => return Ok(()),
        Some("jwt") => {}
        _ => bail!("expected simple or jwt"),
    }

    let options: BTreeMap<&str, &str> = parts
        .map(|part| part.split_once('='))
        .collect::<Option<_>>()
        .context("expected NAME=VALUE")?;
    let read = |name: &str| {
        options
            .get(name)
            .map(|path| std::fs::read(path).with_context(|| format!("reading {path}")))
            .transpose()
    };

    let algorithm = options.get("sign-method").context("sign-method is missing")?;
    settings.token_ttl = options
        .get("ttl")
        .map_or(Ok(TTL), |ttl| api_duration::flag::duration(ttl))
        .map_err(|why| anyhow!("ttl: {why}"))?;
    settings.jwt = Some(Arc::new(Keys::new(algorithm, read("priv-key")?, read("pub-key")?)?));
    Ok(())
}

enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn sig::RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static sig::EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    Ed25519,
}

impl Method {
    fn parse(algorithm: &str) -> Result<Self> {
        Ok(match algorithm {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(&sig::RSA_PKCS1_SHA256, &sig::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&sig::RSA_PKCS1_SHA384, &sig::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&sig::RSA_PKCS1_SHA512, &sig::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&sig::RSA_PSS_SHA256, &sig::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&sig::RSA_PSS_SHA384, &sig::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&sig::RSA_PSS_SHA512, &sig::RSA_PSS_2048_8192_SHA512),
            "ES256" => {
                Self::Ecdsa(&sig::ECDSA_P256_SHA256_FIXED_SIGNING, &sig::ECDSA_P256_SHA256_FIXED)
            }
            "ES384" => {
                Self::Ecdsa(&sig::ECDSA_P384_SHA384_FIXED_SIGNING, &sig::ECDSA_P384_SHA384_FIXED)
            }
            "EdDSA" => Self::Ed25519,
            _ => bail!(
                "sign-method {algorithm:?} is not supported: use RS*, PS*, HS*, ES256, ES384 or EdDSA"
            ),
        })
    }
}

struct Keys {
    algorithm: String,
    method: Method,
    /// PKCS#8, or the secret of an HMAC; empty when this member only verifies.
    private: Vec<u8>,
    public: Vec<u8>,
}

impl Keys {
    fn new(algorithm: &str, private: Option<Vec<u8>>, public: Option<Vec<u8>>) -> Result<Self> {
        let mut keys = Self {
            algorithm: algorithm.to_owned(),
            method: Method::parse(algorithm)?,
            private: Vec::new(),
            public: Vec::new(),
        };
        if matches!(keys.method, Method::Hmac(_)) {
            keys.private = private
                .filter(|secret| !secret.is_empty())
                .context("priv-key is missing or empty")?;
            return Ok(keys);
        }

        if let Some(pem) = private {
            let pair = trireme_pki::key_formats::key_pair(&String::from_utf8_lossy(&pem))
                .context("priv-key")?;
            keys.private = pair.serialize_der();
            keys.public = pair.public_key_raw().to_vec();
        }
        if let Some(pem) = public {
            keys.public =
                public_key(&pem).context("pub-key must be a public key or a certificate in PEM")?;
        }

        ensure!(!keys.public.is_empty(), "pub-key or priv-key is required");
        let is_pair = keys.private.is_empty()
            || keys.sign(b"").is_some_and(|signature| keys.verify(b"", &signature));
        ensure!(is_pair, "priv-key, pub-key and sign-method do not match");
        Ok(keys)
    }
}

fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    let (_, block) = parse_x509_pem(pem).ok()?;
    Some(match block.label.as_str() {
        "CERTIFICATE" => block.parse_x509().ok()?.public_key().subject_public_key.data.to_vec(),
        "RSA PUBLIC KEY" => block.contents.clone(),
        _ => {
            let (_, info) = SubjectPublicKeyInfo::from_der(&block.contents).ok()?;
            info.subject_public_key.data.to_vec()
        }
    })
}

impl JwtKeys for Keys {
    fn algorithm(&self) -> &str {
        &self.algorithm
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        Some(match self.method {
            Method::Hmac(hash) => {
                hmac::sign(&hmac::Key::new(hash, &self.private), message).as_ref().to_vec()
            }
            Method::Rsa(padding, _) => {
                let key = sig::RsaKeyPair::from_pkcs8(&self.private).ok()?;
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(padding, &random, message, &mut signature).ok()?;
                signature
            }
            Method::Ecdsa(curve, _) => {
                let key = sig::EcdsaKeyPair::from_pkcs8(curve, &self.private).ok()?;
                key.sign(&random, message).ok()?.as_ref().to_vec()
            }
            Method::Ed25519 => {
                let key = sig::Ed25519KeyPair::from_pkcs8_maybe_unchecked(&self.private).ok()?;
                key.sign(message).as_ref().to_vec()
            }
        })
    }

    fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let algorithm = match self.method {
            Method::Hmac(hash) => {
                return hmac::verify(&hmac::Key::new(hash, &self.private), message, signature)
                    .is_ok();
            }
            Method::Rsa(_, algorithm) | Method::Ecdsa(_, algorithm) => algorithm,
            Method::Ed25519 => &sig::ED25519,
        };
        UnparsedPublicKey::new(algorithm, &self.public).verify(message, signature).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_key_verifies_and_cannot_sign() {
        for (name, algorithm) in
            [("ES256", &rcgen::PKCS_ECDSA_P256_SHA256), ("EdDSA", &rcgen::PKCS_ED25519)]
        {
            let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let signature = Keys::new(name, Some(pair.serialize_pem().into()), None)
                .unwrap()
                .sign(b"claims")
                .unwrap();
            let verifier = Keys::new(name, None, Some(pair.public_key_pem().into())).unwrap();
            assert!(verifier.verify(b"claims", &signature));
            assert!(!verifier.verify(b"others", &signature));
            assert_eq!(verifier.sign(b"claims"), None);
            assert!(Keys::new("RS256", Some(pair.serialize_pem().into()), None).is_err());
        }
    }
}
