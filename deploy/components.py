"""The third-party code in a release's binary, as a CycloneDX SBOM and as licence notices."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

NOTICE_NAME = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Directories of crates whose code is not linked.
NOT_LINKED = {".github", "contrib", "examples", "programs", "tests"}
# Debian's copyright files refer to these texts.
COMMON_LICENSES = Path("/usr/share/common-licenses")


class Component(NamedTuple):
    name: str
    version: str
    purl_prefix: str
    license: str
    origin: str
    notices: list[Path]

    @property
    def purl(self) -> str:
        return f"pkg:{self.purl_prefix}/{quote(self.name)}@{quote(self.version)}"


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def packages(manifest: Path, target: str) -> list[dict[str, Any]]:
    """The third-party packages of a workspace."""
    metadata = output("cargo", "metadata", "--locked", "--format-version=1", "--manifest-path", manifest, "--filter-platform", target)
    return [package for package in json.loads(metadata)["packages"] if package["source"]]


def crate(package: dict[str, Any], standard_texts: Path) -> Component:
    """A crate with its licence files and those of the code that it bundles, or else with the standard text of its licence."""
    root = Path(package["manifest_path"]).parent
    expression = re.sub(r"\s*/\s*", " OR ", package["license"])
    files = [path for path in sorted(root.rglob("*")) if NOTICE_NAME.match(path.name) and path.is_file() and path.suffix != ".rs"]
    files = [path for path in files if NOT_LINKED.isdisjoint(path.relative_to(root).parts)]
    if not files:
        files = [standard_texts / f"{name}.txt" for name in re.findall(r"[\w.-]+", expression) if name not in ("AND", "OR", "WITH")]
    origin = ", ".join(filter(None, [*package["authors"], package["repository"]]))
    return Component(package["name"], package["version"], "cargo", expression, origin, files)


def crates(tree: Path, target: str, standard_texts: Path, roots: tuple[str, ...]) -> list[Component]:
    # `cargo metadata` alone would include what only tests, macros and build scripts use.
    lines = output("cargo", "tree", "--locked", "--manifest-path", tree / "Cargo.toml", *(f"--package={root}" for root in roots),
                   "--features=trireme/one-allocator", "--target", target, "--edges=normal,no-proc-macro", "--prefix=none", "--color=never")
    used = set(re.findall(r"^(\S+) v(\S+)", lines, re.MULTILINE))
    return [crate(found, standard_texts) for found in packages(tree / "Cargo.toml", target) if (found["name"], found["version"]) in used]


def rocksdb(tree: Path, target: str) -> Component:
    """RocksDB's sources come from a crate that is not in the workspace's lock file."""
    package = next(found for found in packages(tree / "raft/rocksdb/sources/Cargo.toml", target) if found["name"] == "librocksdb-sys")
    root = Path(package["manifest_path"]).with_name("rocksdb")
    return Component("rocksdb", package["version"].partition("+")[2], "generic", "Apache-2.0 AND BSD-3-Clause",
                     "Meta Platforms and the LevelDB authors", [root / "LICENSE.Apache", root / "LICENSE.leveldb"])


def debian_package(package: str, expression: str, *texts: str) -> Component:
    name, version, source = output("dpkg-query", "--show", "--showformat=${Package} ${Version} ${source:Package}", package).split()
    files = [Path("/usr/share/doc", name, "copyright"), *(COMMON_LICENSES / text for text in texts)]
    return Component(name, version, "deb/debian", expression, f"Debian's source package {source}", files)


def system_library(architecture: str, archive: str, expression: str, text: str) -> Component:
    path = Path(output(f"{architecture}-linux-gnu-g++", f"-print-file-name={archive}")).resolve()
    return debian_package(output("dpkg-query", "--search", path).partition(": ")[0], expression, text)


def linked(tree: Path, architecture: str, roots: tuple[str, ...] = ("trireme",)) -> list[Component]:
    target = f"{architecture}-unknown-linux-gnu"
    rust_docs = Path(output("rustc", "--print=sysroot"), "share/doc/rust")
    rust_version = output("rustc", "--version").split()[1]
    gcc_license = "GPL-3.0-or-later WITH GCC-exception-3.1"
    return [
        *sorted(crates(tree, target, rust_docs / "licenses", roots)),
        rocksdb(tree, target),
        system_library(architecture, "libc.a", "LGPL-2.1-or-later", "LGPL-2.1"),
        system_library(architecture, "libstdc++.a", gcc_license, "GPL-3"),
        system_library(architecture, "libgcc.a", gcc_license, "GPL-3"),
        Component("rust-std", rust_version, "generic", "MIT OR Apache-2.0", "The Rust Project", [rust_docs / "COPYRIGHT-library.html"]),
    ]


def copied_from_debian(image: Path) -> list[Component]:
    """The installed packages that have a file of this image. A file's directory may be with or without /usr."""
    patterns = [f"*/{file.parent.name}/{file.name}" for file in image.rglob("*") if file.is_file()]
    # It fails for the files that no package has.
    found = subprocess.run(["dpkg-query", "--search", *patterns], check=False, capture_output=True, text=True).stdout
    return [debian_package(name, "see below", "GPL-2") for name in sorted(set(re.findall(r"^(\S+): /", found, re.MULTILINE)))]


def sbom(components: list[Component], version: str, sha256: str) -> str:
    binary = {"type": "application", "name": "trireme", "version": version, "hashes": [{"alg": "SHA-256", "content": sha256}]}
    libraries = [
        {"type": "library", "name": one.name, "version": one.version, "purl": one.purl, "licenses": [{"expression": one.license}]}
        for one in components
    ]
    document = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": binary}, "components": libraries}
    return json.dumps(document, indent=2) + "\n"


def notices(components: list[Component]) -> str:
    """Each distinct text once, below the components that it applies to."""
    headings: dict[str, list[str]] = {}
    for one in components:
        for path in one.notices:
            text = path.read_text(encoding="utf-8", errors="replace").strip()
            headings.setdefault(text, []).append(f"{one.name} {one.version} ({one.license}): {one.origin}\n")
    sections = [f"{'=' * 80}\n{''.join(dict.fromkeys(lines))}\n{text}\n" for text, lines in headings.items()]
    return "\n".join(["Trireme comes with the following software.\n", *sections])
