"""deploy/install.sh against a server on loopback, the licence notices, and the build of an earlier release."""

import hashlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import unittest
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import tools

sys.path.append(str(tools.TREE / "deploy"))
import components  # noqa: E402
import release  # noqa: E402


class QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def write_program(path: Path, line: str) -> None:
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(0o755)


class InstallScript(unittest.TestCase):
    """The release's binaries are stand-ins that print their arguments."""

    def setUp(self) -> None:
        self.dist, self.bin, self.tmp = (Path(self.enterContext(tempfile.TemporaryDirectory())) for _ in range(3))
        server = self.enterContext(HTTPServer(("127.0.0.1", 0), partial(QuietHandler, directory=self.dist)))
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"
        for suffix in ("amd64", "arm64", "amd64-offline.tar.gz"):
            write_program(self.dist / f"trireme-1.2.3-rc.1-linux-{suffix}", f'printf "%s|" {suffix} "${{0##*/}}" "$@"; exit "${{CODE:-0}}"')
        self.binary = self.dist / "trireme-1.2.3-rc.1-linux-amd64"
        release.finish(self.dist, self.url)

    def install(self, *arguments: str, machine: str = "Linux x86_64", **variables: str) -> subprocess.CompletedProcess[str]:
        write_program(self.bin / "uname", f"echo {machine}")
        variables |= {"PATH": f"{self.bin}:{os.environ['PATH']}", "TMPDIR": str(self.tmp), "no_proxy": "*"}
        script = (self.dist / "install.sh").read_text()
        done = subprocess.run(["sh", "-s", "--", *arguments], input=script, env=variables, capture_output=True, text=True)
        self.assertEqual(list(self.tmp.iterdir()), [])
        return done

    def assert_refused(self, reason: str, **options: str) -> None:
        done = self.install(**options)
        self.assertEqual((done.returncode, done.stdout), (1, ""))
        self.assertIn(reason, done.stderr)

    def test_the_machines_binary_gets_the_arguments(self) -> None:
        for machine, architecture in [("Linux x86_64", "amd64"), ("Linux aarch64", "arm64")]:
            done = self.install("--name", "a b $c", machine=machine)
            self.assertEqual((done.returncode, done.stdout), (0, f"{architecture}|trireme|install|--name|a b $c|"), done.stderr)

    def test_the_exit_code_is_that_of_install(self) -> None:
        self.assertEqual(self.install(CODE="7").returncode, 7)

    def test_other_machines_are_refused(self) -> None:
        for machine in ("Linux riscv64", "Darwin arm64"):
            self.assert_refused(f"this is {machine}", machine=machine)

    def test_a_changed_missing_or_unlisted_binary_is_refused(self) -> None:
        write_program(self.binary, "echo changed")
        self.assert_refused(f"the checksum of {self.binary.name} is wrong")
        self.binary.unlink()
        self.assert_refused(f"cannot download {self.binary.name}")
        release.finish(self.dist, self.url)
        self.assert_refused("exactly one binary for amd64")

    def test_without_an_address_the_variable_is_needed(self) -> None:
        release.finish(self.dist, "")
        self.assert_refused("set TRIREME_RELEASE_URL")
        self.assertEqual(self.install(TRIREME_RELEASE_URL=f"{self.url}/").stdout, "amd64|trireme|install|")

    def test_a_truncated_script_runs_nothing(self) -> None:
        script = self.dist / "install.sh"
        script.write_text(script.read_text().rpartition(' "$@"')[0])
        self.assertEqual(self.install().stdout, "")


class Components(unittest.TestCase):
    def test_each_crate_has_its_own_texts_or_the_standard_ones(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("a/LICENSE", "a/bundled/COPYING", "a/tests/COPYING", "b/license.rs", "MIT.txt", "ISC.txt"):
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f"text of {name}")
        package = {"version": "1.0.0+2", "license": "MIT/ISC", "authors": ["Ann"], "repository": None}
        found = [components.crate({**package, "name": name, "manifest_path": root / name / "Cargo.toml"}, root) for name in "ab"]
        texts = [("a", "a/LICENSE"), ("a", "a/bundled/COPYING"), ("b", "MIT.txt"), ("b", "ISC.txt")]
        self.assertEqual([section.strip() for section in components.notices(found).split("=" * 80)[1:]],
                         [f"{name} 1.0.0+2 (MIT OR ISC): Ann\n\ntext of {file}" for name, file in texts])
        listed = json.loads(components.sbom(found, "1.2.3", hashlib.sha256().hexdigest()))["components"]
        self.assertEqual([one["purl"] for one in listed], ["pkg:cargo/a@1.0.0%2B2", "pkg:cargo/b@1.0.0%2B2"])


class EarlierRelease(unittest.TestCase):
    def test_the_named_commit_is_built(self) -> None:
        tree, out = (Path(self.enterContext(tempfile.TemporaryDirectory())) for _ in range(2))
        variables = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        for version in ("old", "new"):
            write_program(tree / "x", f'mkdir -p target/release; echo "$1 {version}" >target/release/trireme')
            commit = f"git init && git add x && git -c user.name=test -c user.email=test commit -m {version}"
            subprocess.run(["sh", "-c", commit], cwd=tree, env=variables, check=True, capture_output=True)
        tools.build_release(tree, "HEAD~", out)
        self.assertEqual({path.name: path.read_text() for path in out.iterdir()}, {"trireme": "build old\n"})
