//! Tests of users, roles and permissions.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use api_proto::etcd::authpb::permission::Type;
use api_proto::etcd::authpb::{Permission, UserAddOptions};
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use prost::Message;
use raft_state::store::Store;
use raft_state::txn::{Op, Put, Txn};
use raft_state::{Command, Payload};
use tests_solo::{FollowerStore, Solo};
use trireme_etcd_api::Status;

use crate::client::{Failed, TestServer, failed};

async fn call<R: Message + Default>(
    server: &TestServer,
    method: &str,
    request: impl Message,
) -> Result<R, Failed> {
    server.call(&format!("/etcdserverpb.Auth/{method}"), request).await
}

async fn add_user(server: &TestServer, name: &str) -> Result<pb::AuthUserAddResponse, Failed> {
    let (name, password) = (name.to_owned(), "secret".to_owned());
    call(server, "UserAdd", pb::AuthUserAddRequest { name, password, ..Default::default() }).await
}

async fn add_role(server: &TestServer, name: &str) -> Result<pb::AuthRoleAddResponse, Failed> {
    call(server, "RoleAdd", pb::AuthRoleAddRequest { name: name.to_owned() }).await
}

async fn grant_role(
    server: &TestServer,
    user: &str,
    role: &str,
) -> Result<pb::AuthUserGrantRoleResponse, Failed> {
    let request = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    call(server, "UserGrantRole", request).await
}

async fn roles_of(server: &TestServer, name: &str) -> Result<Vec<String>, Failed> {
    let request = pb::AuthUserGetRequest { name: name.to_owned() };
    call::<pb::AuthUserGetResponse>(server, "UserGet", request).await.map(|user| user.roles)
}

#[tokio::test]
async fn users_have_roles_that_exist() {
    let server = TestServer::new();
    for name in ["bob", "alice"] {
        add_user(&server, name).await.unwrap();
    }
    assert_eq!(add_user(&server, "bob").await, Err(failed(&Status::USER_EXISTS)));
    assert_eq!(add_user(&server, "").await, Err(failed(&Status::USER_EMPTY)));
    let list: pb::AuthUserListResponse =
        call(&server, "UserList", pb::AuthUserListRequest {}).await.unwrap();
    assert_eq!(list.users, ["alice", "bob"]);
    assert_eq!(grant_role(&server, "bob", "reader").await, Err(failed(&Status::ROLE_NOT_FOUND)));
    assert_eq!(grant_role(&server, "eve", "root").await, Err(failed(&Status::USER_NOT_FOUND)));
    add_role(&server, "reader").await.unwrap();
    assert_eq!(add_role(&server, "reader").await, Err(failed(&Status::ROLE_EXISTS)));
    for role in ["root", "reader", "reader"] {
        grant_role(&server, "bob", role).await.unwrap();
    }
    assert_eq!(roles_of(&server, "bob").await.unwrap(), ["reader", "root"]);
    let _: pb::AuthRoleDeleteResponse =
        call(&server, "RoleDelete", pb::AuthRoleDeleteRequest { role: "reader".to_owned() })
            .await
            .unwrap();
    assert_eq!(roles_of(&server, "bob").await.unwrap(), ["root"]);
    let revoke =
        pb::AuthUserRevokeRoleRequest { name: "bob".to_owned(), role: "reader".to_owned() };
    let revoked = call::<pb::AuthUserRevokeRoleResponse>(&server, "UserRevokeRole", revoke).await;
    assert_eq!(revoked.map(drop), Err(failed(&Status::ROLE_NOT_GRANTED)));
    let _: pb::AuthUserDeleteResponse =
        call(&server, "UserDelete", pb::AuthUserDeleteRequest { name: "bob".to_owned() })
            .await
            .unwrap();
    assert_eq!(roles_of(&server, "bob").await, Err(failed(&Status::USER_NOT_FOUND)));
}

#[tokio::test]
async fn roles_have_permissions() {
    let server = TestServer::new();
    add_role(&server, "r").await.unwrap();
    let range = |key: &'static str, end: &'static str| Permission {
        perm_type: Type::Read.into(),
        key: Bytes::from_static(key.as_bytes()),
        range_end: Bytes::from_static(end.as_bytes()),
    };
    let grant = async |perm: Option<Permission>| {
        let request = pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm };
        call::<pb::AuthRoleGrantPermissionResponse>(&server, "RoleGrantPermission", request)
            .await
            .map(drop)
    };
    grant(Some(range("b", "c"))).await.unwrap();
    grant(Some(range("a", ""))).await.unwrap();
    assert_eq!(grant(Some(range("b", "a"))).await, Err(failed(&Status::INVALID_AUTH_MANAGEMENT)));
    assert_eq!(grant(None).await, Err(failed(&Status::PERMISSION_NOT_GIVEN)));
    let revoke = async |key: &'static str| {
        let (role, key) = ("r".to_owned(), Bytes::from_static(key.as_bytes()));
        let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end: Bytes::new() };
        call::<pb::AuthRoleRevokePermissionResponse>(&server, "RoleRevokePermission", request)
            .await
            .map(drop)
    };
    assert_eq!(revoke("b").await, Err(failed(&Status::PERMISSION_NOT_GRANTED)));
    revoke("a").await.unwrap();
    let role: pb::AuthRoleGetResponse =
        call(&server, "RoleGet", pb::AuthRoleGetRequest { role: "r".to_owned() }).await.unwrap();
    assert_eq!(role.perm, [range("b", "c")]);
}

#[tokio::test]
async fn users_are_not_visible_as_keys() {
    let server = TestServer::new();
    let mut watch = server.stream("/etcdserverpb.Watch/Watch").await;
    let all = Bytes::from_static(&[0]);
    let create =
        pb::WatchCreateRequest { key: all.clone(), range_end: all.clone(), ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    watch.send(pb::WatchRequest { request_union });
    assert!(watch.next::<pb::WatchResponse>().await.unwrap().created);
    add_user(&server, "alice").await.unwrap();
    let options = Some(UserAddOptions { no_password: true });
    let request =
        pb::AuthUserAddRequest { name: "robot".to_owned(), options, ..Default::default() };
    let _: pb::AuthUserAddResponse = call(&server, "UserAdd", request).await.unwrap();
    let put = pb::PutRequest { key: Bytes::from_static(b"a"), ..Default::default() };
    let _: pb::PutResponse = server.call("/etcdserverpb.KV/Put", put).await.unwrap();
    let event = watch.next::<pb::WatchResponse>().await.unwrap().events.remove(0);
    assert_eq!(event.kv.unwrap().key, "a");
    let everything =
        pb::RangeRequest { key: all.clone(), range_end: all.clone(), ..Default::default() };
    let found: pb::RangeResponse = server.call("/etcdserverpb.KV/Range", everything).await.unwrap();
    assert_eq!(found.count, 1);
    let delete = pb::DeleteRangeRequest { key: all.clone(), range_end: all, ..Default::default() };
    let _: pb::DeleteRangeResponse =
        server.call("/etcdserverpb.KV/DeleteRange", delete).await.unwrap();
    let list: pb::AuthUserListResponse =
        call(&server, "UserList", pb::AuthUserListRequest {}).await.unwrap();
    assert_eq!(list.users, ["alice", "robot"]);
    let parts: Vec<pb::SnapshotResponse> = server
        .many("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest::default())
        .await
        .unwrap();
    let file: Vec<u8> = parts.iter().flat_map(|part| part.blob.to_vec()).collect();
    let holds = |bytes: &[u8]| file.windows(bytes.len()).any(|window| window == bytes);
    assert!(holds(b"$2a$10$") && holds(b"robot") && !holds(b"secret"));
}

/// A server with root, and alice who reads what begins with `a`.
async fn server_with_auth() -> TestServer {
    let server = TestServer::new();
    assert_eq!(enable(&server).await, Err(failed(&Status::ROOT_USER_MISSING)));
    for name in ["root", "alice"] {
        add_user(&server, name).await.unwrap();
    }
    assert_eq!(enable(&server).await, Err(failed(&Status::ROOT_ROLE_MISSING)));
    add_role(&server, "reader").await.unwrap();
    let (key, range_end) = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
    let perm = Some(Permission { perm_type: Type::Read.into(), key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: "reader".to_owned(), perm };
    let _: pb::AuthRoleGrantPermissionResponse =
        call(&server, "RoleGrantPermission", request).await.unwrap();
    grant_role(&server, "root", "root").await.unwrap();
    grant_role(&server, "alice", "reader").await.unwrap();
    server
}

async fn enable(server: &TestServer) -> Result<(), Failed> {
    call::<pb::AuthEnableResponse>(server, "AuthEnable", pb::AuthEnableRequest {}).await.map(drop)
}

async fn token(server: &TestServer, name: &str, password: &str) -> Result<String, Failed> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    call::<pb::AuthenticateResponse>(server, "Authenticate", request)
        .await
        .map(|answer| answer.token)
}

#[tokio::test]
async fn a_serializable_read_needs_no_quorum_with_auth() {
    let follower = FollowerStore::of(Solo::new());
    let server = TestServer::over(follower.clone(), None);
    add_user(&server, "root").await.unwrap();
    grant_role(&server, "root", "root").await.unwrap();
    enable(&server).await.unwrap();
    let root = server.with_token(&token(&server, "root", "secret").await.unwrap());
    follower.is_cut_off.store(true, Ordering::Relaxed);

    for serializable in [true, false] {
        let key = Bytes::from_static(b"a");
        let range = pb::RangeRequest { key, serializable, ..Default::default() };
        let request = Some(pb::request_op::Request::RequestRange(range.clone()));
        let txn = pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() };
        let stream = "/etcdserverpb.KV/RangeStream";
        let answered = [
            root.call::<pb::RangeResponse>("/etcdserverpb.KV/Range", range.clone()).await.is_ok(),
            root.many::<pb::RangeStreamResponse>(stream, range).await.is_ok(),
            root.call::<pb::TxnResponse>("/etcdserverpb.KV/Txn", txn).await.is_ok(),
        ];
        assert_eq!(answered, [serializable; 3]);
    }
}

#[tokio::test]
async fn permissions_apply_once_auth_is_enabled() {
    let server = server_with_auth().await;
    assert_eq!(token(&server, "root", "secret").await, Err(failed(&Status::AUTH_NOT_ENABLED)));
    enable(&server).await.unwrap();
    let (put, range) = ("/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range");
    let key = |name: &'static str| Bytes::from_static(name.as_bytes());
    let written = pb::PutRequest { key: key("a1"), ..Default::default() };
    let read = |name: &'static str| pb::RangeRequest { key: key(name), ..Default::default() };
    assert_eq!(
        server.call::<pb::PutResponse>(put, written.clone()).await.map(drop),
        Err(failed(&Status::USER_EMPTY))
    );
    for (name, password) in [("alice", "wrong"), ("alice", ""), ("nobody", "secret")] {
        assert_eq!(
            token(&server, name, password).await,
            Err(failed(&Status::AUTH_FAILED)),
            "{name} {password}"
        );
    }
    let root = server.with_token(&token(&server, "root", "secret").await.unwrap());
    let alice = server.with_token(&token(&server, "alice", "secret").await.unwrap());
    let _: pb::PutResponse = root.call(put, written.clone()).await.unwrap();
    let denied = || Err(failed(&Status::PERMISSION_DENIED));
    assert_eq!(alice.call::<pb::PutResponse>(put, written).await.map(drop), denied());
    assert_eq!(
        alice.call::<pb::RangeResponse>(range, read("a1")).await.map(|found| found.count),
        Ok(1)
    );
    assert_eq!(alice.call::<pb::RangeResponse>(range, read("b")).await.map(drop), denied());
    assert_eq!(add_user(&alice, "eve").await.map(drop), denied());
    assert_eq!(roles_of(&alice, "alice").await.unwrap(), ["reader"]);
    assert_eq!(roles_of(&alice, "root").await.map(drop), denied());
    let forged = server.with_token("cm9vdA.9999999999.AAAA");
    let refused = forged.call::<pb::RangeResponse>(range, read("a1")).await;
    assert_eq!(refused.map(drop), Err(failed(&Status::INVALID_AUTH_TOKEN)));
    // A certificate needs no user.
    let certified = server.certified();
    assert_eq!(
        certified.call::<pb::RangeResponse>(range, read("b")).await.map(|found| found.count),
        Ok(0)
    );
    let delete = pb::AuthUserDeleteRequest { name: "root".to_owned() };
    let kept = call::<pb::AuthUserDeleteResponse>(&root, "UserDelete", delete).await;
    assert_eq!(kept.map(drop), Err(failed(&Status::INVALID_AUTH_MANAGEMENT)));
    let _: pb::AuthDisableResponse =
        call(&root, "AuthDisable", pb::AuthDisableRequest {}).await.unwrap();
    assert_eq!(
        server.call::<pb::RangeResponse>(range, read("b")).await.map(|found| found.count),
        Ok(0)
    );
}

#[tokio::test]
async fn stream_requests_are_checked_one_by_one() {
    let server = server_with_auth().await;
    enable(&server).await.unwrap();
    let alice = server.with_token(&token(&server, "alice", "secret").await.unwrap());
    let mut watch = alice.stream("/etcdserverpb.Watch/Watch").await;
    for (name, reason) in [
        ("a", ""),
        ("b", "rpc error: code = PermissionDenied desc = etcdserver: permission denied"),
    ] {
        let create = pb::WatchCreateRequest {
            key: Bytes::from_static(name.as_bytes()),
            ..Default::default()
        };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        watch.send(pb::WatchRequest { request_union });
        let answer: pb::WatchResponse = watch.next().await.unwrap();
        assert_eq!((answer.canceled, &*answer.cancel_reason), (!reason.is_empty(), reason));
    }
    let mut renewals = server.stream("/etcdserverpb.Lease/LeaseKeepAlive").await;
    renewals.send(pb::LeaseKeepAliveRequest { id: 7 });
    assert_eq!(
        renewals.next::<pb::LeaseKeepAliveResponse>().await,
        Err(Err(failed(&Status::USER_EMPTY)))
    );
}

#[tokio::test]
async fn a_restored_snapshot_keeps_authentication_on() {
    let server = server_with_auth().await;
    enable(&server).await.unwrap();
    let parts: Vec<pb::SnapshotResponse> = server
        .certified()
        .many("/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest::default())
        .await
        .unwrap();
    let file: Vec<u8> = parts.iter().flat_map(|part| part.blob.to_vec()).collect();
    let (_, users) =
        raft_backup::etcd::import(&file[..], file.len() as u64).unwrap().versions.remove(0);
    let Some(Payload::Opaque(value)) = users.payload else { panic!("{users:?}") };
    let put =
        Op::Put(Put { key: users.key, value: Some(value), lease: Some(0), want_previous: false });
    let store = Solo::new();
    let restore = Command::EtcdTxn(Txn { then: vec![put], ..Txn::default() });
    store.propose(vec![restore], Instant::now() + Duration::from_secs(60)).await.unwrap();
    let restored = TestServer::over(store, None);
    assert_eq!(roles_of(&restored, "alice").await, Err(failed(&Status::USER_EMPTY)));
    let alice = restored.with_token(&token(&restored, "alice", "secret").await.unwrap());
    assert_eq!(roles_of(&alice, "alice").await.unwrap(), ["reader"]);
}
