#!/usr/bin/env python3
"""Makes the files of a release from a linked binary: docs/internals/releases.md. `./x release` runs it for each architecture."""

import argparse
import gzip
import hashlib
import json
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path

import components

TREE = Path(__file__).resolve().parents[1]
VERSION: str = tomllib.loads((TREE / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# Debian's and the images' names of the architectures.
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# The time of every file in an archive.
TIME_S = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
# The user of deploy/docker/Dockerfile.
IMAGE_USER = 65532
# Where the package and the images have the licence notices.
NOTICES = "usr/share/doc/trireme/NOTICES"
PARTS = ["deb", "offline", "images"]
CONTROL = """Package: trireme
Version: {version}
Architecture: {architecture}
Maintainer: The Trireme authors
Installed-Size: {size_kb}
Suggests: containerd, runc, nftables
Section: admin
Priority: optional
Description: Kubernetes in one binary
 The package starts nothing. "trireme install" makes this machine a master or
 a node, and "trireme upgrade /usr/bin/trireme" gives a cluster this version.
"""


def run(*command: object, **variables: str) -> str:
    return subprocess.run([str(part) for part in command], check=True, stdout=subprocess.PIPE, text=True, env=os.environ | variables).stdout


def without_paths(binary: bytes, tree: Path) -> bytes:
    """Panic messages name source files. Their directories get other names of the same length, so no address changes."""
    cargo, rustup = (Path(os.environ.get(f"{name.upper()}_HOME", Path.home() / f".{name}")) for name in ("cargo", "rustup"))
    names = {**dict.fromkeys(cargo.glob("registry/src/*"), "/crates"), **dict.fromkeys(rustup.glob("toolchains/*"), "/rust")}
    for path, name in {**names, tree / "target": "/target"}.items():
        old = os.fsencode(path) + b"/"
        binary = binary.replace(old, name.encode().ljust(len(old), b"/"))
    for path in (cargo, rustup, tree, Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))):
        if (at := binary.find(os.fsencode(path) + b"/")) >= 0:
            sys.exit(f"the binary has a path of this machine: {binary[at:at + 120]!r}")
    return binary


def pack(folder: Path, archive: Path, top: str = ".", owner: int = 0) -> None:
    """An archive that says nothing of this machine's users and clock."""
    def neutral(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = owner, owner, "", "", TIME_S
        return entry
    with gzip.GzipFile(archive, "wb", compresslevel=6, mtime=0) if archive.suffix == ".gz" else archive.open("wb") as file:
        with tarfile.open(fileobj=file, mode="w") as tar:
            tar.add(folder, top, filter=neutral)


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def place(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def make_deb(binary: Path, notices: Path, native: Path, architecture: str, work: Path, package: Path) -> None:
    place(binary, work / "usr/bin/trireme")
    (work / "usr/bin/kubectl-trireme").symlink_to("trireme")
    place(TREE / "LICENSE", work / "usr/share/doc/trireme/copyright")
    place(notices, work / NOTICES)
    run(native, "man", work / "usr/share/man/man1")
    run("gzip", "--recursive", "--no-name", work / "usr/share/man/man1")
    completion = work / "usr/share/bash-completion/completions/trireme"
    completion.parent.mkdir(parents=True)
    completion.write_text(run(native, "completion", "bash"))
    size_kb = sum(file.lstat().st_size for file in work.rglob("*")) // 1024
    (work / "DEBIAN").mkdir()
    # For dpkg a tilde comes before the release; a hyphen would come after it.
    (work / "DEBIAN/control").write_text(CONTROL.format(version=VERSION.replace("-", "~"), architecture=architecture, size_kb=size_kb))
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", work, package, SOURCE_DATE_EPOCH=str(TIME_S))


def make_images(binary: Path, notices: Path, runtime: Path | None, chaos: Path | None, architecture: str,
                work: Path, archive: Path, in_harness: Sequence[components.Component] = ()) -> None:
    """The images of deploy/docker's three Dockerfiles, as `docker save` writes them."""
    saved, manifest = work / "saved", []
    saved.mkdir(parents=True)

    def add(name: str, tag: str, below: list[str], user: int, variable: str, **settings: object) -> None:
        pack(work / name / "image", saved / f"{name}.tar", owner=user)
        layers = [*below, f"{name}.tar"]
        config = {"User": f"{user}:{user}", "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", variable], **settings}
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest(saved / layer)}" for layer in layers]}
        (saved / f"{name}.json").write_text(json.dumps({"architecture": architecture, "os": "linux", "config": config, "rootfs": rootfs}))
        manifest.append({"Config": f"{name}.json", "RepoTags": [f"trireme:{tag}"], "Layers": layers})

    run(TREE / "deploy/docker/context.sh", binary, work / "base", STRIP="")
    place(notices, work / "base/image" / NOTICES)
    add("base", VERSION, [], IMAGE_USER, "TRIREME_DEV_BIND=0.0.0.0", Entrypoint=["/trireme"])
    if runtime:
        run(TREE / "deploy/docker/node-context.sh", runtime, work / "node")
        image = work / "node/image"
        copied = components.copied_from_debian(image)
        licenses = shutil.copytree(runtime / "licenses", image / "usr/share/doc/runtime")
        (licenses / "NOTICES").write_text(components.notices(copied), encoding="utf-8")
        add("node", f"{VERSION}-node", ["base.tar"], 0, "TRIREME_DEV_BIND=0.0.0.0", Entrypoint=["/bin/node-start.sh"])
    if chaos:
        run(TREE / "deploy/docker/chaos-context.sh", chaos, work / "chaos")
        image = work / "chaos/image"
        contained = [*in_harness, *components.copied_from_debian(image)]
        (image / NOTICES).parent.mkdir(parents=True)
        (image / NOTICES).write_text(components.notices(contained), encoding="utf-8")
        add("chaos", f"{VERSION}-chaos", [], 0, "TRIREME_BIN=/trireme", Entrypoint=["/bin/chaos", "--in-docker"], WorkingDir="/project")
    (saved / "manifest.json").write_text(json.dumps(manifest))
    pack(saved, archive)


def finish(out: Path, url: str) -> None:
    """Adds the install script, which downloads from `url`, and the checksums."""
    script = out / "install.sh"
    script.write_text((TREE / "deploy/install.sh").read_text().replace("\ndefault_url=\n", f"\ndefault_url={shlex.quote(url)}\n"))
    script.chmod(0o755)
    files = [script, *sorted(out.glob("trireme*"))]
    (out / "SHA256SUMS").write_text("".join(f"{digest(file)}  {file.name}\n" for file in files))


def replace_containerd(runtime: Path, downloads: Path, architecture: str) -> None:
    """Takes the programs from an archive of the containerd project."""
    archives = list(downloads.glob(f"containerd-static-*-linux-{architecture}.tar.gz"))
    if len(archives) != 1:
        sys.exit(f"trireme: {downloads} must have one containerd-static-VERSION-linux-{architecture}.tar.gz")
    run("tar", "-xzf", archives[0], "-C", runtime, "bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr")
    packages = runtime / "licenses/packages"
    packages.write_text(re.sub(r"(?m)^containerd\t.*", f"containerd\t{archives[0].name.split('-')[2]}", packages.read_text()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("out", type=Path, help="the directory of the release")
    parser.add_argument("--architecture", choices=ARCHITECTURES, default=platform.machine())
    parser.add_argument("--native", type=Path, help="a binary that runs here, for the man pages; by default the first")
    parser.add_argument("--chaos", type=Path, help="the harness, built for this machine, for the image of the service chaos")
    parser.add_argument("--tree", type=Path, default=TREE, help="the checkout in which the binary was built")
    parser.add_argument("--only", choices=PARTS, nargs="+", default=PARTS)
    args = parser.parse_args()
    os.umask(0o022)
    architecture, is_native = ARCHITECTURES[args.architecture], args.architecture == platform.machine()
    args.out.mkdir(parents=True, exist_ok=True)
    name = f"trireme-{VERSION}-linux-{architecture}"
    binary = args.out / name
    run("strip" if is_native else f"{args.architecture}-linux-gnu-strip", "-o", binary, args.binary)
    binary.write_bytes(without_paths(binary.read_bytes(), args.tree))
    binary.chmod(0o755)
    linked = components.linked(args.tree, args.architecture)
    (args.out / f"{name}.cdx.json").write_text(components.sbom(linked, VERSION, digest(binary)))
    notices = args.out / f"{name}-NOTICES.txt"
    notices.write_text(components.notices(linked), encoding="utf-8")
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(temporary)
        offline = work / "offline"
        runtime = offline / "runtime"
        if "deb" in args.only:
            package = args.out / f"trireme_{VERSION}_{architecture}.deb"
            make_deb(binary, notices, (args.native or binary).resolve(), architecture, work / "deb", package)
        if "offline" in args.only or "images" in args.only:
            run(TREE / "deploy/node-tools.sh", runtime, architecture, "pinned")
            if downloads := os.environ.get("TRIREME_CONTAINERD"):
                replace_containerd(runtime, Path(downloads), architecture)
        if "offline" in args.only:
            place(binary, offline / "trireme")
            place(TREE / "LICENSE", offline / "LICENSE")
            place(notices, offline / "NOTICES")
            pack(offline, args.out / f"{name}-offline.tar.gz", top=f"trireme-{VERSION}")
        if "images" in args.only:
            archive = args.out / f"{name}-images.tar.gz"
            in_harness = components.linked(args.tree, args.architecture, ("trireme", "jepsen")) if args.chaos else []
            # A node's image has this machine's shell and libraries.
            make_images(binary, notices, runtime if is_native else None, args.chaos, architecture, work / "images", archive, in_harness)
    finish(args.out, os.environ.get("TRIREME_RELEASE_URL", ""))


if __name__ == "__main__":
    main()
