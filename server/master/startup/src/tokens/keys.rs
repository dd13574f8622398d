//! The signing keys of ServiceAccount tokens, derived from the keyring of Secrets.
//!
//! Every master has that keyring, so a master that joins needs nothing else, and a rotated keyring
//! still verifies tokens of its older keys. A cluster that was imported from kubeadm signs with the
//! key that it had.

use anyhow::{Context, Result, ensure};
use api_rest::token::{self, Algorithm, PublicKey};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::PublicKeyComponents;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ED25519, EcdsaKeyPair,
    Ed25519KeyPair, KeyPair, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_SHA256, RsaKeyPair,
    UnparsedPublicKey,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use trireme_pki::keyring::Keyring;
use trireme_pki::kubernetes_keys::{derived_token_keys, key_id};
use trireme_pki::public_keys::PublicKeys;

/// Whether new tokens name a derived key by Kubernetes' id, which is all that kube-apiserver knows.
type UsesKubernetesIds = Box<dyn Fn() -> bool + Send + Sync>;

/// The signing keys: an inherited one; the ES256 keys under Kubernetes' ids; the same under the ids
/// of feature level 12; Ed25519. Tokens in Secrets never expire, so all of them verify for good.
pub struct DerivedTokenKeys {
    pairs: Vec<SigningKey>,
    /// Their public keys, in the same order.
    public: Vec<PublicKey>,
    /// The position of the first key with an id of feature level 12.
    first_earlier: usize,
    has_inherited: bool,
    /// The public keys of other signers.
    external: PublicKeys,
    random: SystemRandom,
    uses_kubernetes_ids: UsesKubernetesIds,
}

enum SigningKey {
    Es256(EcdsaKeyPair),
    EdDsa(Ed25519KeyPair),
    Rs256(RsaKeyPair),
}

impl DerivedTokenKeys {
    /// Derives the keys.
    ///
    /// # Errors
    /// When the keyring holds a key that none can be derived from, or the inherited key is of
    /// another kind.
    pub fn from_keyring(
        keyring: &Keyring,
        inherited: Option<&rcgen::KeyPair>,
        uses_kubernetes_ids: UsesKubernetesIds,
    ) -> Result<Self> {
        let derived = derived_token_keys(keyring)?;
        let ids: Vec<String> = inherited.into_iter().chain(&derived).map(key_id).collect();
        // The derived keys come twice: with Kubernetes' ids, and with those of feature level 12.
        let keys = inherited.into_iter().chain(&derived).chain(&derived);
        let mut pairs = keys.map(SigningKey::of).collect::<Result<Vec<_>>>()?;
        for seed in keyring.derived("service account tokens")? {
            let pair = Ed25519KeyPair::from_seed_unchecked(&seed)
                .ok()
                .context("the seed has the wrong length")?;
            pairs.push(SigningKey::EdDsa(pair));
        }

        let public = pairs
            .iter()
            .enumerate()
            .map(|(position, pair)| pair.public(ids.get(position)))
            .collect();
        Ok(Self {
            pairs,
            public,
            first_earlier: ids.len(),
            has_inherited: inherited.is_some(),
            external: PublicKeys::default(),
            random: SystemRandom::new(),
            uses_kubernetes_ids,
        })
    }

    /// Also accepts what these keys have signed.
    pub fn with_external(self, external: PublicKeys) -> Self {
        Self { external, ..self }
    }

    fn pair(&self, key_id: &str) -> Option<&SigningKey> {
        let position = self.public.iter().position(|key| key.id == key_id)?;
        self.pairs.get(position)
    }
}

impl SigningKey {
    fn of(key: &rcgen::KeyPair) -> Result<Self> {
        if let Ok(pair) = RsaKeyPair::from_pkcs8(key.serialized_der()) {
            let exponent = PublicKeyComponents::<Vec<u8>>::from(pair.public_key()).e;
            ensure!(exponent == [1, 0, 1], "the exponent of sa.key is not 65537");
            return Ok(Self::Rs256(pair));
        }
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der());
        pair.ok().map(Self::Es256).context("sa.key is neither RSA nor on P-256")
    }

    fn public(&self, id: Option<&String>) -> PublicKey {
        let (algorithm, bytes) = match self {
            // The first byte says that both coordinates follow.
            Self::Es256(pair) => (Algorithm::Es256, pair.public_key().as_ref()[1..].to_vec()),
            Self::EdDsa(pair) => (Algorithm::EdDsa, pair.public_key().as_ref().to_vec()),
            Self::Rs256(pair) => {
                (Algorithm::Rs256, PublicKeyComponents::<Vec<u8>>::from(pair.public_key()).n)
            }
        };
        let id = id.cloned().unwrap_or_else(|| URL_SAFE_NO_PAD.encode(digest(&SHA256, &bytes)));
        PublicKey { id, algorithm, bytes }
    }
}

impl token::TokenKeys for DerivedTokenKeys {
    fn sign(&self, key_id: &str, message: &[u8]) -> Vec<u8> {
        let signature = match self.pair(key_id).expect("signed with one of the public keys") {
            SigningKey::Es256(pair) => {
                pair.sign(&self.random, message).map(|signature| signature.as_ref().to_vec())
            }
            SigningKey::EdDsa(pair) => Ok(pair.sign(message).as_ref().to_vec()),
            SigningKey::Rs256(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &self.random, message, &mut signature)
                    .map(|()| signature)
            }
        };
        signature.expect("the system's randomness does not fail once it has begun")
    }

    fn verify(&self, key_id: &str, message: &[u8], signature: &[u8]) -> bool {
        let key = match self.pair(key_id) {
            Some(SigningKey::Es256(pair)) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, pair.public_key().as_ref())
            }
            Some(SigningKey::EdDsa(pair)) => {
                UnparsedPublicKey::new(&ED25519, pair.public_key().as_ref())
            }
            Some(SigningKey::Rs256(pair)) => {
                UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, pair.public_key().as_ref())
            }
            None => return false,
        };
        key.verify(message, signature).is_ok()
    }

    fn signing_key(&self) -> Option<&PublicKey> {
        let is_first = self.has_inherited || (self.uses_kubernetes_ids)();
        self.public.get(if is_first { 0 } else { self.first_earlier })
    }

    fn verify_external(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        self.external.verify(algorithm, message, signature)
    }

    fn public(&self) -> &[PublicKey] {
        &self.public
    }
}

#[cfg(test)]
mod tests {
    use api_rest::token::TokenKeys as _;

    use super::*;

    #[test]
    fn masters_with_one_keyring_know_each_others_signatures_and_no_others() {
        let directory = tempfile::tempdir().unwrap();
        let keys = |name: &str| {
            let keyring = Keyring::open_or_generate(&directory.path().join(name)).unwrap();
            DerivedTokenKeys::from_keyring(&keyring, None, Box::new(|| true)).unwrap()
        };
        let (one, same, other) = (keys("a"), keys("a"), keys("b"));
        assert_eq!(one.public(), same.public());
        assert_eq!(
            one.public().iter().map(|key| key.bytes.len()).collect::<Vec<_>>(),
            [64, 64, 32]
        );
        for (key, of_other) in one.public().iter().zip(other.public()) {
            let signature = one.sign(&key.id, b"claims");
            assert!(same.verify(&key.id, b"claims", &signature), "{:?}", key.algorithm);
            assert!(!same.verify(&key.id, b"other claims", &signature));
            assert!(!other.verify(&key.id, b"claims", &signature));
            assert!(!other.verify(&of_other.id, b"claims", &signature));
        }
    }

    #[test]
    fn new_tokens_name_their_key_as_asked() {
        let (keyring, inherited) =
            (Keyring::generate().unwrap(), trireme_pki::generate_key().unwrap());
        let signer = |inherited, uses_kubernetes_ids: bool| {
            let uses = Box::new(move || uses_kubernetes_ids);
            let keys = DerivedTokenKeys::from_keyring(&keyring, inherited, uses).unwrap();
            let key = keys.signing_key().unwrap();
            assert_eq!(key.algorithm, Algorithm::Es256);
            key.id.clone()
        };
        let kubernetes_id = key_id(&derived_token_keys(&keyring).unwrap()[0]);
        assert_eq!(signer(None, true), kubernetes_id);
        assert_ne!(signer(None, false), kubernetes_id);
        assert_eq!(signer(Some(&inherited), false), key_id(&inherited));
    }

    /// Stored tokens must stay good.
    #[test]
    fn a_keyring_has_the_same_keys_in_every_build() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        std::fs::write(&path, "1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n").unwrap();
        let keys =
            DerivedTokenKeys::from_keyring(&Keyring::open(&path).unwrap(), None, Box::new(|| true))
                .unwrap();
        let ids: Vec<&str> = keys.public().iter().map(|key| &*key.id).collect();
        let (es256, ed25519) = (
            "pITvhZQcb58w0FPeyzXkI8zDT-CR4MupKMKNZQQrOAo",
            "VuM8KxDH6rlSG9Q121b67rFJO8r8ohjkBvMT0tbGiJY",
        );
        assert_eq!(ids[1..], [es256, ed25519]);
    }
}
