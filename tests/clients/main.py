#!/usr/bin/env python3
"""Long tests of TRIREME_BIN with real clients.

A part first installs its programs. It then runs in namespaces that have no way out, and whose end stops all of its processes.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

import apiserver
import compose
import counters
import locks
import packages
import postgres
import runbooks
import scenarios
import waits
from common import run

# Each part's installation and test. Both start in the part's temporary directory.
PARTS: dict[str, tuple[Callable[[], None], Callable[[], None]]] = {
    "patroni": (postgres.install, postgres.test),
    "apiserver": (apiserver.install, apiserver.test),
    "runbooks": (runbooks.install, runbooks.test),
    "counters": (packages.install, counters.test),
    "planted": (packages.install, counters.test_planted_bug),
    "scenarios": (scenarios.install, scenarios.test),
    "locks": (packages.install, locks.test),
    "planted-locks": (packages.install, locks.test_planted_bug),
    "compose": (compose.install, compose.test),
    "waits": (waits.install, waits.test),
}
# The shell is the namespace's first process, and reaps orphans.
ISOLATED = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", '"$@"; exit', "bash"]


def passes(part: str) -> bool:
    work = tempfile.mkdtemp(prefix=f"trireme-{part}-")
    os.chdir(work)
    try:
        PARTS[part][0]()
        kept = ("PATH", "TRIREME_BIN", "TRIREME_CHAOS", "TRIREME_SCENARIOS")
        variables = {name: value for name, value in os.environ.items() if name in kept}
        variables |= {"HOME": work, "TMPDIR": work}
        code = subprocess.call([*ISOLATED, sys.executable, "-Bu", __file__, "--inside", part], env=variables, stdin=subprocess.DEVNULL)
    except OSError:
        traceback.print_exc()
        code = 1
    print(f"{part}: FAILED; its logs are in {work}" if code else f"{part}: passed", flush=True)
    if not code:
        shutil.rmtree(work)
    return not code


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x clients", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all")
    parser.add_argument("--inside", choices=PARTS, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    if os.geteuid() != 0:
        parser.error("these tests need root")
    if options.inside:
        run("ip", "link", "set", "lo", "up")
        run("mount", "-t", "tmpfs", "run", "/run")
        PARTS[options.inside][1]()
        return
    os.environ["TRIREME_BIN"] = str(Path(os.environ["TRIREME_BIN"]).resolve())
    sys.exit(0 if all([passes(part) for part in options.parts or PARTS]) else 1)


if __name__ == "__main__":
    main()
