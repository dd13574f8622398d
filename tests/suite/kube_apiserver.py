"""The command line of a stock kube-apiserver with Trireme's default settings, for the harnesses that compare the two."""

import subprocess
from pathlib import Path


def command(program: str | Path, directory: Path, etcd: str, address: tuple[str, int]) -> list[str]:
    """Writes a key for service accounts into `directory`. The caller adds the flags for TLS and authentication."""
    key = directory / "service-accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], capture_output=True, check=True)
    host, port = address
    return [
        str(program),
        f"--etcd-servers={etcd}",
        f"--advertise-address={host}",
        f"--secure-port={port}",
        "--authorization-mode=Node,RBAC",
        "--enable-admission-plugins=NodeRestriction",
        "--allow-privileged",
        f"--service-account-key-file={key}",
        f"--service-account-signing-key-file={key}",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        "--service-cluster-ip-range=10.96.0.0/16",
    ]
