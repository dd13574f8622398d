"""Shell commands, the manual's among them, and waiting for their effects."""

import http.client
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

TREE = Path(__file__).resolve().parents[2]
# Ends a test that hangs, also on a busy machine.
WAIT_SECONDS = 120
# The same for a script. The demo is the longest.
SCRIPT_SECONDS = 900
# Between two attempts or writes, each of which costs a TLS handshake.
POLL_SECONDS = 0.25
FAILURES = (OSError, http.client.HTTPException)


def shell(script: str) -> str:
    command = ["timeout", str(SCRIPT_SECONDS), "bash", "-euo", "pipefail", "-c", script]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f"{script}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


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


def blocks(text: str) -> list[str]:
    return re.findall(r"^```sh docker\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def procedures() -> dict[str, list[str]]:
    """The scripts of the manual's procedures, by heading. Each begins with the page's definitions."""
    introduction, *sections = (TREE / "docs/operate/compose.md").read_text().split("\n## ")
    (definitions,) = blocks(introduction)
    return {section.partition("\n")[0]: [definitions + block for block in blocks(section)] for section in sections}
