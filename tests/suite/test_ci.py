"""The copy in which `.ci/run` works, with a stand-in for `./x`."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from tools import TREE

GIT = "git -c user.name=test -c user.email=test"
# Its verdict is the file `verdict`. With a FIFO `gate`, it says that it has begun, and waits there.
FAKE_X = '#!/bin/sh\n[ "$1" = test ] || exit 0\n[ -z "$GATE" ] || { echo begun; cat "$GATE"; }\ncat verdict\n'


class Copy(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.copy = self.root / "cache/trireme-ci"
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(self.root), "XDG_CACHE_HOME": str(self.root / "cache"), "CI": "true"}

    def checkout(self, name, **files):
        tree = self.root / name
        (tree / ".ci").mkdir(parents=True)
        shutil.copy(TREE / ".ci/run", tree / ".ci")
        (tree / "tests/suite").mkdir(parents=True)
        for file, text in {"tests/suite/previous-release.txt": "2222222\n", "x": FAKE_X, "verdict": name, **files}.items():
            (tree / file).write_text(text)
        command = f"chmod +x x && git init && git add . && {GIT} commit -m test"
        subprocess.run(["sh", "-c", command], cwd=tree, env=self.variables, check=True, capture_output=True)
        return tree

    def start(self, tree, **variables):
        run = subprocess.Popen([tree / ".ci/run"], env=self.variables | variables, stdout=subprocess.PIPE, text=True)
        self.addCleanup(run.kill)
        return run

    def verdict(self, run):
        return run.communicate(timeout=120)[0].splitlines()[-1]

    def test_only_files_that_differ_get_a_new_time(self):
        self.assertEqual(self.verdict(self.start(self.checkout("old", same="1", gone="1"))), "old")
        (self.copy / "target").mkdir()
        for name in ("same", "verdict", "target/built", ".git/index.lock"):
            (self.copy / name).touch()
            os.utime(self.copy / name, (1000, 1000))

        self.assertEqual(self.verdict(self.start(self.checkout("new", same="1"))), "new")
        is_kept = [(self.copy / name).stat().st_mtime == 1000 for name in ("same", "target/built", "verdict")]
        self.assertEqual(is_kept, [True, True, False])
        self.assertFalse((self.copy / "gone").exists())

    def test_only_the_previous_release_is_used(self):
        tree = self.checkout("tree", x='#!/bin/sh\necho "$TRIREME_PREVIOUS"\n')
        for commit in ("1111111", "2222222", "3333333"):
            (self.root / "shared/released" / commit).mkdir(parents=True)
            (self.root / "shared/released" / commit / "trireme.zst").touch()
        self.assertEqual(self.verdict(self.start(tree)), f"{tree}/../shared/released/2222222/trireme.zst")

    def test_a_changed_checkout_is_tested_where_it_is(self):
        tree = self.checkout("committed")
        (tree / "verdict").write_text("changed")
        self.assertEqual(self.verdict(self.start(tree)), "changed")

    def test_two_runs_each_judge_their_own_commit(self):
        gate = self.root / "gate"
        os.mkfifo(gate)
        first = self.start(self.checkout("first"), GATE=str(gate))
        self.assertIn("begun\n", iter(first.stdout.readline, ""))
        second = self.start(self.checkout("second"))
        with self.assertRaises(subprocess.TimeoutExpired):
            second.wait(timeout=2)
        gate.write_text("")
        self.assertEqual([self.verdict(first), self.verdict(second)], ["first", "second"])
