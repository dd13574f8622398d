"""What the commands of `./x` ask cargo to compile, and their help."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tools import TREE

# Records builds in place of running them. Questions, such as `cargo tree`, get cargo's answer.
FAKE_CARGO = """#!/usr/bin/env bash
case $1 in build | test) { printf '%s\\0' "$@"; echo; } >>"$CALLS" ;; *) exec "$REAL_CARGO" "$@" ;; esac
"""
PRODUCT = ["up", "build", "test", "test -p raft-log --release", "chaos release", "chaos -- true", "chaos --compose", "bench api", "sweep"]
DEVELOPER = ["up --dev", "test --dev", "test --quick", "sim 1", "chaos", "chaos --workload list", "planted", "test -p tests-e2e"]
COMMANDS = re.findall(r"^cmd_(\w+)\(\)", (TREE / "x").read_text(), re.MULTILINE)


class Library(NamedTuple):
    """A library as cargo compiles it. Equal ones are compiled once."""

    name: str
    package: str
    features: tuple[str, ...]
    profile: str
    # A hash of these fields of all that it depends on.
    dependencies: int


def run_x(command):
    """The output of a command whose builds do nothing and whose programs succeed, and its calls of cargo."""
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        for name in ["trireme", "chaos", "sim", "sweep", "tests-bench"]:
            for profile in ["debug", "release"]:
                (home / profile).mkdir(exist_ok=True)
                shutil.copy("/bin/true", home / profile / name)
        (home / "cargo").write_text(FAKE_CARGO)
        (home / "cargo").chmod(0o755)
        (home / "calls").touch()
        # With the user's HOME, ./x would put rustup's cargo first.
        variables = {name: value for name, value in os.environ.items() if not name.startswith("TRIREME_")}
        variables |= {name: os.environ.get(name, str(Path.home() / f".{name[:-5].lower()}")) for name in ["CARGO_HOME", "RUSTUP_HOME"]}
        variables |= {"HOME": directory, "CARGO_TARGET_DIR": directory, "PATH": f"{home}:{os.environ['PATH']}"}
        variables |= {"CALLS": str(home / "calls"), "REAL_CARGO": shutil.which("cargo")}
        done = subprocess.run([TREE / "x", *command.split()], env=variables, capture_output=True, text=True)
        return done, [tuple(call.split("\0")[:-1]) for call in (home / "calls").read_text().splitlines()]


@cache
def libraries_of_call(call):
    # Only an unstable option shows what cargo would compile.
    command = ["cargo", call[0], "-Zunstable-options", "--unit-graph", *call[1:]]
    units = json.loads(subprocess.check_output(command, cwd=TREE, env=os.environ | {"RUSTC_BOOTSTRAP": "1"}))["units"]

    @cache
    def library(index):
        unit = units[index]
        dependencies = hash(frozenset(library(dependency["index"]) for dependency in unit["dependencies"]))
        # The profiles `test` and `dev` differ only in their names.
        profile = json.dumps(unit["profile"] | {"name": ""})
        return Library(unit["target"]["name"], unit["pkg_id"], tuple(unit["features"]), profile, dependencies)

    return {library(index) for index, unit in enumerate(units) if unit["mode"] == "build" and unit["target"]["kind"] != ["example"]}


@cache
def libraries(command):
    done, calls = run_x(command)
    assert calls, f"./x {command} builds nothing: {done.stderr}"
    return set().union(*map(libraries_of_call, calls))


def features(compiled, name):
    return {feature for library in compiled if library.name == name for feature in library.features}


def crates():
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--locked", "--no-deps", "--format-version=1"], cwd=TREE))
    return [package["name"] for package in metadata["packages"] if package["name"] != "tests-features"]


class Builds(unittest.TestCase):
    def assert_no_copies(self, whole, compiled, command):
        copies = {(library.name, library.features) for library in compiled - whole}
        causes = copies - {(library.name, library.features) for library in whole}
        message = f"./x {command} compiles its own copies; add to tests/features/Cargo.toml what enables the missing features"
        self.assertEqual(sorted(causes or copies), [], message)

    def assert_part_of(self, whole, commands):
        for command in commands:
            self.assert_no_copies(whole, libraries(command), command)

    def test_the_commands_of_the_product_share_one_build(self):
        whole = ("build", "--release", "--workspace", "--exclude=tests-kube-rs", "--exclude=tests-tidy", "--bins", "--tests")
        self.assert_part_of(libraries_of_call(whole), PRODUCT)

    def test_the_commands_of_developers_share_one_build(self):
        whole = ("build", "--workspace", "--features=tests-features/developer", "--bins", "--tests")
        self.assert_part_of(libraries_of_call(whole), [*DEVELOPER, "cargo test -p raft-log"])
        # More packages only add features, so what holds for each crate alone holds for any selection.
        call = run_x("test -p raft-log")[1][-1]
        for name in crates():
            compiled = libraries_of_call(tuple(name if word == "raft-log" else word for word in call))
            self.assert_no_copies(libraries_of_call(whole), compiled, f"test -p {name}")

    def test_one_crate_is_tested_without_the_crates_above_it(self):
        compiled = {library.name for library in libraries("test -p raft-state --all-targets")}
        self.assertEqual(compiled & {"raft_node", "api_rest", "trireme"}, set())

    def test_only_the_developers_build_has_planted_bugs(self):
        for command in PRODUCT:
            self.assertEqual(features(libraries(command), "planted_bugs"), set(), command)
        for command in DEVELOPER:
            self.assertEqual(features(libraries(command), "planted_bugs"), {"active"}, command)

    def test_planted_bugs_do_not_compile_with_optimization_alone(self):
        with tempfile.TemporaryDirectory() as out:
            command = ["rustc", "--edition=2024", "--crate-type=lib", "-O", '--cfg=feature="active"', "--emit=metadata", "--out-dir", out]
            done = subprocess.run([*command, TREE / "tests/planted/src/lib.rs"], capture_output=True, text=True)
        self.assertIn("only the developer's build may have planted bugs", done.stderr)

    def test_the_developers_build_has_assertions(self):
        for library in libraries("up --dev"):
            if library.name in ["openraft", "raft_node", "api_rest"]:
                profile = json.loads(library.profile)
                self.assertEqual((profile["debug_assertions"], profile["overflow_checks"]), (True, True), library.name)


class Help(unittest.TestCase):
    def test_the_list_has_every_command_and_fits_a_terminal(self):
        text = run_x("help")[0].stdout
        self.assertEqual(set(COMMANDS) - set(re.findall(r"\w+", text)), set())
        self.assertLessEqual(len(text.splitlines()), 24)

    def test_each_command_has_a_help_that_builds_nothing(self):
        for command in [*COMMANDS, "up --dev", "test --all", "chaos release", "sweep memory"]:
            done, calls = run_x(f"{command} --help")
            self.assertEqual((done.returncode, calls), (0, []), command)
            self.assertIn("./x COMMAND" if command == "help" else f"./x {command.split()[0]}", done.stdout.split("\n\n")[0])
            self.assertLessEqual(max(map(len, done.stdout.splitlines())), 80, command)

    def test_the_help_of_a_users_command_is_not_ours(self):
        self.assertEqual(run_x("chaos -- my-test --help")[0].stdout, "")

    def test_the_help_names_all_fuzz_targets_and_nightly_parts(self):
        targets = {path.stem for path in (TREE / "tests/fuzz/src/targets").glob("*.rs")} - {"mod"}
        parts = set(re.findall(r"^nightly_(\w+)\(\)", (TREE / "x").read_text(), re.MULTILINE))
        for command, names in [("fuzz", targets), ("nightly", parts)]:
            self.assertEqual(names - set(run_x(f"{command} --help")[0].stdout.split()), set())
