#!/usr/bin/env python3
"""Puts the programs that tests need into the user's cache directory, and prints the shell's commands that make them visible.

A program that cannot be had is left out with a warning: the tests that need it report a skip.
"""

import argparse
import hashlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

TREE = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trireme" / "test-tools"
# The commit of the only release whose binary tests run. `.ci/run` reads it too.
PREVIOUS_RELEASE = Path(__file__).with_name("previous-release.txt").read_text().strip()

# Programs and their packages in conda-forge. Tests compare their output, so the versions are fixed and come first on PATH.
CONDA = {
    "kubectl": "kubernetes-client=1.34.3",
    "kube-apiserver kube-controller-manager kube-scheduler": "kubernetes-server=1.34.3",
    "helm": "kubernetes-helm=4.2.0",
    "grpcurl": "grpcurl=1.9.3",
    "docker-compose": "docker-compose=5.5.1",
}
# Programs and their packages in Debian, for those that are still missing then. They are unpacked: installing would start services.
DEBIAN = {
    # From Debian 13 on. Debian 12 has kubectl 1.20 under another name, which is too old.
    "kubectl": "kubectl",
    "docker": "docker.io",
    "docker-registry": "docker-registry",
    "etcd": "etcd-server",
    "etcdctl": "etcd-client",
    "promtool": "prometheus",
    "protoc-gen-go": "protoc-gen-go",
    "protoc-gen-go-grpc": "protoc-gen-go-grpc",
}
DOCKER_ENGINE = [
    *("docker.io", "containerd", "runc", "tini", "libdevmapper1.02.1", "iptables", "libip4tc2", "libip6tc2"),
    *("libxtables12", "libnftnl11", "libmnl0", "libnetfilter-conntrack3", "libnfnetlink0"),
]
# Programs that neither Debian nor conda-forge has in these versions, and their Go packages. They take minutes to compile.
GO = {
    "etcd": "go.etcd.io/etcd/server/v3@v3.7.3",
    "etcdctl": "go.etcd.io/etcd/etcdctl/v3@v3.7.3",
    "etcdutl": "go.etcd.io/etcd/etcdutl/v3@v3.7.3",
}
# What the examples in Python import.
PYTHON = ["grpcio-tools==1.86.0", "kubernetes==37.0.3"]


def run(*command: str | Path, cwd: Path | None = None) -> None:
    done = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{shlex.join(map(str, command))}: {(done.stderr or done.stdout).strip()}")


def cached(name: str, fill: Callable[[Path], None]) -> Path:
    """The cache's directory of this name. `fill` fills it, unless an earlier call has done so to the end."""
    folder = CACHE / name
    if not (folder / "complete").exists():
        print(f"trireme: installing {name} in {CACHE}", file=sys.stderr)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        fill(folder)
        (folder / "complete").touch()
    return folder


def from_conda(programs: list[str], package: str, folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as work:
        prefix = Path(work) / "prefix"
        run("micromamba", "create", "--yes", "--prefix", prefix, "--channel", "conda-forge", "--no-deps", package)
        for program in programs:
            shutil.copy(prefix / "bin" / program, folder)


def unpack(packages: list[str], root: Path) -> None:
    with tempfile.TemporaryDirectory(dir=root) as work:
        try:
            run("apt-get", "download", *packages, cwd=Path(work))
        except OSError:
            run("apt-get", "update")
            run("apt-get", "download", *packages, cwd=Path(work))
        for package in Path(work).glob("*.deb"):
            run("dpkg-deb", "--extract", package, root)


def from_debian(program: str, package: str, folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as root:
        unpack([package], Path(root))
        shutil.copy(Path(root, "usr/bin", program), folder)


def from_go(program: str, package: str, folder: Path) -> None:
    # In a module of its own: `go install` refuses etcd's modules, which have replace directives.
    run("go", "mod", "init", "peer", cwd=folder)
    run("go", "get", package, cwd=folder)
    run("go", "build", "-buildvcs=false", "-o", program, package.partition("@")[0], cwd=folder)


def compiled(program: str) -> Path:
    """The directory of a program of GO."""
    return cached(f"{program}-{GO[program].partition('@')[2]}", partial(from_go, program, GO[program]))


def link(path: Path, target: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def peers(programs: list[str]) -> Path:
    """A directory for TRIREME_PEERS with these programs of GO."""
    for program in programs:
        link(CACHE / "peers" / program, compiled(program) / program)
    return CACHE / "peers"


def docker_engine(folder: Path) -> None:
    """Leaves a `dockerd` that alone sees its iptables, containerd and runc."""
    root = folder / "root"
    root.mkdir()
    unpack(DOCKER_ENGINE, root)
    (root / "usr/sbin/iptables").symlink_to("xtables-nft-multi")
    libraries = [*root.glob("usr/lib/*-gnu"), *root.glob("lib/*-gnu")]
    variables = {"LD_LIBRARY_PATH": ":".join(map(str, libraries)), "XTABLES_LIBDIR": f"{libraries[0]}/xtables"}
    settings = shlex.join(f"{name}={value}" for name, value in variables.items())
    path = shlex.quote(f"{root}/usr/sbin:{root}/usr/bin")
    (folder / "dockerd").write_text(f'#!/bin/sh\nexec env {settings} PATH={path}:"$PATH" dockerd "$@"\n')
    (folder / "dockerd").chmod(0o755)


def python_with(packages: list[str]) -> Path:
    """The `bin` of a virtual environment with these packages."""

    def fill(folder: Path) -> None:
        run(sys.executable, "-m", "venv", folder)
        run(folder / "bin/pip", "install", "--quiet", *packages)

    return cached(f"python{sys.version_info.major}.{sys.version_info.minor}-{'-'.join(packages)}".replace("==", "-"), fill) / "bin"


def unpack_release(archive: Path) -> Path:
    def fill(folder: Path) -> None:
        run("zstd", "--decompress", "--quiet", "-o", folder / "trireme", archive)
        (folder / "trireme").chmod(0o755)

    digest = hashlib.sha256(archive.read_bytes()).hexdigest()[:8]
    return cached(f"release-archive-{digest}", fill) / "trireme"


def build_release(tree: Path, commit: str, folder: Path) -> None:
    with tempfile.TemporaryDirectory(dir=folder) as work:
        run("git", "clone", "--shared", "--no-checkout", tree, work)
        run("git", "checkout", "--detach", commit, cwd=Path(work))
        run("env", f"CARGO_TARGET_DIR={work}/target", "./x", "build", cwd=Path(work))
        shutil.copy(Path(work, "target/release/trireme"), folder)


def previous_release() -> Path | None:
    """Its binary: the one that TRIREME_PREVIOUS names, or else on request one that is built from the history."""
    if named := os.environ.get("TRIREME_PREVIOUS"):
        return unpack_release(Path(named)) if named.endswith(".zst") else Path(named).resolve()
    if os.environ.get("TRIREME_BUILD_PREVIOUS"):
        return cached(f"release-{PREVIOUS_RELEASE}", partial(build_release, TREE, PREVIOUS_RELEASE)) / "trireme"
    return None


def export(name: str, value: str | Path) -> None:
    print(f"export {name}={shlex.quote(str(value))}")


def add_to_path(install: Callable[[], Path], last: bool = False) -> None:
    try:
        os.environ["PATH"] = f"{os.environ['PATH']}:{install()}" if last else f"{install()}:{os.environ['PATH']}"
    except OSError as error:
        print(f"trireme: not installed: {error}", file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--peers", nargs="+", choices=GO, help="also compile these with Go, unless TRIREME_PEERS is set")
    parser.add_argument("--suite", action="store_true", help="also what only `./x test --all` needs: etcd 3.7, an S3 server, Compose")
    args = parser.parse_args()
    if shutil.which("micromamba"):
        for names, package in CONDA.items():
            programs, version = names.split(), package.partition("=")[2]
            add_to_path(partial(cached, "-".join([*programs, version]), partial(from_conda, programs, package)))
    for program, package in DEBIAN.items():
        if not shutil.which(program):
            add_to_path(partial(cached, f"debian-{package}", partial(from_debian, program, package)))
    # Only root can start an engine.
    if not shutil.which("dockerd") and os.geteuid() == 0:
        add_to_path(partial(cached, "debian-docker-engine", docker_engine))
    add_to_path(partial(python_with, PYTHON))
    if args.suite:
        add_to_path(partial(cached, "weed-4.18", partial(from_conda, ["weed"], "seaweedfs=4.18")))
        # Behind Debian's, which tests use too. Those that need this version search all of PATH for it.
        for program in ("etcd", "etcdctl"):
            add_to_path(partial(compiled, program), last=True)
    export("PATH", os.environ["PATH"])
    if args.peers and "TRIREME_PEERS" not in os.environ:
        export("TRIREME_PEERS", peers(args.peers))
    # A user's own configuration may name the engine, so it stays in force.
    has_docker_config = "DOCKER_CONFIG" in os.environ or (Path.home() / ".docker/config.json").exists()
    if args.suite and not has_docker_config and (compose := shutil.which("docker-compose")):
        link(CACHE / "docker-config/cli-plugins/docker-compose", Path(compose))
        export("DOCKER_CONFIG", CACHE / "docker-config")
    # A release that is there and cannot be unpacked is an error.
    if found := previous_release():
        export("TRIREME_PREVIOUS", found)


if __name__ == "__main__":
    try:
        main()
    except OSError as failure:
        sys.exit(f"trireme: {failure}")
