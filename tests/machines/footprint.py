"""An installation's cost on one machine: the time from the binary to a pod that answers, and memory and CPU while nothing changes."""

import os
import tempfile
import time
from pathlib import Path

import images
from installation import REGISTRIES
from systemd_machines import SystemdMachines

# The image comes from a registry on the same host.
FIRST_POD = """kubectl apply --filename=- <<END
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {containers: [{name: web, image: nginx}]}}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, clusterIP: 10.96.0.80, ports: [{port: 80}]}}
END
timeout 120 sh -c 'until curl --fail --silent --max-time 0.2 -o /dev/null 10.96.0.80; do sleep 0.05; done'"""


def usage(machines: SystemdMachines) -> dict[str, tuple[float, float, float]]:
    """Of the processes of Trireme and of containerd: resident MB, proportional MB, and CPU seconds with those of ended children."""
    found = {}
    for process in Path(f"/proc/{machines.pid('machine-m1')}/root/proc").glob("[0-9]*"):
        try:
            program, arguments = (process / "exe").readlink().name, (process / "cmdline").read_text().split("\0")
            ticks = (process / "stat").read_text().rsplit(") ", 1)[1].split()[11:15]
            kib = {line.split()[0]: int(line.split()[1]) for line in (process / "smaps_rollup").read_text().splitlines()[1:]}
        except OSError:
            continue
        if program.startswith(("trireme", "containerd")):
            name = f"{program} {arguments[1]}" if program == "trireme" else program
            seconds = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
            found[f"{name} ({process.name})"] = (kib["Rss:"] * 1024 / 1e6, kib["Pss:"] * 1024 / 1e6, seconds)
    return found


def main(idle_seconds: int) -> None:
    images.build("nginx")
    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        machines = SystemdMachines(Path(folder) / "cluster", ["m1"])
        try:
            machines.power_on()
            machines.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
            begun = time.monotonic()
            machines.on("m1", f"trireme install {machines.install_flags} --registries=/tmp/registries.yaml")
            installed = time.monotonic()
            machines.on("m1", FIRST_POD)
            print(f"install: {installed - begun:.1f} s; until the Service answers: {time.monotonic() - begun:.1f} s\n", flush=True)
            time.sleep(idle_seconds / 2)
            before = usage(machines)
            time.sleep(idle_seconds)
            after = usage(machines)
        finally:
            machines.power_off()
    rows = {name: (rss, pss, (cpu - before.get(name, (0, 0, 0))[2]) / idle_seconds * 100) for name, (rss, pss, cpu) in after.items()}
    print("| idle, with one pod | resident | with shared pages divided | of a core |\n| --- | --- | --- | --- |")
    for group in ("trireme", "containerd"):
        members = {name: row for name, row in sorted(rows.items()) if name.startswith(group)}
        total = tuple(sum(column) for column in zip(*members.values(), strict=True))
        for name, (rss, pss, percent) in [*members.items(), (f"**all of {group}**", total)]:
            print(f"| {name} | {rss:.0f} MB | {pss:.0f} MB | {percent:.2f} % |")
