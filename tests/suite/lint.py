#!/usr/bin/env python3
"""Checks shell files with shellcheck, workflows with actionlint, and Python files with ruff and, unless they are tests, mypy."""

import os
import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from tools import TREE, add_to_path, cached, from_conda, python_with

LINTERS = ["ruff==0.17.8", "mypy==2.5.0"]
ACTIONLINT = "actionlint=1.7.12"
# Errors, likely bugs and outdated forms, for the Python of Debian 12.
RUFF_RULES = ["--select=E,F,W,B,UP", "--line-length=140", "--target-version=py311"]
# What builds and package managers leave in a tree.
GENERATED = {"target", "vendor", "node_modules", ".trireme"}


def files(tree: Path) -> list[str]:
    """The files that git has or would add; in an archive, all files."""
    if (tree / ".git").exists():
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.run(command, cwd=tree, capture_output=True, text=True, check=True).stdout.split("\0")
        return [name for name in names if (tree / name).is_file()]
    found: list[str] = []
    for folder, subfolders, names in os.walk(tree):
        subfolders[:] = set(subfolders) - GENERATED
        found += [str(Path(folder, name).relative_to(tree)) for name in names]
    return found


def is_in(language: str, suffix: str, path: Path) -> bool:
    """Whether a file has this suffix, or has none and names this interpreter."""
    if path.suffix:
        return path.suffix == suffix
    with path.open("rb") as file:
        return bool(re.match(rf"#!.*\b{language}\b".encode(), file.readline()))


def commands(tree: Path, linters: Path) -> list[list[str]]:
    exempt = set(Path(__file__).with_name("lint-exempt.txt").read_text().splitlines())
    names = sorted(set(files(tree)) - exempt)
    shell = [name for name in names if is_in("(ba)?sh", ".sh", tree / name)]
    python = [name for name in names if is_in("python3?", ".py", tree / name)]
    typed = [name for name in python if not Path(name).name.startswith("test_")]
    ruff = [str(linters / "ruff"), "check", "--isolated", "--no-cache", *RUFF_RULES]
    # Exempt files that a checked one imports are read for their types, and not reported.
    mypy = [str(linters / "mypy"), "--strict", "--allow-untyped-calls", "--follow-imports=silent", f"--cache-dir={os.devnull}"]
    # Directory by directory: scripts import their neighbours, and two directories may have modules of one name.
    by_folder = [[name for name in typed if Path(name).parent == folder] for folder in sorted({Path(name).parent for name in typed})]
    return [[*tool, *group] for tool, group in [(["shellcheck"], shell), (ruff, python), *((mypy, group) for group in by_folder)] if group]


def workflow_commands(tree: Path) -> list[list[str]]:
    workflows = sorted(map(str, tree.glob(".github/workflows/*.yml")))
    if not workflows:
        return []
    add_to_path(partial(cached, ACTIONLINT.replace("=", "-"), partial(from_conda, ["actionlint"], ACTIONLINT)))
    if not shutil.which("actionlint"):
        print("trireme: actionlint is not installed: the workflows were not checked", file=sys.stderr)
        return []
    return [["actionlint", *workflows]]


def main() -> None:
    tree = Path(sys.argv[1]) if sys.argv[1:] else TREE
    checks = commands(tree, python_with(LINTERS)) + workflow_commands(tree)
    codes = [subprocess.run(command, cwd=tree, check=False).returncode for command in checks]
    sys.exit(1 if any(codes) else 0)


if __name__ == "__main__":
    main()
