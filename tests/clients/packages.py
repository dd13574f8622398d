"""Installs the three client libraries as users do, from a git URL, and builds their drivers and examples."""

import os
import shutil
import sys
from collections.abc import Container
from pathlib import Path

from common import TREE, run, tools

LANGUAGES = ["python", "go", "rust"]
# git maps this address to the local repository. Go takes a path with .git for a repository without asking its host.
ADDRESS = "git.invalid/trireme.git"
DRIVERS = TREE / "tests/clients/drivers"
# The lowest versions that the libraries support. Go's modules are in its go.mod.
LOWEST_GO = "go-nocgo=1.23"
LOWEST_PYTHON = "python=3.9"
LOWEST_PACKAGES = ["grpcio==1.51.1", "protobuf==4.21.12", "PyYAML==5.4.1"]
MANIFEST = """\
[package]
name = "programs"
edition = "2024"

[dependencies]
api-client = {{ git = "{url}" }}
tokio = {{ version = "1", features = ["macros", "rt-multi-thread", "time"] }}
tracing = "0.1"

[profile.dev]
debug = false
"""


def publish() -> str:
    """Commits the working tree to a new repository, and returns its URL."""
    run("git", "init", "repository")
    git = ["git", f"--git-dir={Path.cwd()}/repository/.git", "-C", str(TREE), "-c", "user.name=test", "-c", "user.email=test@git.invalid"]
    run(*git, "add", "--all")
    run(*git, "commit", "--no-gpg-sign", "--message=test")
    run("git", "-C", "repository", "checkout", "--", "api", "deploy")
    return Path("repository").absolute().as_uri()


def install_python(url: str) -> None:
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--target=installed", f"git+{url}#subdirectory=api/client/python")
    for name, script in [("counter", TREE / "api/client/python/examples/counter.py"), ("driver", DRIVERS / "python.py")]:
        program = Path(f"python-{name}")
        program.write_text(f"#!/usr/bin/env -S PYTHONPATH=installed GRPC_VERBOSITY=NONE python3\n{script.read_text()}")
        program.chmod(0o755)


def from_conda(package: str) -> Path:
    """The `bin` of an environment with this package."""

    def fill(folder: Path) -> None:
        run("micromamba", "create", "--yes", "--prefix", folder / "prefix", "--channel", "conda-forge", package)

    return Path(tools.cached(package.replace("=", "-"), fill), "prefix/bin")


def install_lowest_python() -> None:
    run(from_conda(LOWEST_PYTHON) / "python3", "-m", "venv", "lowest")
    run("lowest/bin/pip", "install", "repository/api/client/python", *LOWEST_PACKAGES)
    program = Path("lowest-python-driver")
    program.write_text(f"#!/usr/bin/env -S GRPC_VERBOSITY=NONE lowest/bin/python3\n{(DRIVERS / 'python.py').read_text()}")
    program.chmod(0o755)


def check_python_builds() -> None:
    """A wheel from the source distribution, and an editable installation, both have the generated code and its types."""
    project = "repository/api/client/python"
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--target=editable", "--editable", project)
    run(sys.executable, "-c", "import site; site.addsitedir('editable'); import trireme.v1.store_pb2")
    run("git", "-C", project, "clean", "-xdf")
    run(tools.python_with(["build==1.3.0"]) / "python3", "-m", "build", "--outdir=dist", project)
    files = run(sys.executable, "-m", "zipfile", "--list", *Path("dist").glob("*.whl")).split()
    assert {"trireme/py.typed", "trireme/v1/store_pb2.py", "trireme/v1/store_pb2.pyi"} <= set(files), files


def install_go(url: str) -> None:
    # The examples import the module by the name that it has in the tree.
    for name in ("counter", "objects"):
        run("go", "-C", "repository/api/client/go", "build", "-buildvcs=false", "-o", Path(f"go-{name}").absolute(), f"./examples/{name}")

    # Go caches a version for ever, so each content has its own.
    version = "v0.0.0-tree" + run("git", "-C", "repository", "rev-parse", "HEAD^{tree}").strip()
    run("repository/deploy/go-module.sh", ADDRESS, version)
    os.mkdir("go")
    for source in DRIVERS.glob("*.go"):
        shutil.copy(source, "go")
    shutil.copy("repository/api/client/go/go.sum", "go")
    mapping = ["GIT_CONFIG_COUNT=1", f"GIT_CONFIG_KEY_0=url.{url}.insteadOf", f"GIT_CONFIG_VALUE_0=https://{ADDRESS.removesuffix('.git')}"]
    # The dependencies come from Go's cache.
    run("go", "-C", "repository/api/client/go", "mod", "download")
    go = ["unshare", "--net", "env", *mapping, "GIT_ALLOW_PROTOCOL=file:https", f"GOPRIVATE={ADDRESS}", "GOPROXY=off"]
    go += ["GOROOT=", "GOTOOLCHAIN=local", "CGO_ENABLED=0", str(from_conda(LOWEST_GO) / "go"), "-C", "go"]
    run(*go, "mod", "init", "driver")
    run(*go, "get", f"{ADDRESS}/api/client/go@{version}")
    run(*go, "build", "-buildvcs=false", "-o", "../go-driver")


def install_rust(url: str) -> None:
    os.makedirs("rust/src/bin")
    Path("rust/Cargo.toml").write_text(MANIFEST.format(url=url))
    shutil.copy(TREE / "Cargo.lock", "rust")
    shutil.copy(TREE / "api/client/examples/counter.rs", "rust/src/bin")
    shutil.copy(DRIVERS / "main.rs", "rust/src/bin/driver.rs")
    target = tools.CACHE / "rust-counter"
    run("cargo", "build", "--manifest-path=rust/Cargo.toml", f"--target-dir={target}")
    for name in ("counter", "driver"):
        shutil.copy(target / "debug" / name, f"rust-{name}")


def install(languages: Container[str] = LANGUAGES) -> None:
    url = publish()
    for language, install_one in (("python", install_python), ("go", install_go), ("rust", install_rust)):
        if language in languages:
            install_one(url)
