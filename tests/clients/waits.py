"""How long each client waits when its own master fails. The waits are printed, and not judged; every client must recover."""

import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import TREE, run
from packages import publish

PROBES = TREE / "tests/clients/probes"
FAULTS = ["pause", "cut", "cut-from-peers", "kill"]
# At a leader, and as many at a follower.
TRIALS = 10
# The modules whose versions of client-go and of etcd's client the probes take.
GO_MODULES = {"k8s.io/client-go": "tests/e2e/clients/go", "go.etcd.io/etcd/client/v3": "tests/e2e/recipes/go"}


def install() -> None:
    url = publish()
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--target=installed", f"git+{url}#subdirectory=api/client/python")
    program = Path("python-probe")
    program.write_text(f"#!/usr/bin/env -S PYTHONPATH=installed GRPC_VERBOSITY=NONE python3\n{(PROBES / 'python.py').read_text()}")
    program.chmod(0o755)

    shutil.copytree(PROBES, "go")
    go = ["go", "-C", "go"]
    run(*go, "mod", "init", "probe")
    run(*go, "mod", "edit", "-replace=trireme/client=../repository/api/client/go")
    for module, user in GO_MODULES.items():
        run(*go, "get", run("go", "-C", TREE / user, "list", "-m", module).strip().replace(" ", "@"))
    run(*go, "mod", "tidy")
    run(*go, "build", "-buildvcs=false", "-o", "../go-probe")
    run(*go, "build", "-buildvcs=false", "-o", "../etcd-probe", "./etcd")


def measure(fault: str) -> str:
    # Python is first, because the others would keep the machine busy during its slow start.
    probes = [f"--probe=./{name}-probe" for name in ("python", "go", "etcd")]
    return run(os.environ["TRIREME_CHAOS"], f"--waits={fault}", f"--trials={TRIALS}", *probes)


def test() -> None:
    # Each fault has its own cluster, which is idle for half of the time: only etcd's client still waits.
    with ThreadPoolExecutor((os.cpu_count() or 1) + 1) as pool:
        for table in pool.map(measure, FAULTS):
            print(table)
