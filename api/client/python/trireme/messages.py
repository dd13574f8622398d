"""The small messages of trireme.v1 that all calls share."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

from .v1 import objects_pb2 as objects


def encoded(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text


def ref(api_version: str, resource: str, namespace: str = "", name: str = "", subresource: str = "") -> objects.ObjectRef:
    """An object, or without a name a collection: ref("apps/v1", "deployments", "default", "web")."""
    return objects.ObjectRef(api_version=api_version, resource=resource, namespace=namespace, name=name, subresource=subresource)
