//! The public keys of an issuer (RFC 7517), and the signatures that they verify (RFC 7518).

use std::sync::Arc;
use std::time::Duration;

use api_json::Value;
use api_kinds::accessors::text;
use aws_lc_rs::digest::{SHA256, SHA384, SHA512};
use aws_lc_rs::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tokio::time::Instant;

use crate::token::jwt::Unverified;
use crate::token::short_rsa::{self, Padding};

/// The least time between two fetches: forged tokens must not cause a flood of requests to the
/// issuer.
const FETCH_PAUSE: Duration = Duration::from_secs(10);
/// How long a key that the issuer has withdrawn is still accepted.
const AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct KeySet {
    keys: parking_lot::Mutex<Arc<[Value]>>,
    /// When the last fetch began or ended; locked while one runs.
    fetched_at: tokio::sync::Mutex<Option<Instant>>,
}

impl KeySet {
    /// Whether one of the keys has signed the token. `fetch` is awaited when the keys are old or
    /// none matches. If it fails, the old keys are kept.
    pub(super) async fn verifies(
        &self,
        token: &Unverified<'_>,
        fetch: impl Future<Output = Option<Arc<[Value]>>>,
    ) -> bool {
        let is_older = |at: Option<Instant>, age| at.is_none_or(|at| at.elapsed() >= age);
        let is_due = self.fetched_at.try_lock().is_ok_and(|at| is_older(*at, AGE_MAX));
        if !is_due && self.has_signed(token) {
            return true;
        }

        let mut fetched_at = self.fetched_at.lock().await;
        if is_older(*fetched_at, FETCH_PAUSE) {
            *fetched_at = Some(Instant::now());
            if let Some(keys) = fetch.await {
                *self.keys.lock() = keys;
            }
            // Requests that waited for a slow fetch must not each begin another.
            *fetched_at = Some(Instant::now());
        }
        drop(fetched_at);
        self.has_signed(token)
    }

    fn has_signed(&self, token: &Unverified<'_>) -> bool {
        let keys = self.keys.lock().clone();
        let header = &token.header;
        let fits = |key: &&Value| {
            key["use"] != "enc"
                && ["kid", "alg"].into_iter().all(|field| {
                    text(key, field).is_empty()
                        || text(header, field).is_empty()
                        || key[field] == header[field]
                })
        };
        keys.iter().filter(fits).any(|key| verify(key, token).is_some())
    }
}

/// `Some` if the key has signed the token. Accepts only asymmetric algorithms, each with its own
/// type of key.
fn verify(key: &Value, token: &Unverified<'_>) -> Option<()> {
    let message = token.message.as_bytes();
    let signature = &token.signature;
    let bytes = |field| URL_SAFE_NO_PAD.decode(text(key, field).trim_end_matches('=')).ok();
    let number =
        |field| Some(bytes(field)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());

    let rsa = |algorithm, scheme| {
        let n = number("n")?;
        let e = number("e")?;
        let is_signed =
            RsaPublicKeyComponents { n: &n, e: &e }.verify(algorithm, message, signature).is_ok();
        (is_signed || short_rsa::verify((&n, &e), scheme, message, signature)).then_some(())
    };
    // The first byte says that both coordinates follow.
    let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
    let ecdsa =
        |algorithm| UnparsedPublicKey::new(algorithm, point()?).verify(message, signature).ok();

    match (text(key, "kty"), text(&token.header, "alg")) {
        ("RSA", "RS256") => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256, (Padding::Pkcs1, &SHA256)),
        ("RSA", "RS384") => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384, (Padding::Pkcs1, &SHA384)),
        ("RSA", "RS512") => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512, (Padding::Pkcs1, &SHA512)),
        ("RSA", "PS256") => rsa(&algorithms::RSA_PSS_2048_8192_SHA256, (Padding::Pss, &SHA256)),
        ("RSA", "PS384") => rsa(&algorithms::RSA_PSS_2048_8192_SHA384, (Padding::Pss, &SHA384)),
        ("RSA", "PS512") => rsa(&algorithms::RSA_PSS_2048_8192_SHA512, (Padding::Pss, &SHA512)),
        ("EC", "ES256") => ecdsa(&algorithms::ECDSA_P256_SHA256_FIXED),
        ("EC", "ES384") => ecdsa(&algorithms::ECDSA_P384_SHA384_FIXED),
        ("EC", "ES512") => ecdsa(&algorithms::ECDSA_P521_SHA512_FIXED),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_rsa_keys_and_p521_verify_their_own_tokens_only() {
        let (mut key, mut checked) = (Value::Null, 0);
        for line in include_str!("tokens.txt").lines().skip(1) {
            if line.starts_with('{') {
                key = api_json::from_str(line).unwrap();
                continue;
            }
            let mut token = Unverified::parse(line).unwrap();
            assert_eq!(
                verify(&key, &token).is_some(),
                token.claims["accepted"] == true,
                "{}",
                token.header
            );
            assert_eq!(
                verify(&key, &Unverified { message: "other", ..Unverified::parse(line).unwrap() }),
                None
            );
            token.signature[9] ^= 1;
            assert_eq!(verify(&key, &token), None);
            checked += 1;
        }
        assert_eq!(checked, 9);
    }
}
