//! Tokens in Secrets of the type `kubernetes.io/service-account-token`. They do not expire: one is
//! valid for as long as its Secret holds it and its account exists.

use api_json::json;
use api_kinds::Kind;
use api_kinds::accessors::{has, text};
use api_kinds::core::secret::SECRET;
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_state::Snapshot;

use super::token_check::{Bearer, TokenCheck, TokenError};
use crate::storage::cached_forms;
use crate::token::jwt;
use crate::{Api, Identity};

const ISSUER: &str = "kubernetes/serviceaccount";
const NAMESPACE: &str = "kubernetes.io/serviceaccount/namespace";
const SECRET_NAME: &str = "kubernetes.io/serviceaccount/secret.name";
const ACCOUNT_NAME: &str = "kubernetes.io/serviceaccount/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/serviceaccount/service-account.uid";

impl Api {
    /// A token of an account for `data.token` of a Secret, in base64.
    pub fn token_for_secret(
        &self,
        namespace: &str,
        secret: &str,
        account: &str,
        account_uid: &str,
    ) -> String {
        let claims = json!({
            "iss": ISSUER, NAMESPACE: namespace, SECRET_NAME: secret, ACCOUNT_NAME: account, ACCOUNT_UID: account_uid,
            "sub": format!("system:serviceaccount:{namespace}:{account}"),
        });
        STANDARD.encode(jwt::sign(&*self.config.tokens, &claims))
    }
}

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let claims =
        jwt::open(&*check.api.config.tokens, check.token).filter(|claims| claims["iss"] == ISSUER);
    let claims = claims.ok_or(TokenError::Foreign)?;
    let [namespace, secret, account, uid] =
        [NAMESPACE, SECRET_NAME, ACCOUNT_NAME, ACCOUNT_UID].map(|name| text(&claims, name));

    let encoded = STANDARD.encode(check.token);
    let find = |snapshot: &Snapshot| {
        let mut objects = Vec::new();
        let mut live = |kind: &Kind, name| {
            let entry = snapshot.get(kind.key(namespace, name).as_bytes())?;
            objects.push(entry.clone());
            let object = cached_forms::decoded(entry);
            (!has(&object["metadata"], "deletionTimestamp")).then_some(object)
        };
        let is_valid = live(&SECRET, secret)?["data"]["token"] == encoded.as_str()
            && live(&SERVICE_ACCOUNT, account)?["metadata"]["uid"] == uid;
        is_valid.then_some(objects)
    };
    check.validity.objects = check.look_up(find).await?.ok_or(TokenError::Invalidated)?;
    check.accept_for_api(Identity::of_account(namespace, account, uid))
}
