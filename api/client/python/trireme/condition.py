"""Conditions for Client.transact and guards for Client.atomically. A lock's `guard()` is one too, and so is any Compare."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

from .messages import encoded
from .v1 import objects_pb2 as objects
from .v1 import store_pb2 as store


def key_value(key: str | bytes, value: str | bytes) -> store.Compare:
    return store.Compare(keys={"start": encoded(key)}, value=encoded(value))


def key_revision(key: str | bytes, mod_revision: int) -> store.Compare:
    """The key was last written at this revision. A missing key has 0."""
    return store.Compare(keys={"start": encoded(key)}, mod_revision=mod_revision)


def key_absent(key: str | bytes) -> store.Compare:
    return key_revision(key, 0)


def object_version(target: objects.ObjectRef, resource_version: str) -> objects.ObjectCondition:
    return objects.ObjectCondition(target=target, resource_version=resource_version)


def object_uid(target: objects.ObjectRef, uid: str) -> objects.ObjectCondition:
    return objects.ObjectCondition(target=target, uid=uid)


def object_absent(target: objects.ObjectRef) -> objects.ObjectCondition:
    return objects.ObjectCondition(target=target, absent=True)
