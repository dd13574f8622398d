"""A measurement of what an idle cluster costs, with Docker's share: all other processes of this namespace are the one or the other."""

import os
import time
from pathlib import Path

from commands import shell
from project import Project

# The first backup and the health checks' start period are over by then.
SETTLE_SECONDS = 70
# Three health checks of each container.
MEASURE_SECONDS = 90


def usage() -> tuple[float, int]:
    """Processor seconds and bytes written, with those of children that have ended."""
    ticks = written = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
            written += int(dict(line.split(": ") for line in (process / "io").read_text().splitlines())["write_bytes"])
        except (FileNotFoundError, ProcessLookupError):
            continue
    return ticks / os.sysconf("SC_CLK_TCK"), written


def measure(has_release: bool, project: Project) -> None:
    for version in ["previous", "dev"] if has_release else ["dev"]:
        project.check_out(version)
        begun = time.monotonic()
        project.start()
        print(f"{version}: the kubeconfig after {time.monotonic() - begun:.1f} s")
        time.sleep(SETTLE_SECONDS)
        before = usage()
        time.sleep(MEASURE_SECONDS)
        cores, bytes_per_second = ((end - start) / MEASURE_SECONDS for start, end in zip(before, usage(), strict=True))
        print(f"{version}: {cores:.1%} of a core, {bytes_per_second * 86400 / 1e9:.1f} GB written per day")
        shell("docker compose down -v")
