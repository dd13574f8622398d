//! The keys that sign ServiceAccount tokens.

/// The cluster's keys for tokens. All members have the same.
pub trait TokenKeys: Send + Sync {
    fn sign(&self, key_id: &str, message: &[u8]) -> Vec<u8>;

    fn verify(&self, key_id: &str, message: &[u8], signature: &[u8]) -> bool;

    /// Whether another signer of this cluster's tokens, such as kube-controller-manager, has signed
    /// the message with the named algorithm.
    fn verify_external(&self, _algorithm: &str, _message: &[u8], _signature: &[u8]) -> bool {
        false
    }

    /// The public keys; of each algorithm the newest comes first.
    fn public(&self) -> &[PublicKey];

    /// The key of new tokens.
    fn signing_key(&self) -> Option<&PublicKey> {
        self.public().first()
    }
}

/// The signature algorithm of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// ECDSA over P-256 with SHA-256 (RFC 7518): what every verifier knows.
    Es256,
    /// Ed25519 (RFC 8037): only in stored tokens, which may never expire.
    EdDsa,
    /// RSASSA-PKCS1-v1_5 with SHA-256 (RFC 7518) and the exponent 65537: kubeadm's keys.
    Rs256,
}

impl Algorithm {
    /// `alg`
    pub fn name(self) -> &'static str {
        match self {
            Self::Es256 => "ES256",
            Self::EdDsa => "EdDSA",
            Self::Rs256 => "RS256",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    /// `kid`
    pub id: String,
    pub algorithm: Algorithm,
    /// The 32 bytes of an Ed25519 key, both coordinates of a point on P-256, 32 bytes each, or the
    /// modulus of an RSA key.
    pub bytes: Vec<u8>,
}
