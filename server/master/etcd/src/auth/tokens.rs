//! Users' tokens. They are signed and not stored, so every member can verify them. A new password
//! invalidates them.
//!
//! As in etcd, each use extends a simple token on the member that sees it, and a JSON Web Token has
//! a fixed expiry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use api_proto::etcd::authpb::{Store, User};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::settings::{JwtKeys, Settings};
use crate::status::{Code, Status};

/// The claim that ties a JSON Web Token to a password. A token without it ends with any change of
/// users or roles, as in etcd.
const PASSWORD_CLAIM: &str = "trireme_password_tag";

/// Issues and verifies tokens.
pub(crate) struct Tokens {
    ttl_s: u64,
    jwt: Option<Arc<dyn JwtKeys>>,
    uses: Mutex<Uses>,
}

#[derive(Default)]
struct Uses {
    /// The extended expiry of each simple token in use, by its signature.
    expiry_s: BTreeMap<Vec<u8>, u64>,
    /// When expired tokens are dropped next.
    sweep_s: u64,
}

/// The Unix time in seconds.
pub(super) fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl Tokens {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            ttl_s: settings.token_ttl.as_secs(),
            jwt: settings.jwt.clone(),
            uses: Mutex::default(),
        }
    }

    /// Issues a token for a user whose password was verified.
    pub(super) fn issue(&self, store: &Store, user: &User, now_s: u64) -> Result<String, Status> {
        let expiry_s = now_s.saturating_add(self.ttl_s);
        let Some(keys) = &self.jwt else {
            return Ok(format!(
                "{}.{expiry_s}.{}",
                BASE64.encode(&user.name),
                signature(store, user, expiry_s)
            ));
        };

        let header = json!({ "alg": keys.algorithm(), "typ": "JWT" });
        let name = String::from_utf8_lossy(&user.name);
        let claims = json!({
            "username": name,
            "revision": store.revision,
            "exp": expiry_s,
            PASSWORD_CLAIM: signature(store, user, 0),
        });
        let signed =
            format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        let no_key = Status::fixed(Code::Unknown, "auth: JWT token provider is verify-only");
        Ok(format!("{signed}.{}", BASE64.encode(keys.sign(signed.as_bytes()).ok_or(no_key)?)))
    }

    /// Verifies a token and returns the name of its user. With `is_in_use`, a simple token is
    /// accepted after its expiry.
    pub(super) fn verify(
        &self,
        store: &Store,
        token: &str,
        is_in_use: bool,
        now_s: u64,
    ) -> Result<Vec<u8>, Status> {
        let Some(keys) = &self.jwt else {
            return self
                .verify_simple(store, token, is_in_use, now_s)
                .ok_or(Status::INVALID_AUTH_TOKEN);
        };

        let claims = verified_claims(&**keys, token, now_s).ok_or(Status::INVALID_AUTH_TOKEN)?;
        let name = claims["username"].as_str().ok_or(Status::INVALID_AUTH_TOKEN)?.as_bytes();
        let is_current = match claims[PASSWORD_CLAIM].as_str() {
            Some(tag) => {
                find_user(store, name).is_some_and(|user| tag == signature(store, user, 0))
            }
            None => {
                let revision = claims["revision"].as_f64().ok_or(Status::INVALID_AUTH_TOKEN)?;
                revision >= store.revision as f64
            }
        };
        if is_current { Ok(name.to_vec()) } else { Err(Status::AUTH_OLD_REVISION) }
    }

    /// A simple token has the form `NAME.EXPIRY.SIGNATURE`.
    fn verify_simple(
        &self,
        store: &Store,
        token: &str,
        is_in_use: bool,
        now_s: u64,
    ) -> Option<Vec<u8>> {
        // A restored store has no key until the first login.
        if store.token_key.is_empty() {
            return None;
        }

        let (name, rest) = token.split_once('.')?;
        let (expiry_s, signature) = rest.split_once('.')?;
        let name = BASE64.decode(name).ok()?;
        let expiry_s: u64 = expiry_s.parse().ok()?;
        let signature = BASE64.decode(signature).ok()?;
        let user = find_user(store, &name)?;
        hmac::verify(&key(store), &signed_part(user, expiry_s), &signature).ok()?;

        let mut uses = self.uses.lock();
        if !is_in_use && now_s > expiry_s.max(uses.expiry_s.get(&signature).copied().unwrap_or(0)) {
            return None;
        }

        let extended_s = now_s.saturating_add(self.ttl_s);
        uses.expiry_s.insert(signature, extended_s);
        if now_s >= uses.sweep_s {
            uses.expiry_s.retain(|_, expiry_s| *expiry_s >= now_s);
            uses.sweep_s = extended_s;
        }
        Some(name)
    }
}

pub(super) fn find_user<'a>(store: &'a Store, name: &[u8]) -> Option<&'a User> {
    store
        .users
        .binary_search_by(|user| user.name[..].cmp(name))
        .ok()
        .map(|index| &store.users[index])
}

fn key(store: &Store) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &store.token_key)
}

fn signed_part(user: &User, expiry_s: u64) -> Vec<u8> {
    [
        &expiry_s.to_be_bytes()[..],
        &(user.name.len() as u64).to_be_bytes(),
        &user.name,
        &user.password,
    ]
    .concat()
}

fn signature(store: &Store, user: &User, expiry_s: u64) -> String {
    BASE64.encode(hmac::sign(&key(store), &signed_part(user, expiry_s)))
}

/// The claims of a JSON Web Token that is valid now. The configured algorithm verifies it,
/// regardless of the one that the token names.
fn verified_claims(keys: &dyn JwtKeys, token: &str, now_s: u64) -> Option<Value> {
    let (signed, signature) = token.rsplit_once('.')?;
    if !keys.verify(signed.as_bytes(), &BASE64.decode(signature).ok()?) {
        return None;
    }

    let (_header, payload) = signed.split_once('.')?;
    let claims: Value = serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()?;

    // A missing claim sets no bound.
    let now = now_s as f64;
    let time = |name: &str| claims.get(name).map_or(Some(now), Value::as_f64);
    let validity = time("nbf")?..=time("exp")?;
    validity.contains(&now).then_some(claims)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(password: &'static str, token_key: &'static str) -> Store {
        let user = User { name: "alice".into(), password: password.into(), ..User::default() };
        Store { token_key: token_key.into(), users: vec![user], ..Store::default() }
    }

    #[test]
    fn token_is_valid_until_the_password_changes() {
        let tokens = Tokens::new(&Settings::default());
        let issue = |store: &Store| tokens.issue(store, &store.users[0], 0).unwrap();
        let now = store("hash", "key");
        let token = issue(&now);
        assert_eq!(tokens.verify(&now, &token, false, 0).unwrap(), b"alice");
        let refused = |store: &Store, token: &str| {
            assert_eq!(tokens.verify(store, token, true, 0), Err(Status::INVALID_AUTH_TOKEN))
        };
        refused(&store("other", "key"), &token);
        refused(&store("hash", "other"), &token);
        refused(&Store::default(), &token);
        refused(&now, "");
        refused(&now, &token.replace(".3600.", ".3601."));
        refused(&store("", ""), &issue(&store("", "")));
    }

    #[test]
    fn token_expires_only_when_unused() {
        let tokens = Tokens::new(&Settings::default());
        let store = store("hash", "key");
        let [used, unused] =
            [0, 1].map(|now_s| tokens.issue(&store, &store.users[0], now_s).unwrap());
        for now_s in [3000, 6000, 9000] {
            assert!(tokens.verify(&store, &used, false, now_s).is_ok(), "{now_s}");
        }
        assert_eq!(tokens.verify(&store, &unused, false, 9000), Err(Status::INVALID_AUTH_TOKEN));
        assert_eq!(tokens.verify(&store, &used, false, 12_601), Err(Status::INVALID_AUTH_TOKEN));
        assert!(tokens.verify(&store, &unused, true, 20_000).is_ok());
        assert_eq!(tokens.uses.lock().expiry_s.len(), 1);
    }
}
