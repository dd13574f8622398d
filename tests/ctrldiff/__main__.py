"""Runs the same scenarios on Trireme and on the stock control plane on PATH, and compares what their controllers do."""

import argparse
import json
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import asdict
from http.client import HTTPException
from pathlib import Path
from typing import TextIO

from kubediff.clusters import TARGET, Stock, Trireme, isolated

from . import accepted, kubelet, metrics_adapter
from .cache import Cache
from .client import Client
from .runner import Result, Runner
from .scenario import Scenario
from .scenarios import SCENARIOS
from .scenarios.common import add_workload
from .world import World


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="ctrldiff", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", default="", help="regular expression for SCENARIO/VARIANT")
    parser.add_argument("--jobs", type=int, default=12, help="scenarios that run at once")
    parser.add_argument("--quiet", type=float, default=1.5, help="seconds without a change that end an equal step")
    parser.add_argument("--patience", type=float, default=45, help="the same for a step with a difference that is not accepted")
    parser.add_argument("--out", type=Path, default=TARGET / "ctrldiff", help="directory for steps.jsonl and the servers' logs")
    return parser.parse_args()


def wait_until_ready(cache: Cache) -> None:
    """The controllers and the scheduler work once a Deployment has a pod on a node."""
    with closing(World(cache, "ready", "", 0, is_alone=True)) as world:
        world.add_node("a")
        add_workload(world, "Deployment")
        world.wait_for(lambda: world.all("Pod", kubelet.is_starting))


def run_all(runner: Runner, chosen: list[Scenario], jobs: int, out: TextIO) -> tuple[list[Result], list[str]]:
    """Returns the steps, and the scenarios that could not be finished."""
    results: list[Result] = []
    aborted: list[str] = []

    def run(scenario: Scenario) -> None:
        try:
            for result in runner.run(scenario):
                results.append(result)
                out.write(json.dumps(asdict(result)) + "\n")
        except (OSError, HTTPException, LookupError, ValueError) as error:
            aborted.append(f"{scenario.name}: {error!r}")

    for is_alone, workers in ((False, jobs), (True, 1)):
        with ThreadPoolExecutor(workers) as pool:
            list(pool.map(run, [scenario for scenario in chosen if scenario.is_alone == is_alone]))
    return results, aborted


def summarize(results: list[Result], *, is_older: bool) -> int:
    """Prints each kind of difference with its first step. Returns the number of steps with one that is not accepted."""
    places: dict[tuple[str, str], list[str]] = {}
    for result in results:
        reasons = accepted.reasons(result.scenario, result.step, result.differences, is_older=is_older)
        for kind in {(reason or one.level, one.signature) for one, reason in zip(result.differences, reasons, strict=True)}:
            places.setdefault(kind, []).append(f"{result.scenario} step {result.number}")
    for (level, signature), steps in sorted(places.items()):
        print(f"{level:10} {len(steps):3}  {signature}  [{steps[0]}]")
    failed = {step for (level, _), steps in places.items() if level in ("action", "field", "event") for step in steps}
    differing = sum(bool(result.differences) for result in results)
    print(f"{differing} of {len(results)} steps differ, {len(failed)} of them without an accepted reason")
    return len(failed)


def main() -> int:
    arguments = parse_arguments()
    chosen = [scenario for scenario in SCENARIOS if re.search(arguments.only, scenario.name)]
    if not chosen:
        sys.exit(f"no scenario matches {arguments.only!r}")
    with isolated(arguments.out) as work, (arguments.out / "steps.jsonl").open("w", buffering=1) as out:
        stock = Stock(work)
        masters = 3 if any(scenario.name.startswith("leader_change") for scenario in chosen) else 1
        trireme = Trireme(work, masters, "--controllers=*,-default-storageclass-controller")
        caches = [Cache(Client(stock)), Cache(Client(trireme))]
        for cache in caches:
            metrics_adapter.start(cache)
        stock.change_leader()
        for cache in caches:
            wait_until_ready(cache)
        print(f"{len(chosen)} scenarios beside Kubernetes {stock.version}, seed {arguments.seed}; output in {arguments.out}", flush=True)
        runner = Runner(caches, arguments.seed, arguments.quiet, arguments.patience, stock.is_older)
        results, aborted = run_all(runner, sorted(chosen, key=lambda one: one.variant), arguments.jobs, out)
    failed = summarize(results, is_older=stock.is_older)
    for line in aborted:
        print(f"aborted: {line}")
    return int(bool(aborted or failed))


if __name__ == "__main__":
    sys.exit(main())
