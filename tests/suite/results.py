"""The results of a tier: lines `OUTCOME<tab>TEST<tab>DETAIL` in the file that TRIREME_TEST_RESULTS names.

Steps, Python tests and Rust tests (tests/skip) append to it.
"""

import os
from pathlib import Path
from typing import Literal, NamedTuple

VARIABLE = "TRIREME_TEST_RESULTS"


class Result(NamedTuple):
    outcome: str
    test: str
    detail: str


def record(outcome: Literal["passed", "failed", "skipped", "timed"], test: str, detail: str = "") -> None:
    if path := os.environ.get(VARIABLE):
        with open(path, "a") as file:
            file.write("\t".join(" ".join(field.split()) for field in (outcome, test, detail)) + "\n")


def skip(test: str, reason: str) -> None:
    """Reports that a test or a step leaves something out, and why."""
    print(f"SKIPPED: {test}: {reason}", flush=True)
    record("skipped", test, reason)


def read() -> list[Result]:
    return [Result(*line.split("\t")) for line in Path(os.environ[VARIABLE]).read_text().splitlines()]
