"""Generates the package trireme.v1 from the tree's protos while the wheel is built."""
# mypy: disable-error-code="import-untyped, import-not-found, misc"

import subprocess
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

PROTOS = Path(__file__).resolve().parents[2] / "proto/proto"


class BuildWithProtos(build_py):
    def run(self) -> None:
        super().run()
        outputs = [f"--{kind}_out={self.build_lib}" for kind in ("python", "pyi", "grpc_python")]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOS}", *outputs, *PROTOS.glob("trireme/v1/*")], check=True)


setup(cmdclass={"build_py": BuildWithProtos})
