"""A year of the shop of docs/start/application.md on default settings: events in a seeded order, under a client's traffic.

No event may lose an acknowledged row, or fail requests for longer than its row in EVENTS allows.
"""

import collections
import math
import random
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import images
from aging_machines import AgingMachines
from cluster import TREE
from database import copy_release
from migration import check
from shop import NAMES, SITE, Shop
from shop_client import PERIOD_S, Request, ShopClient
from shop_events import DAYS, ShopEvents

LOGS = TREE / "target/application"
# The target for a machine that dies.
DEAD_S = 5
# Patroni acts every 10 s. It takes one round to hand over, and one to name the synchronous replicas.
SWITCHOVER_S = 25
# Before that, the lease of a dead primary lasts 30 s.
FAILOVER_S = 30 + SWITCHOVER_S


@dataclass
class Event:
    """The limits are on the time from the first failed request to the last."""

    happen: Callable[[ShopEvents], None]
    reads_fail_s: float = 0
    writes_fail_s: float = 0


EVENTS = {
    "upgrade-release": Event(lambda it: it.upgrade_to("trireme")),
    "rollout": Event(ShopEvents.roll_out),
    "fill": Event(ShopEvents.fill_disks),
    "restart": Event(ShopEvents.restart),
    "upgrade": Event(ShopEvents.upgrade),
    "setting": Event(ShopEvents.change_setting),
    "clock": Event(ShopEvents.step_clock),
    "drain-replica": Event(lambda it: it.drain(it.replica())),
    "drain-primary": Event(lambda it: it.drain(it.shop.primary()), 0, SWITCHOVER_S),
    "reboot-replica": Event(lambda it: it.reboot(it.replica())),
    "reboot-primary": Event(lambda it: it.reboot(it.shop.primary()), 0, SWITCHOVER_S),
    "cut-follower": Event(ShopEvents.cut_follower, DEAD_S, DEAD_S),
    "cut-leader": Event(ShopEvents.cut_leader, DEAD_S, DEAD_S),
    "cut-primary": Event(lambda it: it.cut_power(it.shop.primary()), DEAD_S, FAILOVER_S),
    "cut-all": Event(ShopEvents.cut_all, math.inf, math.inf),
    "undo": Event(ShopEvents.undo_deletion, math.inf, math.inf),
    "restore": Event(ShopEvents.restore, math.inf, math.inf),
}


def schedule(seed: int) -> list[str]:
    """The upgrade from the release is first, the restore is last, and the wrong deletion meets full disks."""
    first, *names, last = EVENTS
    names += ["clock"] * (len(DAYS) - 1)
    shuffler = random.Random(seed)
    shuffler.shuffle(names)
    while names.index("undo") < names.index("fill"):
        shuffler.shuffle(names)
    return [first, *names, last]


def judge(event: Event, client: ShopClient, requests: list[Request]) -> list[str]:
    """Prints the failed requests, and returns the limits that they exceed."""
    exceeded = []
    for method, limit_s in (("GET", event.reads_fail_s), ("POST", event.writes_fail_s)):
        own = [it for it in requests if it.method == method]
        failed = [it for it in own if it.failure]
        # An address also moves when its machine dies, and those timeouts are part of the outage.
        counted = [it for it in failed if not client.was_cut_by_a_move(it) or (limit_s and "Timeout" in it.failure)]
        outage_s = counted[-1].sent_at - counted[0].sent_at + PERIOD_S if counted else 0
        print(f"  {method}: {len(counted)} of {len(own)} failed, for {outage_s:.1f} s; {len(failed) - len(counted)} on a moving address")
        if outage_s > limit_s:
            exceeded.append(f"{method} failed for {outage_s:.1f} s, and may for {limit_s} s")

        times = collections.defaultdict(list)
        for it in failed:
            times[f"{'pool' if it.address == SITE else 'node'}: {it.failure}"].append(it.sent_at - requests[0].sent_at)
        for reason, at in times.items():
            print(f"    {len(at)} from {at[0]:.1f} s to {at[-1]:.1f} s, {reason}")
    return exceeded


def run_events(events: ShopEvents, names: list[str]) -> list[str]:
    """Returns what went wrong. It goes on after a failure, unless the shop cannot be repaired."""
    shop = events.shop
    client = events.client
    failures = []
    judged = 0
    for number, name in enumerate(names, 1):
        disks = ", ".join(f"{shop.machines.disk_percent(machine):.0f} %" for machine in NAMES)
        print(f"{time.strftime('%T')} {name} ({number} of {len(names)}); disks {disks}", flush=True)
        found = []
        try:
            try:
                EVENTS[name].happen(events)
            except (RuntimeError, OSError) as error:
                found.append(str(error))
            shop.wait_until_healthy()
            client.wait_until_served()
            lost = client.lost_rows()
            check(not lost, f"{len(lost)} acknowledged rows are lost")
        except (RuntimeError, OSError) as error:
            found.append(str(error))

        requests = client.take_requests(judged)
        judged += len(requests)
        found += judge(EVENTS[name], client, requests)
        if found:
            print(f"  FAILED: {'; '.join(found)}", flush=True)
            failures += [f"{name} ({number}): {it}" for it in found]
            LOGS.mkdir(parents=True, exist_ok=True)
            for machine in NAMES:
                (LOGS / f"{number}-{name}-{machine}.log").write_text(shop.logs(machine))
            if shop.defect():
                shop.replace_unready_pods()
                client.wait_until_served()
                judged = len(client.requests)
    return failures


def main(seed: int, names: list[str]) -> None:
    check(set(names) <= set(EVENTS), f"the events are: {', '.join(EVENTS)}")
    names = names or schedule(seed)
    print(f"./x machines application --seed {seed} {' '.join(names)}", flush=True)
    for image in ("traefik", "shop"):
        images.build(image)

    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        machines = AgingMachines(Path(folder) / "cluster", NAMES)
        try:
            machines.power_on()
            program = "old" if "upgrade-release" in names else "trireme"
            if program == "old":
                check(copy_release(machines.folder / "media/old"), "TRIREME_PREVIOUS does not name the previous release")
            shop = Shop(machines)
            shop.install(program)
            shop.wait_until_healthy()
            client = ShopClient(shop)
            with client.running():
                failures = run_events(ShopEvents(shop, client, seed), names)
        finally:
            machines.power_off()
    check(not failures, "\n".join([*failures, f"The machines' logs are in {LOGS}."]))
    print(f"passed: {len(client.requests)} requests, and {len(client.acknowledged)} rows of which none was lost")
