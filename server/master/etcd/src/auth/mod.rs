//! The service `etcdserverpb.Auth`: users, roles, and permissions on keys.
//!
//! While authentication is disabled, users and roles are stored but not checked. Once it is
//! enabled, each call is checked against the users at that moment ([`guard`]). An administrator's
//! certificate permits everything, in both cases.

mod access;
mod cache;
mod caller;
mod guard;
mod password;
mod roles;
mod store;
mod tokens;
mod users;

use std::time::Instant;

use api_proto::etcd::authpb::Store;
use api_proto::etcd::etcdserverpb as pb;
use http::Response;

pub(crate) use access::Access;
pub(crate) use cache::{AuthCache, read as read_users};
pub(crate) use caller::Caller;
pub use caller::{Certified, CommonName};
pub(crate) use tokens::Tokens;

use self::roles::ROOT;
use crate::EtcdApi;
use crate::dispatch::{RawMessage, unary};
use crate::grpc::Body;
use crate::status::Status;

impl EtcdApi {
    pub(crate) async fn auth_call(
        &self,
        method: &str,
        message: RawMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, Status> {
        match method {
            "AuthEnable" => unary(self.auth_enable(deadline).await),
            "AuthDisable" => unary(self.auth_disable(deadline).await),
            "AuthStatus" => unary(self.auth_status(deadline).await),
            "Authenticate" => unary(self.authenticate(message.parse()?, deadline).await),
            "UserAdd" => unary(self.user_add(message.parse()?, deadline).await),
            "UserGet" => unary(self.user_get(&message.parse()?, deadline).await),
            "UserList" => unary(self.user_list(deadline).await),
            "UserDelete" => unary(self.user_delete(&message.parse()?, deadline).await),
            "UserChangePassword" => {
                unary(self.user_change_password(message.parse()?, deadline).await)
            }
            "UserGrantRole" => unary(self.user_grant_role(&message.parse()?, deadline).await),
            "UserRevokeRole" => unary(self.user_revoke_role(&message.parse()?, deadline).await),
            "RoleAdd" => unary(self.role_add(&message.parse()?, deadline).await),
            "RoleGet" => unary(self.role_get(&message.parse()?, deadline).await),
            "RoleList" => unary(self.role_list(deadline).await),
            "RoleDelete" => unary(self.role_delete(&message.parse()?, deadline).await),
            "RoleGrantPermission" => {
                unary(self.role_grant_permission(message.parse()?, deadline).await)
            }
            "RoleRevokePermission" => {
                unary(self.role_revoke_permission(&message.parse()?, deadline).await)
            }
            _ => Err(Status::unknown_method("etcdserverpb.Auth", method)),
        }
    }

    async fn auth_status(&self, deadline: Instant) -> Result<pb::AuthStatusResponse, Status> {
        let (users, header) = self.users(deadline).await?;
        Ok(pb::AuthStatusResponse { header, enabled: users.enabled, auth_revision: users.revision })
    }

    async fn auth_enable(&self, deadline: Instant) -> Result<pb::AuthEnableResponse, Status> {
        let header = self.change_users(deadline, |store| {
            let root = users::find(store, ROOT).map_err(|_| Status::ROOT_USER_MISSING)?;
            if !root.roles.iter().any(|role| role == ROOT) {
                return Err(Status::ROOT_ROLE_MISSING);
            }
            generate_token_key(store);
            let was_enabled = std::mem::replace(&mut store.enabled, true);
            Ok(!was_enabled)
        });
        Ok(pb::AuthEnableResponse { header: header.await? })
    }

    async fn auth_disable(&self, deadline: Instant) -> Result<pb::AuthDisableResponse, Status> {
        let header = self.change_users(deadline, |store| Ok(std::mem::take(&mut store.enabled)));
        Ok(pb::AuthDisableResponse { header: header.await? })
    }

    async fn authenticate(
        &self,
        request: pb::AuthenticateRequest,
        deadline: Instant,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let (mut users, header) = self.users(deadline).await?;
        if !users.enabled {
            return Err(Status::AUTH_NOT_ENABLED);
        }

        // A store that was restored from etcd's snapshot has no key for tokens.
        if users.token_key.is_empty() {
            self.change_users(deadline, |store| Ok(generate_token_key(store))).await?;
            users = self.users(deadline).await?.0;
        }

        let user = users.users.iter().find(|user| user.name == request.name);
        let hash = user.map(|user| user.password.clone()).unwrap_or_default();
        // The check also runs for an unknown user, so that the response time does not reveal which
        // users exist.
        let is_right = password::verify(request.password, hash, self.settings.bcrypt_cost).await?;
        match user {
            Some(user) if is_right => Ok(pb::AuthenticateResponse {
                header,
                token: self.tokens.issue(&users, user, tokens::now_s())?,
            }),
            _ => Err(Status::AUTH_FAILED),
        }
    }
}

/// Generates the key that signs tokens, if it is missing. Returns whether it generated one.
fn generate_token_key(store: &mut Store) -> bool {
    let is_missing = store.token_key.is_empty();
    if is_missing {
        store.token_key = rand::random::<[u8; 32]>().to_vec().into();
    }
    is_missing
}
