#!/usr/bin/env python3
"""Tests of docker-compose.yml with TRIREME_BIN. They run in namespaces that have no way out, on a Docker engine of their own."""

import argparse
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import chaos
import engine
import fleet
import idle
import manual
import registry
import upgrade
import walk
from commands import TREE, shell
from project import Project

sys.path.append(str(TREE / "tests/suite"))
results = importlib.import_module("results")

PARTS = ("manual", "fleet", "upgrade", "walk", "demo", "idle", "chaos", "registry")
# The shell is the namespace's first process, and reaps orphans.
ISOLATED = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", '"$@"; exit', "bash"]


def passes(name: str, test: Callable[[Project], object]) -> bool:
    print(f"== {name}", flush=True)
    project = Project()
    try:
        test(project)
    except (AssertionError, OSError) as error:
        traceback.print_exc()
        print(shell("docker ps --all; docker compose --profile five logs --tail 30 || true"))
        results.record("failed", f"compose {name}", str(error))
        return False
    finally:
        project.delete()
    results.record("passed", f"compose {name}")
    return True


def run(parts: list[str], seeds: range) -> bool:
    engine.build_image("trireme:dev", os.environ["TRIREME_BIN"])
    if released := os.environ.get("TRIREME_PREVIOUS"):
        engine.build_image("trireme:previous", released)
    else:
        results.skip("compose from the previous release", "TRIREME_PREVIOUS does not name the previous release")

    tests: dict[str, Callable[[Project], object]] = {
        "manual": manual.test,
        **({"fleet": fleet.test} if shutil.which("go") else {}),
        **({"upgrade": upgrade.test} if released else {}),
        **{f"walk --seed {seed}": partial(walk.test, seed, bool(released)) for seed in seeds},
        "demo": lambda _: shell("deploy/docker/demo.sh --clean"),
        "chaos": chaos.test,
        "registry": registry.test,
        "idle": partial(idle.measure, bool(released)),
    }
    outcomes = {name: passes(name, test) for name, test in tests.items() if name.split()[0] in parts}
    for name, has_passed in outcomes.items():
        print(f"{name}: {'passed' if has_passed else 'FAILED'}")
    return all(outcomes.values())


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x compose", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", default=["manual", "walk"], help=f"{', '.join(PARTS)}; default: manual walk")
    parser.add_argument("--seed", type=int, default=1, help="of the first walk")
    parser.add_argument("--walks", type=int, default=1, help="how many walks, with consecutive seeds")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    if options.walks < 1:
        parser.error("--walks must be at least 1")
    if options.inside:
        with engine.running():
            sys.exit(0 if run(options.parts, range(options.seed, options.seed + options.walks)) else 1)

    if os.geteuid() != 0:
        parser.error("these tests need root")
    if missing := [name for name in ("docker", "dockerd", "docker-compose", "kubectl", "etcdctl") if not shutil.which(name)]:
        results.skip("compose", f"not installed: {', '.join(missing)}")
        return
    if shell("docker-compose version --short").startswith("1."):
        results.skip("compose", "docker-compose is older than version 2")
        return
    with tempfile.TemporaryDirectory(prefix="trireme-compose-") as work:
        if "fleet" in options.parts and shutil.which("go"):
            fleet.compile_controller(Path(work))
        elif "fleet" in options.parts:
            results.skip("compose fleet", "not installed: go")
        kept = ("PATH", "TRIREME_CHAOS", "TRIREME_PREVIOUS", results.VARIABLE)
        variables = {name: value for name, value in os.environ.items() if name in kept}
        variables |= {"HOME": work, "TMPDIR": work, "TRIREME_BIN": str(Path(os.environ["TRIREME_BIN"]).resolve())}
        command = [*ISOLATED, sys.executable, "-Bu", __file__, "--inside", *sys.argv[1:]]
        sys.exit(subprocess.call(command, env=variables, cwd=work, stdin=subprocess.DEVNULL))


if __name__ == "__main__":
    main()
