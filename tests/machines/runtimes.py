"""The container runtimes that tests can give their nodes: the option `--runtime`."""

import os
import shutil
import unittest
import zlib
from pathlib import Path

from packages import cached, run, unpack

# Carries the choice to the tests' processes.
VARIABLE = "TRIREME_TEST_RUNTIME"
NAMES = ("containerd", "containerd2", "crio")
DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
CRIO_SOCKET = "/run/crio/crio.sock"


def chosen() -> str:
    return os.environ.get(VARIABLE, NAMES[0])


needs_containerd = unittest.skipIf(chosen() == "crio", "it tests the agent's own containerd")


def pinned() -> Path:
    """The containerd and runc of releases, as a directory for `--runtime-dir`. Go takes minutes to compile them."""
    inputs = [DEPLOY / "pinned-runtime.sh", *sorted(DEPLOY.glob("pinned-runtime/*/go.mod"))]
    key = zlib.crc32(b"".join(path.read_bytes() for path in inputs))
    return Path(cached(f"node-tools-{key:x}", lambda folder: run(DEPLOY / "node-tools.sh", folder, "", "pinned")))


def directories() -> list[Path]:
    """The directories whose programs take precedence over the distribution's."""
    match chosen():
        case "containerd2":
            return [pinned() / "bin"]
        case "crio":
            crio = shutil.which("crio", path=f"{os.environ.get('TRIREME_PEERS', '')}:{os.environ['PATH']}")
            if not crio:
                raise RuntimeError("Debian has no CRI-O: put crio and pinns into PATH or TRIREME_PEERS")
            return [Path(crio).resolve().parent, cached("conmon", lambda root: unpack("conmon", root)) / "usr/bin"]
    return []


def crio_setup(registry: str, cgroup_driver: str) -> str:
    """A script that writes CRI-O's files in /etc. As in CRI-O's own packages, there is a signature policy."""
    mirrored = ("docker.io", "localhost", "registry.k8s.io")
    mirrors = "".join(f'[[registry]]\nprefix = "{name}"\nlocation = "{registry}/mirror"\ninsecure = true\n' for name in mirrored)
    return f"""mkdir -p /etc/crio /etc/containers
echo '{{"default": [{{"type": "insecureAcceptAnything"}}]}}' >/etc/crio/policy.json
echo '{registry.split(":")[0]} a.example.test' >>/etc/hosts
cat >/etc/containers/registries.conf <<END
unqualified-search-registries = ["docker.io"]
{mirrors}[[registry]]
location = "a.example.test"
insecure = true
END
cat >/etc/crio/crio.conf <<END
[crio]
storage_driver = "overlay"
image.signature_policy = "/etc/crio/policy.json"
[crio.runtime]
cgroup_manager = "{cgroup_driver}"
default_runtime = "runc"
hooks_dir = []
[crio.runtime.runtimes.runc]
monitor_cgroup = "{"system.slice" if cgroup_driver == "systemd" else "pod"}"
END
"""
