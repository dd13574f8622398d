"""The container runtimes that tests can give their nodes: the option `--runtime`."""

import os
import shutil
import tempfile
import unittest
from pathlib import Path

from packages import cached, run, unpack

# Carries the choice to the tests' processes.
VARIABLE = "TRIREME_TEST_RUNTIME"
NAMES = ("containerd", "containerd2", "crio")
# The first Debian release with containerd 2. Its programs run on Debian 12.
CONTAINERD_2_RELEASE = "forky"
CRIO_SOCKET = "/run/crio/crio.sock"


def chosen() -> str:
    return os.environ.get(VARIABLE, NAMES[0])


needs_containerd = unittest.skipIf(chosen() == "crio", "it tests the agent's own containerd")


def unpack_containerd_2(root: Path, *other_packages: str) -> None:
    """Uses package lists of its own, so this machine's apt does not learn of the other release."""
    mirror = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirror:
        raise RuntimeError("containerd 2 comes from Debian, but apt has no list of Debian's packages")
    with tempfile.TemporaryDirectory() as work:
        Path(work, "sources.list").write_text(f"deb {mirror[0]} {CONTAINERD_2_RELEASE} main\n")
        Path(work, "lists/partial").mkdir(parents=True)
        settings = [f"Etc::SourceList={work}/sources.list", "Etc::SourceParts=-", f"State::Lists={work}/lists", f"Cache={work}"]
        apt = ["apt-get", *(f"--option=Dir::{setting}" for setting in settings)]
        run(*apt, "update")
        run(*apt, "download", "containerd", *other_packages, cwd=work)
        for package in Path(work).glob("*.deb"):
            run("dpkg-deb", "--extract", package, root)


def directories() -> list[Path]:
    """The directories whose programs take precedence over the distribution's."""
    match chosen():
        case "containerd2":
            return [cached("containerd-2", unpack_containerd_2) / "usr/bin"]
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
