"""Commands, conditions and background writers for all parts."""

import http.client
import importlib
import itertools
import json
import os
import shlex
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

TREE = Path(__file__).resolve().parents[2]
sys.path.append(str(TREE / "tests/suite"))
tools = importlib.import_module("tools")

# Enough for kube-apiserver to start on a busy machine.
WAIT_SECONDS = 180
# Between two attempts or writes: the resolution of a measured pause.
POLL_SECONDS = 0.05
FAILURES = (OSError, http.client.HTTPException)


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{shlex.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


def start(name: str, *command: str | Path) -> subprocess.Popen[bytes]:
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen(command, stdout=log, stderr=log)


def add_to_path(directory: Path) -> None:
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"


def plant_bug(name: str) -> None:
    # Only the build of chaos has the planted bugs.
    os.environ["TRIREME_BIN"] = str(Path(os.environ["TRIREME_CHAOS"]).with_name("trireme"))
    os.environ["TRIREME_PLANTED_BUG"] = name


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    failure = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except FAILURES as error:
            failure = error
        time.sleep(POLL_SECONDS)
    raise AssertionError(f"timed out waiting for {what}") from failure


def tls(ca: str, identity: str = "") -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if identity:
        context.load_cert_chain(f"{identity}.crt", f"{identity}.key")
    return context


def request(url: str, context: ssl.SSLContext | None, body: object = None, token: str = "", timeout: float = 60) -> Any:
    """GETs JSON, or POSTs the body."""
    headers = {"Content-Type": "application/json"} | ({"Authorization": token} if token else {})
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, headers), context=context, timeout=timeout) as response:
        return json.load(response)


class Writer:
    """Calls `write` with one new name after the other, and records when each was acknowledged."""

    def __init__(self, write: Callable[[str], object]) -> None:
        self.acknowledged: dict[str, float] = {}
        threading.Thread(target=self._run, args=[write], daemon=True).start()
        self.wait()

    def _run(self, write: Callable[[str], object]) -> None:
        for number in itertools.count():
            try:
                write(f"w{number}")
                self.acknowledged[f"w{number}"] = time.monotonic()
            except FAILURES:
                pass
            time.sleep(POLL_SECONDS)

    def wait(self) -> set[str]:
        """Waits for some more writes, and returns all acknowledged names."""
        count = len(self.acknowledged) + 10
        wait_for("writes", lambda: len(self.acknowledged) >= count)
        return set(self.acknowledged)

    def longest_pause(self, since: float) -> float:
        return max(after - before for before, after in itertools.pairwise(list(self.acknowledged.values())) if after > since)
