"""The proxy that the environment names for a master. Loopback and NO_PROXY are exempt, as in kubectl."""

from __future__ import annotations

import ipaddress
import os
from urllib.parse import urlsplit


def variable(*names: str) -> str:
    return next((os.environ[name] for name in names if os.environ.get(name)), "")


def environment_proxy(master: str) -> str | None:
    """gRPC's own variables count too. It supports only http:// proxies."""
    proxy = variable("grpc_proxy", "HTTPS_PROXY", "https_proxy", "http_proxy")
    if not proxy:
        return None
    try:
        address = urlsplit(f"//{master.removeprefix('dns:///')}")
        port = address.port or 443
    except ValueError:
        return None

    exempt = f"localhost,127.0.0.0/8,::1,{variable('NO_PROXY', 'no_proxy')}".lower().split(",")
    if any(matches(pattern.strip(), address.hostname or "", port) for pattern in exempt):
        return None
    url = proxy if "://" in proxy else f"http://{proxy}"
    return url if url.startswith("http://") else None


def network(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network | None:
    try:
        return ipaddress.ip_network(text.strip("[]"), strict=False)
    except ValueError:
        return None


def matches(pattern: str, host: str, port: int) -> bool:
    address = network(host)
    if exempt := network(pattern):
        return address is not None and address.network_address in exempt
    if ":" in pattern:
        name, _, only_port = pattern.rpartition(":")
        return only_port == str(port) and matches(name, host, port)
    domain = pattern.lstrip("*.")
    return pattern in ("*", host) or (bool(domain) and address is None and host.endswith(f".{domain}"))
