"""The counters of the three client libraries, built outside the checkout, end exact after 100 kills of masters, and after pauses."""

import os
import re
from pathlib import Path

from common import plant_bug, run
from packages import LANGUAGES

KILLS = 100
# The schedule has a kill every 4.3 s on average.
SECONDS = 480
# Enough for dozens of faults under which the libraries ask a second master.
SILENCE_SECONDS = 120
# Each counter checks itself. What it prints goes to a file of its own.
COUNT = f'for language in {" ".join(LANGUAGES)}; do "./$language-counter" "$0" >"$language.log" 2>&1 & done; wait'
# `./x test --all` covers the other two libraries. This namespace has a /run of its own.
GO_AS_A_POD = """
kubectl create serviceaccount robot
kubectl create clusterrolebinding robot --clusterrole=cluster-admin --serviceaccount=default:robot
install -D "$ETCDCTL_CACERT" /run/secrets/kubernetes.io/serviceaccount/ca.crt
kubectl create token robot >/run/secrets/kubernetes.io/serviceaccount/token
master=${TRIREME_MASTERS%%,*}
env -i KUBERNETES_SERVICE_HOST="${master%:*}" KUBERNETES_SERVICE_PORT="${master#*:}" ./go-objects
"""


def count(expected: str, nemeses: str = "kill", seconds: int = SECONDS) -> int:
    """Runs all counters under faults, checks what each has printed, and returns the number of kills."""
    timeline = run(os.environ["TRIREME_CHAOS"], f"--nemesis={nemeses}", "--", "sh", "-c", COUNT, str(seconds))
    Path("timeline.log").write_text(timeline)
    kills = len(re.findall(r"\d  kill m", timeline))
    print(f"{timeline.splitlines()[0]}, {kills} kills")
    for language in LANGUAGES:
        printed = Path(f"{language}.log").read_text()
        print(f"{language}: {' '.join(printed.split())}")
        assert re.search(expected, printed), f"{language} did not print {expected!r}"
    assert "exited by itself" not in timeline, "a master has crashed"
    return kills


def test() -> None:
    assert "ADDED\nBOOKMARK\nDELETED" in run(os.environ["TRIREME_CHAOS"], "--nemesis=none", "--", "sh", "-ec", GO_AS_A_POD)
    assert count(r"exactly \d+ increments") >= KILLS
    count(r"exactly \d+ increments", "pause,leader-alone", SILENCE_SECONDS)


def test_planted_bug() -> None:
    plant_bug("RequestIdForgotten")
    count("but the watch saw")
