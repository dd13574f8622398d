"""Generates the package trireme.v1 in place, so that wheels, source distributions and editable installations all have it."""
# mypy: disable-error-code="import-untyped, import-not-found"

import re
import subprocess
import sys
from pathlib import Path

from setuptools import setup

PROJECT = Path(__file__).resolve().parent
PROTOS = PROJECT.parent.parent / "proto/proto"

# A source distribution has the generated files, and no protos.
if not (PROJECT / "PKG-INFO").exists():
    outputs = [f"--{kind}_out={PROJECT}" for kind in ("python", "pyi", "grpc_python")]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOS}", *outputs, *PROTOS.glob("trireme/v1/*")], check=True)
    (PROJECT / "trireme/v1/__init__.py").touch()
    for stub in PROJECT.glob("trireme/v1/*.pyi"):
        # protoc's stubs fail mypy --strict, which reports them outside site-packages.
        stub.write_text(f"# mypy: ignore-errors\n{stub.read_text()}")

# The lowest that tests/clients runs, unless the generated code checks for later ones.
lowest = {"grpcio": "1.51.1", "protobuf": "4.21.12", "PyYAML": "5.4.1"}
generated = "".join(path.read_text() for path in PROJECT.glob("trireme/v1/store_pb2*.py"))
if check := re.search(r"GRPC_GENERATED_VERSION = '(.+)'", generated):
    lowest["grpcio"] = check[1]
if check := re.search(r"Domain.PUBLIC,\s+(\d+),\s+(\d+),\s+(\d+)", generated):
    lowest["protobuf"] = ".".join(check.groups())

setup(install_requires=[f"{name}>={version}" for name, version in lowest.items()])
