"""The probe of jepsen/src/waits for the Python library and Kubernetes' client. Its argument is the prefix of its lock."""
# mypy: disable-error-code="import-not-found,import-untyped"

import contextlib
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

import kubernetes
import trireme
import urllib3

# As in jepsen/src/waits.
PAUSE_SECONDS = 0.25
MASTERS = 3
SESSION_TTL_SECONDS = 60
FAILURES = (kubernetes.client.ApiException, urllib3.exceptions.HTTPError)

Report = Callable[[], object]


def repeat(name: str, step: Callable[[Report], None]) -> None:
    """Announces a client, and runs its step forever, with a pause after each. An exception ends the probe."""
    report = partial(os.write, sys.stdout.fileno(), f"{name}\n".encode())

    def run() -> None:
        try:
            while True:
                step(report)
                time.sleep(PAUSE_SECONDS)
        finally:
            traceback.print_exc()
            os._exit(1)

    report()
    threading.Thread(target=run).start()


def put(client: Any, report: Report) -> None:
    client.put("/probe", "")
    report()


def list_keys(client: Any, report: Report) -> None:
    client.get_prefix("/tick")
    report()


def watch_key(client: Any, report: Report) -> None:
    for _ in client.watch_key("/tick"):
        report()


def lock(client: Any, report: Report) -> None:
    session = trireme.Session(client, SESSION_TTL_SECONDS)
    while True:
        with session.lock(f"{sys.argv[1]}/python"):
            report()
            time.sleep(PAUSE_SECONDS)


def patch(name: str, api: Any, report: Report) -> None:
    with contextlib.suppress(*FAILURES):
        api.patch_namespaced_config_map(name, "default", {"data": {"at": str(time.time())}})
        report()


def watch_object(api: Any, report: Report) -> None:
    with contextlib.suppress(*FAILURES):
        for _ in kubernetes.watch.Watch().stream(api.list_namespaced_config_map, "default", field_selector="metadata.name=tick"):
            report()


def connect(name: str = "tick") -> Any:
    """A client of Kubernetes whose connection is open, and for which a ConfigMap of this name exists."""
    api = kubernetes.client.CoreV1Api(kubernetes.config.new_client_from_config())
    with contextlib.suppress(kubernetes.client.ApiException):
        api.create_namespaced_config_map("default", {"metadata": {"name": name}})
    return api


for number in range(MASTERS):
    repeat(f"Python library: a call#{number}", partial(put, trireme.Client()))
    repeat(f"Python library: a list#{number}", partial(list_keys, trireme.Client()))
    repeat(f"Python library: a watch#{number}", partial(watch_key, trireme.Client()))
    repeat("Python library: a lock's waiter", partial(lock, trireme.Client()))
# One kind after the other, so that the front door gives each master one of each.
for number in range(MASTERS):
    repeat(f"Python's Kubernetes client: a call#{number}", partial(patch, f"python-{number}", connect(f"python-{number}")))
for number in range(MASTERS):
    repeat(f"Python's Kubernetes client: a watch#{number}", partial(watch_object, connect()))
os.write(sys.stdout.fileno(), b"\n")
threading.Event().wait()
