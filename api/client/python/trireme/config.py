"""Addresses and credentials, from a kubeconfig or a pod's ServiceAccount."""
# mypy: disable-error-code="import-untyped"

from __future__ import annotations

import base64
import json
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

if TYPE_CHECKING:
    from typing_extensions import Self  # noqa: UP035

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
# To ignore one of these would connect as somebody else.
UNSUPPORTED = ("exec", "auth-provider", "as", "username")
# These are relative to their kubeconfig.
PATHS = ("certificate-authority", "client-certificate", "client-key", "tokenFile")


class ConfigError(ValueError):
    """A configuration cannot be used."""


def read_token(path: Path) -> str:
    """A file's token, in UTF-8 or UTF-16."""
    data = path.read_bytes()
    return data.decode(json.detect_encoding(data)).strip()


def read_document(path: Path) -> Any:
    """A file's first document, in UTF-8 or UTF-16."""
    data = path.read_bytes()
    try:
        # PyYAML refuses JSON that is indented with tabs.
        return json.loads(data)
    except ValueError:
        return next(yaml.safe_load_all(data), None) or {}


@dataclass
class Config:
    """`masters` are host:port. Certificates are PEM. A token's file is read for each call, because it is rotated."""

    masters: list[str]
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    token: str | Path | None = field(default=None, repr=False)
    # The name in the masters' certificates, if that is not their host.
    server_name: str | None = None
    # An http:// proxy to connect through. It may have a password.
    proxy_url: str | None = field(default=None, repr=False)
    # The file that each PEM text came from, to be read again. A text that the program has replaced has none.
    pem_files: dict[bytes, Path] = field(default_factory=dict, repr=False, compare=False)

    @classmethod
    def from_environment(cls) -> Self:
        """From KUBECONFIG, else the ServiceAccount, else ~/.kube/config. TRIREME_MASTERS replaces the server."""
        if paths := os.environ.get("KUBECONFIG"):
            config = cls.from_kubeconfig(paths)
        elif host := os.environ.get("KUBERNETES_SERVICE_HOST"):
            port = os.environ.get("KUBERNETES_SERVICE_PORT", "443")
            config = cls.from_service_account(SERVICE_ACCOUNT, f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
        else:
            config = cls.from_kubeconfig(Path.home() / ".kube/config")
        if masters := os.environ.get("TRIREME_MASTERS"):
            config.masters = masters.split(",")
        return config

    @classmethod
    def from_service_account(cls, directory: Path, master: str) -> Self:
        ca_file = directory.absolute() / "ca.crt"
        ca = ca_file.read_bytes()
        return cls([master], ca=ca, token=directory / "token", pem_files={ca: ca_file})

    @classmethod
    def from_kubeconfig(cls, path: str | Path) -> Self:
        """From the current context, whose user has a certificate or a token. `path` may list several files, as KUBECONFIG does."""
        listed = [Path(name) for name in str(path).split(os.pathsep) if os.path.exists(name)]
        files = [Path(path)] if os.path.exists(path) or not listed else listed
        pem_files: dict[bytes, Path] = {}

        def section(kind: str, name: str) -> Any:
            for file, document in documents.items():
                for entry in document.get(f"{kind}s") or []:
                    if entry["name"] == name:
                        fields = entry[kind]
                        return fields | {key: file.absolute().parent / fields[key] for key in PATHS if fields.get(key)}
            raise ValueError(f"there is no {kind} {name!r}")

        def pem(fields: dict[str, str], name: str) -> bytes | None:
            if data := fields.get(f"{name}-data"):
                return base64.b64decode(data)
            if not fields.get(name):
                return None
            content = Path(fields[name]).read_bytes()
            pem_files[content] = Path(fields[name])
            return content

        try:
            documents = {file: read_document(file) for file in files}
            current = next((each["current-context"] for each in documents.values() if each.get("current-context")), "")
            context = section("context", current)
            cluster = section("cluster", context["cluster"])
            user = section("user", context["user"])
            for name in UNSUPPORTED:
                if user.get(name):
                    raise ValueError(f"{name} is not supported; use a certificate or a token")
            if not cluster["server"].startswith("https://"):
                raise ValueError("server must begin with https://")
            ca = pem(cluster, "certificate-authority")
            if cluster.get("insecure-skip-tls-verify") and not ca:
                raise ValueError("insecure-skip-tls-verify is not supported; use certificate-authority and tls-server-name")
            if cluster.get("proxy-url") and not cluster["proxy-url"].startswith("http://"):
                raise ValueError("proxy-url must begin with http://")

            return cls(
                masters=[cluster["server"].removeprefix("https://").rstrip("/")],
                ca=ca,
                certificate=pem(user, "client-certificate"),
                key=pem(user, "client-key"),
                token=user.get("tokenFile") or user.get("token"),
                server_name=cluster.get("tls-server-name"),
                proxy_url=cluster.get("proxy-url"),
                pem_files=pem_files,
            )
        except (OSError, ValueError, yaml.YAMLError) as error:
            raise ConfigError(f"{path}: {error}") from error
        except (AttributeError, KeyError, TypeError) as error:
            raise ConfigError(f"{path} is not a valid kubeconfig: {error!r}") from error
