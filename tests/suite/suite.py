#!/usr/bin/env python3
"""Runs the steps of `./x test --all` and `./x nightly`, and reports what passed, failed and was skipped."""

import argparse
import fnmatch
import os
import re
import subprocess
import sys
import threading
import time
import tomllib
from collections.abc import Iterable
from pathlib import Path

import results

ALLOWED_SKIPS = Path(__file__).with_name("allowed-skips.toml")
# A process that a test left behind may hold the pipe open for ever. What the step itself wrote is read well within this time.
DRAIN_SECONDS = 5
# A CI service may keep only the end of the output, where the messages of several failures must fit.
MESSAGE_CHARACTERS_MAX = 1000


def run(command: list[str]) -> tuple[int, str]:
    """Runs a command and shows its output as it comes. Returns its exit code and that output."""
    try:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0)
    except OSError as error:
        print(error, flush=True)
        return 127, ""
    output = bytearray()

    def forward() -> None:
        while process.stdout and (chunk := process.stdout.read(1 << 16)):
            output.extend(chunk)
            sys.stdout.buffer.write(chunk)
            sys.stdout.buffer.flush()

    reader = threading.Thread(target=forward, daemon=True)
    reader.start()
    code = process.wait()
    reader.join(DRAIN_SECONDS)
    return code, re.sub(r"\x1b(\[[0-9;]*m|\(B)", "", output.decode(errors="replace"))


def failure_message(test: str, output: str) -> str:
    """Why a Rust test failed: its first panic or its error, without a backtrace, and otherwise the end of what it printed."""
    flags = re.MULTILINE | re.DOTALL
    section = re.search(rf"^---- {re.escape(test)} stdout ----\n(.*?)^(?:---- [^\n]+ stdout ----|failures:)$", output, flags)
    printed = section[1] if section else ""
    # The logs of a cluster follow a line `--- NAME`.
    end = r"(?=^[Ss]tack backtrace:|^note: run with|^--- |\Z)"
    message = re.search(rf"(?:^thread '[^\n]*? (?=panicked at )|^(?=Error: ))(.*?){end}", printed, flags)
    return message[1][:MESSAGE_CHARACTERS_MAX] if message else printed[-MESSAGE_CHARACTERS_MAX:]


def step(name: str, command: list[str]) -> None:
    """Runs a step and records its results: those of its tests, or one for the step where it has none."""
    print(f"trireme: {name}", flush=True)
    earlier, begun = len(results.read()), time.monotonic()
    code, output = run(command)
    seconds = time.monotonic() - begun
    recorded = [result for result in results.read()[earlier:] if result.outcome != "timed"]
    # Rust's harness, which takes a test that skipped for one that passed.
    counts = [int(count) for count in re.findall(r"^test result: \w+\. (\d+) passed;", output, re.MULTILINE)]
    failed = "".join(re.findall(r"^failures:\n((?:    .+\n)+)\ntest result", output, re.MULTILINE)).splitlines()
    for test in failed:
        message = failure_message(test.strip(), output).strip()
        results.record("failed", test, f"{name}: {message}" if message else name)
    for test, reason in re.findall(r"^test (.+?) \.\.\. (ignored.*)", output, re.MULTILINE):
        results.record("skipped", test, reason)
    # A program of tests that crashes prints no list of failures.
    crashed = re.findall(r"process didn't exit successfully: `(?:\S+/groups\.sh )?([^\s`]+).*(\(signal: .*\))", output)
    for program, signal in crashed:
        results.record("failed", Path(program).name, f"{name} {signal}")
    # The checkers of chaos, each with its first anomaly.
    anomalies = re.findall(r"^BAD (\S+) .*\n +(.+)", output, re.MULTILINE) if code else []
    for checker, anomaly in anomalies:
        results.record("failed", name, f"{checker}: {anomaly}")
    passed = sum(counts) - len({result.test for result in recorded}) if counts else int(not code and not recorded)
    for _ in range(passed):
        results.record("passed", name)
    if code and not (failed or crashed or anomalies or any(result.outcome == "failed" for result in recorded)):
        results.record("failed", name, f"exit code {code}")
    print(f"trireme: {name}: {'FAILED' if code else 'done'} after {seconds:.0f} s", flush=True)
    # Processes that outlive their parents, as the masters of some tests do, are not counted.
    times = os.times()
    results.record("timed", name, f"{seconds:.0f} {times.children_user + times.children_system:.0f}")


def is_allowed(skip: results.Result, patterns: Iterable[str]) -> bool:
    return any(fnmatch.fnmatchcase(f"{skip.test}: {skip.detail}", pattern) for pattern in patterns)


def print_times(found: list[results.Result]) -> None:
    print(f"\n{'elapsed, s':>10} {'CPU, s':>7}  step")
    for result in found:
        if result.outcome == "timed":
            elapsed, processor = result.detail.split()
            print(f"{elapsed:>10} {processor:>7}  {result.test}")


def report() -> bool:
    """Prints each step's time, each skip, each failure and the counts. Returns whether the run is green."""
    found = results.read()
    print_times(found)
    passed = sum(result.outcome == "passed" for result in found)
    failed = [result for result in found if result.outcome == "failed"]
    skipped = list(dict.fromkeys(result for result in found if result.outcome == "skipped"))
    if os.environ.get("CI") == "true":
        allowed = tomllib.loads(ALLOWED_SKIPS.read_text())
        forbidden = [skip for skip in skipped if not is_allowed(skip, allowed)]
        skipped = [skip for skip in skipped if skip not in forbidden]
        failed += [skip._replace(detail=f"skipped, which CI does not allow: {skip.detail}") for skip in forbidden]
    print()
    for label, group in (("SKIPPED", skipped), ("FAILED", failed)):
        for result in group:
            print(f"{label}: {result.test}: {result.detail}")
    print(f"{passed} passed, {len(failed)} failed, {len(skipped)} skipped")
    return passed > 0 and not failed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    verbs = parser.add_subparsers(dest="verb", required=True)
    one = verbs.add_parser("step", help="run a command and record its results; succeeds even if the command fails")
    one.add_argument("name")
    verbs.add_parser("report", help="print the results; fails if a test failed, or with CI=true was skipped")
    # The command is not argparse's to read: it would drop a `--`.
    args = parser.parse_args(sys.argv[1:3])
    if args.verb == "step":
        step(args.name, sys.argv[3:])
    else:
        sys.exit(0 if report() else 1)


if __name__ == "__main__":
    main()
