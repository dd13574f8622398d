"""Writes for Client.transact and Transaction.write. `fields` are further fields of the write's request."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import json
from typing import Any

from .messages import encoded
from .v1 import objects_pb2 as objects


def put(key: str | bytes, value: str | bytes, lease: int = 0) -> objects.Write:
    return objects.Write(put={"key": encoded(key), "value": encoded(value), "lease": lease})


def delete(key: str | bytes) -> objects.Write:
    return objects.Write(delete_keys={"keys": {"start": encoded(key)}})


def delete_prefix(prefix: str | bytes) -> objects.Write:
    return objects.Write(delete_keys={"keys": {"start": encoded(prefix), "prefix": True}})


def create_object(target: objects.ObjectRef, body: Any, **fields: Any) -> objects.Write:
    return objects.Write(create=objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields))


def update_object(target: objects.ObjectRef, body: Any, **fields: Any) -> objects.Write:
    return objects.Write(update=objects.WriteObjectRequest(target=target, json=json.dumps(body).encode(), **fields))


def patch_object(target: objects.ObjectRef, patch: Any, **fields: Any) -> objects.Write:
    """A merge patch by default. To apply, give type="APPLY" and options={"field_manager": NAME}."""
    return objects.Write(patch=objects.PatchObjectRequest(target=target, patch=json.dumps(patch).encode(), **fields))


def delete_object(target: objects.ObjectRef, **fields: Any) -> objects.Write:
    return objects.Write(delete=objects.DeleteObjectRequest(target=target, **fields))
