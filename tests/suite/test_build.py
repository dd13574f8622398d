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

    def test_both_tiers_compile_libraries_with_equal_features(self) -> None:
        def libraries(*options: str) -> set[str]:
            tree = output("cargo", "tree", "--locked", "--workspace", "--color=never", "--prefix=none", "--format={p} {f}", *options)
            return {line.removesuffix("(*)").strip() for line in tree.splitlines()}

        lines = (TREE / "tests/suite/second-tier-crates.txt").read_text().splitlines()
        first = libraries(*(f"--exclude={line}" for line in lines if not line.startswith("#")))
        self.assertEqual(first - libraries(), set(), "add what enables their other features to tests/features/Cargo.toml")

    def test_only_a_crate_that_changed_keeps_incremental_data(self) -> None:
        root = self.directory({"Cargo.toml": '[package]\nname = "a-b"\nedition = "2024"\n[workspace]', "src/lib.rs": ""})
        variables = {"RUSTC_WRAPPER": str(TREE / "tests/rustc-wrapper.sh"), "TRIREME_OUTER_WRAPPER": "", "CARGO_INCREMENTAL": "1"}
        for source, programs in [("pub fn a() {}", 0), ("pub fn b() {}", 2)]:
            (root / "src/lib.rs").write_text(source)
            output("cargo", "build", "-q", "--lib", "--tests", f"--manifest-path={root}/Cargo.toml", f"--target-dir={root}/t", **variables)
            self.assertEqual(len(list(root.glob("t/debug/incremental/*"))), programs)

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
