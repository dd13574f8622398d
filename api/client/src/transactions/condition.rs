//! The conditions of [`crate::Client::transact`]. A lock's guard becomes one by `into`.

use api_proto::v1;
use api_proto::v1::compare::Operand;
use api_proto::v1::object_condition::Expect;
use bytes::Bytes;

use crate::store_service::single_key;

/// A condition on keys or on an object.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// A comparison of keys, such as [`crate::Lock::guard`].
    Keys(v1::Compare),
    /// An object's version, UID or absence.
    Object(v1::ObjectCondition),
}

impl From<v1::Compare> for Condition {
    fn from(compare: v1::Compare) -> Self {
        Self::Keys(compare)
    }
}

/// The key exists with this value.
pub fn key_value(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Condition {
    key_equals(key.into(), Operand::Value(value.into()))
}

/// The key's last change has this revision.
pub fn key_revision(key: impl Into<Bytes>, mod_revision: u64) -> Condition {
    key_equals(key.into(), Operand::ModRevision(mod_revision.cast_signed()))
}

/// The key does not exist.
pub fn key_absent(key: impl Into<Bytes>) -> Condition {
    key_revision(key, 0)
}

/// The object exists with this `metadata.resourceVersion`.
pub fn object_version(target: v1::ObjectRef, resource_version: impl Into<String>) -> Condition {
    object_is(target, Expect::ResourceVersion(resource_version.into()))
}

/// The object exists with this `metadata.uid`.
pub fn object_uid(target: v1::ObjectRef, uid: impl Into<String>) -> Condition {
    object_is(target, Expect::Uid(uid.into()))
}

/// The object does not exist.
pub fn object_absent(target: v1::ObjectRef) -> Condition {
    object_is(target, Expect::Absent(true))
}

fn key_equals(key: Bytes, operand: Operand) -> Condition {
    Condition::Keys(v1::Compare {
        keys: Some(single_key(key)),
        relation: v1::compare::Relation::Equal.into(),
        operand: Some(operand),
    })
}

fn object_is(target: v1::ObjectRef, expect: Expect) -> Condition {
    Condition::Object(v1::ObjectCondition { target: Some(target), expect: Some(expect) })
}
