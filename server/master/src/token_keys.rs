//! The signing keys of ServiceAccount tokens, derived from the keyring of Secrets.
//!
//! Every master has that keyring, so a master that joins needs nothing else, and a rotated keyring still verifies tokens of its
//! older keys.

use anyhow::{Context, Result};
use api_rest::token::{self, Algorithm, PublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use p256::elliptic_curve::sec1::ToSec1Point;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
    UnparsedPublicKey,
};
use trireme_pki::keyring::Keyring;
use trireme_pki::public_keys::PublicKeys;

/// Whether all masters verify ES256.
type IsEs256Known = Box<dyn Fn() -> bool + Send + Sync>;

/// The signing keys, two for each key of the keyring: ES256 and Ed25519.
pub struct DerivedTokenKeys {
    pairs: Vec<SigningKey>,
    /// Their public keys, in the same order.
    public: Vec<PublicKey>,
    /// Those of other signers.
    external: PublicKeys,
    random: SystemRandom,
    all_know_es256: IsEs256Known,
}

enum SigningKey {
    Es256(EcdsaKeyPair),
    EdDsa(Ed25519KeyPair),
}

impl DerivedTokenKeys {
    /// Derives the keys.
    ///
    /// # Errors
    /// When the keyring holds a key that none can be derived from.
    pub fn from_keyring(keyring: &Keyring, all_know_es256: IsEs256Known) -> Result<Self> {
        let random = SystemRandom::new();
        let mut pairs = Vec::new();
        for seed in keyring.derived("service account tokens, ES256")? {
            pairs.push(SigningKey::Es256(p256_key_pair(seed, &random)?));
        }
        for seed in keyring.derived("service account tokens")? {
            let pair = Ed25519KeyPair::from_seed_unchecked(&seed).ok().context("a seed of the wrong length")?;
            pairs.push(SigningKey::EdDsa(pair));
        }
        let public = pairs.iter().map(SigningKey::public).collect();
        Ok(Self { pairs, public, external: PublicKeys::default(), random, all_know_es256 })
    }

    /// Also accepts what these keys have signed.
    pub fn with_external(self, external: PublicKeys) -> Self {
        Self { external, ..self }
    }

    fn pair(&self, key_id: &str) -> Option<&SigningKey> {
        let place = self.public.iter().position(|key| key.id == key_id)?;
        self.pairs.get(place)
    }
}

/// The key pair of a seed. One in four billion seeds is no key: its hash is taken then, by every master alike.
///
/// ring signs, but computes public keys only for private keys that it has drawn itself.
fn p256_key_pair(mut seed: [u8; 32], random: &SystemRandom) -> Result<EcdsaKeyPair> {
    let point = loop {
        match p256::SecretKey::from_slice(&seed) {
            Ok(key) => break key.public_key().to_sec1_point(false),
            Err(_) => {
                let next = digest(&SHA256, &seed);
                seed.copy_from_slice(next.as_ref());
            }
        }
    };
    let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
    let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, &seed, point.as_bytes(), random);
    pair.ok().context("a key of P-256 that is none")
}

impl SigningKey {
    fn public(&self) -> PublicKey {
        let (algorithm, bytes) = match self {
            // The first byte says that both coordinates follow.
            Self::Es256(pair) => (Algorithm::Es256, &pair.public_key().as_ref()[1..]),
            Self::EdDsa(pair) => (Algorithm::EdDsa, pair.public_key().as_ref()),
        };
        let id = URL_SAFE_NO_PAD.encode(digest(&SHA256, bytes));
        PublicKey { id, algorithm, bytes: bytes.to_vec() }
    }
}

impl token::TokenKeys for DerivedTokenKeys {
    fn sign(&self, key_id: &str, message: &[u8]) -> Vec<u8> {
        match self.pair(key_id).expect("signed with one of the public keys") {
            SigningKey::Es256(pair) => {
                let signature = pair.sign(&self.random, message);
                signature.expect("the system's randomness does not fail once it has begun").as_ref().to_vec()
            }
            SigningKey::EdDsa(pair) => pair.sign(message).as_ref().to_vec(),
        }
    }

    fn verify(&self, key_id: &str, message: &[u8], signature: &[u8]) -> bool {
        let verified = match self.pair(key_id) {
            Some(SigningKey::Es256(pair)) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, pair.public_key().as_ref()).verify(message, signature)
            }
            Some(SigningKey::EdDsa(pair)) => {
                UnparsedPublicKey::new(&ED25519, pair.public_key().as_ref()).verify(message, signature)
            }
            None => return false,
        };
        verified.is_ok()
    }

    fn verify_external(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.external.verify(algorithm, message, signature)
    }

    fn public(&self) -> &[PublicKey] {
        &self.public
    }

    fn all_know_es256(&self) -> bool {
        (self.all_know_es256)()
    }
}

#[cfg(test)]
mod tests {
    use api_rest::token::TokenKeys as _;

    use super::*;

    #[test]
    fn masters_with_one_keyring_know_each_others_signatures_and_no_others() {
        let folder = tempfile::tempdir().unwrap();
        let keys = |name: &str| {
            let keyring = Keyring::open_or_generate(&folder.path().join(name)).unwrap();
            DerivedTokenKeys::from_keyring(&keyring, Box::new(|| true)).unwrap()
        };
        let (one, same, other) = (keys("a"), keys("a"), keys("b"));
        assert_eq!(one.public(), same.public());
        assert_eq!(one.public().iter().map(|key| key.bytes.len()).collect::<Vec<_>>(), [64, 32]);
        for (key, of_other) in one.public().iter().zip(other.public()) {
            let signature = one.sign(&key.id, b"claims");
            assert!(same.verify(&key.id, b"claims", &signature), "{:?}", key.algorithm);
            assert!(!same.verify(&key.id, b"other claims", &signature));
            assert!(!other.verify(&key.id, b"claims", &signature));
            assert!(!other.verify(&of_other.id, b"claims", &signature));
        }
    }

    #[test]
    fn a_seed_that_is_no_key_leads_to_one() {
        let random = SystemRandom::new();
        let pair = |seed: [u8; 32]| p256_key_pair(seed, &random).unwrap().public_key().as_ref().to_vec();
        let mut next = [0; 32];
        next.copy_from_slice(digest(&SHA256, &[0xff; 32]).as_ref());
        assert_eq!(pair([0xff; 32]), pair(next));
        next.copy_from_slice(digest(&SHA256, &[0; 32]).as_ref());
        assert_eq!(pair([0; 32]), pair(next));
    }

    /// The key pair of RFC 6979, A.2.5.
    #[test]
    fn a_seed_is_the_private_key() {
        let bytes = |hex: &str| -> Vec<u8> {
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
        };
        let private = bytes("c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721");
        let x = "60fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6";
        let y = "7903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299";
        let pair = p256_key_pair(private.try_into().unwrap(), &SystemRandom::new()).unwrap();
        assert_eq!(pair.public_key().as_ref(), bytes(&format!("04{x}{y}")));
    }

    /// Tokens of earlier builds must stay good.
    #[test]
    fn a_keyring_has_the_same_keys_in_every_build() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        std::fs::write(&path, "1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n").unwrap();
        let keys = DerivedTokenKeys::from_keyring(&Keyring::open(&path).unwrap(), Box::new(|| true)).unwrap();
        let ids: Vec<&str> = keys.public().iter().map(|key| &*key.id).collect();
        let (es256, ed25519) =
            ("pITvhZQcb58w0FPeyzXkI8zDT-CR4MupKMKNZQQrOAo", "VuM8KxDH6rlSG9Q121b67rFJO8r8ohjkBvMT0tbGiJY");
        assert_eq!(ids, [es256, ed25519]);
    }
}
