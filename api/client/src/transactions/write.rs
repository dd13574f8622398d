//! The usual writes of [`crate::Client::transact`]. For further options, build a [`v1::Write`].

use api_proto::v1;
use api_proto::v1::patch_object_request::Type;
use api_proto::v1::write::Write;
use bytes::Bytes;

use crate::store_service::{self, single_key};

/// Writes a key.
pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> v1::Write {
    put_with_lease(key, value, 0)
}

/// Writes a key that is deleted when a lease ends, such as [`crate::Session::lease`].
pub fn put_with_lease(key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) -> v1::Write {
    wrap(Write::Put(v1::PutOp { key: key.into(), value: value.into(), lease }))
}

/// Deletes a key, if it exists.
pub fn delete(key: impl Into<Bytes>) -> v1::Write {
    wrap(Write::DeleteKeys(v1::DeleteOp { keys: Some(single_key(key.into())) }))
}

/// Deletes the keys with a prefix.
pub fn delete_prefix(prefix: impl Into<Bytes>) -> v1::Write {
    wrap(Write::DeleteKeys(v1::DeleteOp { keys: Some(store_service::prefix(prefix)) }))
}

/// Creates an object.
pub fn create_object(target: v1::ObjectRef, json: impl Into<Bytes>) -> v1::Write {
    wrap(Write::Create(whole(target, json.into())))
}

/// Replaces an object, or its subresource `status`.
pub fn update_object(target: v1::ObjectRef, json: impl Into<Bytes>) -> v1::Write {
    wrap(Write::Update(whole(target, json.into())))
}

/// Changes an object, or its subresource `status`, by a JSON merge patch.
pub fn patch_object(target: v1::ObjectRef, patch: impl Into<Bytes>) -> v1::Write {
    wrap(Write::Patch(v1::PatchObjectRequest {
        target: Some(target),
        r#type: Type::Merge.into(),
        patch: patch.into(),
        ..Default::default()
    }))
}

/// Applies an object on the server's side. It takes no fields from other managers.
pub fn apply_object(
    target: v1::ObjectRef,
    json: impl Into<Bytes>,
    field_manager: impl Into<String>,
) -> v1::Write {
    let options = v1::WriteOptions { field_manager: field_manager.into(), ..Default::default() };
    wrap(Write::Patch(v1::PatchObjectRequest {
        target: Some(target),
        r#type: Type::Apply.into(),
        patch: json.into(),
        options: Some(options),
        force: false,
    }))
}

/// Deletes an object. Finalizers and grace periods may keep it for a while.
pub fn delete_object(target: v1::ObjectRef) -> v1::Write {
    wrap(Write::Delete(v1::DeleteObjectRequest { target: Some(target), ..Default::default() }))
}

fn whole(target: v1::ObjectRef, json: Bytes) -> v1::WriteObjectRequest {
    v1::WriteObjectRequest { target: Some(target), json, options: None }
}

fn wrap(write: Write) -> v1::Write {
    v1::Write { write: Some(write) }
}
