#!/usr/bin/env python3
"""Runs the Python tests of a directory and records their results. Each class has a process of its own, so classes can run side by side."""

import argparse
import subprocess
import sys
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import results


class Recorder(unittest.TextTestResult):
    """Prints how long each test took, and records its outcome."""

    begun = 0.0

    def startTest(self, test: unittest.TestCase) -> None:
        self.begun = time.monotonic()
        super().startTest(test)

    def addSuccess(self, test: unittest.TestCase) -> None:
        print(f"{time.monotonic() - self.begun:.1f} s ", end="", flush=True)
        super().addSuccess(test)
        results.record("passed", test.id())

    def stopTestRun(self) -> None:
        for test, reason in self.skipped:
            results.skip(test.id(), reason)
        for test, traceback in self.errors + self.failures:
            lines = traceback.splitlines()
            results.record("failed", test.id(), next((line for line in lines[1:] if not line.startswith(" ")), ""))


def flatten(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for test in suite:
        yield from flatten(test) if isinstance(test, unittest.TestSuite) else [test]


def discover(folder: Path, names: list[str]) -> dict[str, list[unittest.TestCase]]:
    """The tests by class. `names` are patterns as for unittest's `-k`."""
    loader = unittest.TestLoader()
    if names:
        loader.testNamePatterns = [name if "*" in name else f"*{name}*" for name in names]
    classes: dict[str, list[unittest.TestCase]] = {}
    for test in flatten(loader.discover(str(folder))):
        classes.setdefault(test.id().rpartition(".")[0], []).append(test)
    return classes


def run(folder: Path, names: list[str], jobs: int) -> bool:
    """Whether there are tests and none of them fails."""
    classes = discover(folder, names)

    def run_class(name: str) -> bool:
        command = [sys.executable, "-B", __file__, f"--class={name}", str(folder), *names]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
        print(done.stdout, flush=True)
        return done.returncode == 0

    if not classes:
        print(f"no test in {folder} matches", file=sys.stderr)
        return False
    # The largest first, so that none is left to run alone at the end.
    with ThreadPoolExecutor(jobs) as pool:
        return all(list(pool.map(run_class, sorted(classes, key=lambda name: -len(classes[name])))))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("names", nargs="*", help="parts of the names of files, classes or tests")
    parser.add_argument("--class", dest="only", help="run this class, in this process")
    args = parser.parse_args()
    if args.only:
        runner = unittest.TextTestRunner(sys.stdout, verbosity=2, resultclass=Recorder, warnings="ignore")  # type: ignore[arg-type]
        is_green = runner.run(unittest.TestSuite(discover(args.folder, args.names)[args.only])).wasSuccessful()
    else:
        is_green = run(args.folder, args.names, jobs=1)
    sys.exit(0 if is_green else 1)


if __name__ == "__main__":
    main()
