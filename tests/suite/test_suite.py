"""The suite's own scripts, run as `./x` runs them."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).parent
RUST_TESTS = """
#[path = "%s"] mod skip;
#[test] fn passes() {}
#[test] fn skips() { assert!(skip::lacks(&["no-such-program"])); }
#[test] fn may_skip() { skip::skip("TRIREME_PREVIOUS does not name the previous release"); }
#[test] #[ignore] fn ignored() {}
#[test] fn fails() { panic!(); }
#[test] fn differs() { println!("noise"); assert_eq!(1, 2); }
#[test] fn errs() -> Result<(), String> { println!("noise"); Err("no answer".into()) }
#[test] fn zz_crashes() { std::process::abort(); }
"""
PYTHON_TESTS = """
import unittest
class Some(unittest.TestCase):
    def test_passes(self): pass
    def test_skips(self): self.skipTest("no root")
    def test_fails(self): self.assertEqual(1, 2)
"""


class Report(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.folder / "test_some.py").write_text(PYTHON_TESTS)
        (cls.folder / "some.rs").write_text(RUST_TESTS.replace("%s", str(HERE.parent / "skip/src/lib.rs")))
        subprocess.run(["rustc", "--edition=2024", "--test", "-Awarnings", "-o", "some-1f", "some.rs"], cwd=cls.folder, check=True)

    def report(self, *commands, ci, part=-1):
        """The exit code and the lines of the report on these steps. Its part 0 has their times."""
        (self.folder / "results").write_text("")
        options = {"env": {**os.environ, "TRIREME_TEST_RESULTS": str(self.folder / "results"), "CI": "true" if ci else ""},
                   "cwd": self.folder, "capture_output": True, "text": True}
        for command in commands:
            subprocess.run([HERE / "suite.py", "step", "a step", "sh", "-c", command], check=True, **options)
        done = subprocess.run([HERE / "suite.py", "report"], **options)
        return done.returncode, done.stdout.strip().split("\n\n")[part].splitlines()

    def test_a_skip_in_rust_is_counted_and_turns_ci_red(self):
        command, reason = "./some-1f --exact passes skips", "no-such-program is not installed"
        self.assertEqual(self.report(command, ci=False), (0, [f"SKIPPED: some::skips: {reason}", "1 passed, 0 failed, 1 skipped"]))
        self.assertEqual(self.report(command, ci=True),
                         (1, [f"FAILED: some::skips: skipped, which CI does not allow: {reason}", "1 passed, 1 failed, 0 skipped"]))

    def test_an_ignored_test_and_a_skip_in_python_turn_ci_red(self):
        for command in ("./some-1f --exact passes ignored", f"{HERE}/unittests.py . passes skips"):
            for ci, code, counts in [(False, 0, "1 passed, 0 failed, 1 skipped"), (True, 1, "1 passed, 1 failed, 0 skipped")]:
                found, lines = self.report(command, ci=ci)
                self.assertEqual((found, lines[-1]), (code, counts), command)

    def test_the_report_names_an_anomaly_of_chaos(self):
        command = r"printf 'ok  set   all there\nBAD alive  no master ends\n      m1 exited\n1 anomalies\n'; exit 1"
        self.assertEqual(self.report(command, ci=True), (1, ["FAILED: a step: alive: m1 exited", "0 passed, 1 failed, 0 skipped"]))

    def test_an_allowed_skip_leaves_ci_green(self):
        code, lines = self.report("./some-1f --exact passes may_skip", ci=True)
        self.assertEqual((code, lines[-1]), (0, "1 passed, 0 failed, 1 skipped"))

    def test_every_failure_is_named_and_later_steps_run(self):
        steps = ["./some-1f --exact passes fails", f"{HERE}/unittests.py . fails", "exit 3", "./some-1f crashes || exit 101", "true"]
        self.assertEqual(self.report(*steps, ci=False), (1, [
            "FAILED: fails: a step: panicked at some.rs:7:22: explicit panic",
            "FAILED: test_some.Some.test_fails: AssertionError: 1 != 2", "FAILED: a step: exit code 3",
            "FAILED: a step: exit code 101", "2 passed, 4 failed, 0 skipped",
        ]))

    def test_the_report_repeats_the_message_of_each_failure(self):
        for backtrace in (0, 1):
            self.assertEqual(self.report(f"RUST_BACKTRACE={backtrace} ./some-1f --exact differs errs", ci=True), (1, [
                "FAILED: differs: a step: panicked at some.rs:8:43: assertion `left == right` failed left: 1 right: 2",
                'FAILED: errs: a step: Error: "no answer"', "0 passed, 2 failed, 0 skipped",
            ]))

    def test_each_test_runs_in_one_group(self) -> None:
        (self.folder / "deps").mkdir()
        shutil.copy(self.folder / "some-1f", self.folder / "deps/model-1f")
        for package, own in [("api-json", "quick"), ("trireme-rule-planner", "first"), ("jepsen", "second"), ("tests-sim", "idle")]:
            for groups in ("quick,first", "second", "idle"):
                command = f"CARGO_PKG_NAME={package} TRIREME_TEST_GROUPS={groups} {HERE}/groups.sh ./deps/model-1f pass fail"
                code, lines = self.report(command, ci=True)
                self.assertEqual((code, lines[-1]), (int(own in groups), f"1 passed, {int(own in groups)} failed, 0 skipped"), command)

    def test_the_report_has_the_time_of_each_step(self):
        _, lines = self.report("true", "false", ci=False, part=0)
        self.assertRegex("\n".join(lines), r"\Aelapsed, s +CPU, s +step(\n +\d+ +\d+  a step){2}\Z")

    def test_a_run_without_tests_is_red(self):
        self.assertEqual(self.report("./some-1f nothing", ci=False), (1, ["0 passed, 0 failed, 0 skipped"]))


@unittest.skipUnless(shutil.which("shellcheck"), "shellcheck is not installed")
class Lint(unittest.TestCase):
    def test_new_files_are_checked_in_a_tree_without_git(self):
        unquoted, untyped = "#!/bin/sh\necho $1\n", "def f(x):\n    return x\n"
        for name, text, finding in [
            ("new", unquoted, "SC2086"), ("x", unquoted, None), ("target/new.sh", unquoted, None),
            ("new.py", untyped, "no-untyped-def"), ("test_new.py", untyped, None), ("test_new.py", "import os\n", "F401"),
        ]:
            with self.subTest(name), tempfile.TemporaryDirectory() as folder:
                path = Path(folder, name)
                path.parent.mkdir(exist_ok=True)
                path.write_text(text)
                done = subprocess.run([HERE / "lint.py", folder], capture_output=True, text=True)
                self.assertEqual((done.returncode, (finding or "") in done.stdout), (int(bool(finding)), True), done.stdout + done.stderr)
                self.assertEqual([found for found in Path(folder).rglob("*") if found.is_file()], [path])
