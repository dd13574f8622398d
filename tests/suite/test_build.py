"""What keeps the first build short, and within the machine's memory."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from tools import TREE

GIB = 1 << 30


def output(*command: str | Path, **variables: str) -> str:
    return subprocess.check_output(command, cwd=TREE, env=os.environ | variables, text=True)


class Build(unittest.TestCase):
    def directory(self, files: dict[str, object]) -> Path:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f"{text}\n")
        return root

    def test_the_wrapper_leaves_only_the_products_code_optimized(self) -> None:
        for arguments, level, has_assertions in [
            ("--crate-name a -C opt-level=3 -C codegen-units=1", "3", False),
            ("--crate-name a -C opt-level=3 -C codegen-units=1 --test -C metadata=1", "0", False),
            ("--crate-name a -C opt-level=s -C debug-assertions=on --test -C metadata=1", "0", True),
            ("--crate-name model_check -C opt-level=3 --test -C metadata=1", "3", False),
            ("--crate-name a -C opt-level=z -C codegen-units=15 -C metadata=1", "0", False),
        ]:
            passed = output(TREE / "tests/rustc-wrapper.sh", "echo", *arguments.split(), TRIREME_OUTER_WRAPPER="").split()
            self.assertEqual([word for word in passed if word.startswith("opt-level=")][-1], f"opt-level={level}", arguments)
            self.assertEqual("debug_assertions" in output("rustc", "--print=cfg", *passed).split(), has_assertions, arguments)

    def test_jobs_fit_the_lowest_memory_limit(self) -> None:
        for available_gib, cgroup, limits, jobs in [
            (64, "0::/", {}, 8),
            (7, "0::/a", {"a/memory.max": "max"}, 3),
            (1, "", {}, 1),
            (64, "0::/", {"memory.max": 4 * GIB}, 2),
            (64, "0::/a b/c", {"a b/memory.max": 6 * GIB, "a b/c/memory.max": 8 * GIB}, 3),
            (64, "0::/a", {"a/memory.high": 4 * GIB}, 2),
            (64, "5:cpu:/b\n4:memory:/a", {"memory/a/memory.limit_in_bytes": 8 * GIB, "memory/b/memory.limit_in_bytes": GIB}, 4),
            # A container of cgroup v1 sees its own cgroup at the root.
            (64, "4:memory:/docker/a", {"memory/memory.limit_in_bytes": 4 * GIB}, 2),
        ]:
            files = {"proc/meminfo": f"MemAvailable: {available_gib << 20} kB", "proc/self/cgroup": cgroup}
            root = self.directory(files | {f"sys/fs/cgroup/{name}": limit for name, limit in limits.items()})
            # nproc prints this variable.
            self.assertEqual(int(output(TREE / "deploy/build-jobs.sh", root, OMP_NUM_THREADS="8")), jobs, (cgroup, limits))
