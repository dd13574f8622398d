"""The three libraries compete for one lock, while masters fail and holders are paused for less and for more than their TTL."""

import itertools
import json
import os
import random
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path

from common import POLL_SECONDS, plant_bug, run, wait_for
from driver import Driver
from packages import LANGUAGES

# About a hundred faults.
SECONDS = 150
TTL_SECONDS = 5
# A session survives the short pause, and never the long one.
SHORT_PAUSE_SECONDS = TTL_SECONDS * 0.6
LONG_PAUSE_SECONDS = TTL_SECONDS * 1.5
# Most holders are not paused, because each pause blocks the lock.
PAUSE_PERCENTAGES = {0.0: 80, SHORT_PAUSE_SECONDS: 15, LONG_PAUSE_SECONDS: 5}


@dataclass
class Hold:
    """The holder had the lock and a live session from `begun` to `ended`, at least."""

    language: str
    token: int
    begun: float
    ended: float
    fenced_writes: int = 0


def hold_lock(driver: Driver, hold: Hold, pause_seconds: float) -> None:
    for _ in range(random.randint(1, 10)):
        asked = time.monotonic()
        if driver("alive") == "true":
            hold.ended = asked
        # A careless holder writes whether its session lives or not.
        hold.fenced_writes += driver("guarded-put", f"/writes/{hold.token}/{asked}") == "false"
        time.sleep(POLL_SECONDS)

    if pause_seconds:
        driver.process.send_signal(signal.SIGSTOP)
        time.sleep(pause_seconds)
        # The holder answers before a renewal can tell it of a lease that ended early.
        asked = time.monotonic()
        driver.send("alive")
        driver.process.send_signal(signal.SIGCONT)
        if driver.receive() == "true":
            hold.ended = asked
        hold_lock(driver, hold, pause_seconds=0)


def choose_pause(hold_number: int) -> float:
    if hold_number == 2:
        return LONG_PAUSE_SECONDS
    return random.choices(list(PAUSE_PERCENTAGES), list(PAUSE_PERCENTAGES.values()))[0]


def compete(language: str) -> list[Hold]:
    holds: list[Hold] = []
    end = time.monotonic() + SECONDS
    # Sessions that began together would expire together.
    time.sleep(random.uniform(0, TTL_SECONDS))
    with closing(Driver(language)) as driver:
        while time.monotonic() < end:
            if not driver("session", TTL_SECONDS).isdigit():
                continue
            while time.monotonic() < end and (token := driver("lock", "/lock")).isdigit():
                now = time.monotonic()
                holds.append(Hold(language, int(token), now, now))
                hold_lock(driver, holds[-1], choose_pause(len(holds)))
                driver("release")
            driver("close")
    return holds


def record() -> None:
    """Runs under chaos, and saves the holds and the writes that the store accepted, in its order."""
    with ThreadPoolExecutor(2 * len(LANGUAGES)) as pool:
        holds = [asdict(hold) for holds in pool.map(compete, 2 * LANGUAGES) for hold in holds]
    Path("holds.json").write_text(json.dumps(holds))
    listing = ["etcdctl", "get", "--prefix", "/writes/", "--keys-only", "--sort-by=CREATE", "--order=ASCEND"]
    wait_for("the writes", lambda: Path("writes.log").write_text(run(*listing)))


def violations(*options: str) -> list[str]:
    timeline = run(os.environ["TRIREME_CHAOS"], *options, "--", sys.executable, "-B", __file__)
    Path("timeline.log").write_text(timeline)
    holds = sorted((Hold(**fields) for fields in json.loads(Path("holds.json").read_text())), key=lambda hold: hold.token)
    tokens = [int(key.split("/")[2]) for key in Path("writes.log").read_text().split()]
    print(f"{timeline.splitlines()[0]}: {len(holds)} holds, {len(tokens)} writes, {sum(hold.fenced_writes for hold in holds)} fenced")
    assert "exited by itself" not in timeline, "a master has crashed"
    assert {hold.language for hold in holds if hold.fenced_writes} == set(LANGUAGES), "a library never wrote with a lost lock"

    live = [hold for hold in holds if hold.ended > hold.begun]
    found = [f"two live holders: {older} and {newer}" for older, newer in itertools.pairwise(live) if newer.begun < older.ended]
    found += [f"two holders of token {older.token}" for older, newer in itertools.pairwise(holds) if older.token == newer.token]
    return found + [f"token {later} wrote after {earlier}" for earlier, later in itertools.pairwise(tokens) if later < earlier]


def test() -> None:
    found = violations()
    assert not found, found


def test_planted_bug() -> None:
    plant_bug("RenewalForgotten")
    found = violations("--nemesis=none")
    assert found, "leases ended early, and the checks did not notice"
    print(f"{len(found)} violations, such as {found[0]}")


if __name__ == "__main__":
    record()
