"""Debian packages, unpacked into the cache: nothing is installed, no service is started."""

import contextlib
import fcntl
import os
import subprocess
import tempfile
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "trireme" / "machines"
NODE_TOOLS = "containerd runc nftables libnftables1 libnftnl11 libjansson4 libxtables12 libmnl0 libedit2"


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, **options)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


@contextlib.contextmanager
def locked(name):
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def cached(name, make):
    """The cache's entry of this name. `make(path)` makes it when it is missing."""
    with locked(name):
        if not (CACHE / name).exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                make(Path(work) / name)
                (Path(work) / name).rename(CACHE / name)
    return CACHE / name


def unpack(names, root):
    """Unpacks packages without their dependencies and manuals."""
    root.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as work:
        run("apt-get", "download", *names.split(), cwd=work)
        for package in Path(work).glob("*.deb"):
            script = 'dpkg-deb --fsys-tarfile "$0" | tar -xC "$1" --keep-directory-symlink --exclude ./usr/share'
            run("sh", "-c", script, package, root)


def library_path(root):
    return ":".join(str(folder) for pattern in ("usr/lib/*-gnu", "lib/*-gnu") for folder in root.glob(pattern))


def node_environment():
    """The variables with which an agent finds containerd, runc and nft."""
    root = cached("tools", lambda root: unpack(NODE_TOOLS, root))
    return {"PATH": f"{root}/usr/bin:{root}/usr/sbin:{os.environ['PATH']}", "LD_LIBRARY_PATH": library_path(root)}
