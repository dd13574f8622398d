"""Addresses and credentials, from a kubeconfig or a pod's ServiceAccount."""
# mypy: disable-error-code="import-untyped"

import base64
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

import yaml

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
# To ignore one of these would connect as somebody else.
UNSUPPORTED = ("exec", "auth-provider", "as", "username")


class ConfigError(ValueError):
    """A configuration cannot be used."""


@dataclass
class Config:
    """`masters` are host:port. Certificates are PEM. A token's file is read for each call, because it is rotated."""

    masters: list[str]
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    token: str | Path | None = field(default=None, repr=False)

    @classmethod
    def from_environment(cls) -> Self:
        """From the first file of KUBECONFIG, else the ServiceAccount, else ~/.kube/config. TRIREME_MASTERS replaces the server."""
        if paths := os.environ.get("KUBECONFIG"):
            config = cls.from_kubeconfig(paths.split(os.pathsep)[0])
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
        return cls([master], ca=(directory / "ca.crt").read_bytes(), token=directory / "token")

    @classmethod
    def from_kubeconfig(cls, path: str | Path) -> Self:
        """From the current context, whose user has a certificate or a token."""
        directory = Path(path).absolute().parent

        def section(kind: str, name: str) -> Any:
            for entry in document.get(f"{kind}s") or []:
                if entry["name"] == name:
                    return entry[kind]
            raise ValueError(f"there is no {kind} {name!r}")

        def pem(fields: dict[str, str], name: str) -> bytes | None:
            if data := fields.get(f"{name}-data"):
                return base64.b64decode(data)
            return (directory / fields[name]).read_bytes() if fields.get(name) else None

        try:
            document = yaml.safe_load(Path(path).read_text()) or {}
            context = section("context", document.get("current-context", ""))
            cluster = section("cluster", context["cluster"])
            user = section("user", context["user"])
            for name in UNSUPPORTED:
                if user.get(name):
                    raise ValueError(f"{name} is not supported; use a certificate or a token")
            if not cluster["server"].startswith("https://"):
                raise ValueError("server must begin with https://")
            master = cluster["server"].removeprefix("https://").rstrip("/")
            token = directory / user["tokenFile"] if user.get("tokenFile") else user.get("token")
            return cls([master], pem(cluster, "certificate-authority"), pem(user, "client-certificate"), pem(user, "client-key"), token)
        except (OSError, ValueError, yaml.YAMLError) as error:
            raise ConfigError(f"{path}: {error}") from error
        except (AttributeError, KeyError, TypeError) as error:
            raise ConfigError(f"{path} is not a valid kubeconfig: {error!r}") from error
