"""A seeded walk of what Docker users type. Each walk makes every move, in its own order and on its own masters, so faults overlap.

Whenever a majority runs with its data, the kubeconfig must work, and every write acknowledged since the last reset must be there.
Each running master must then also be a voter that the others and pods can reach.
"""

import random
import time
from pathlib import Path

from commands import procedures, shell, wait_for
from project import MASTERS, NETWORK, Project

# The procedures of the manual that are moves.
PROCEDURES = DOWN, GROW, SHRINK, RESET = ("Stop and start", "Grow to five masters", "Shrink to three masters", "Reset")
RUN_POD = """export KUBECONFIG=compose.kubeconfig
    kubectl create deployment web --image=web
    kubectl rollout status deployment/web --timeout=2m
    kubectl delete deployment web"""


class Walk:
    def __init__(self, project: Project, seed: int) -> None:
        self.project = project
        self.random = random.Random(seed)
        self.begun = time.monotonic()
        self.masters = MASTERS[: self.random.choice([3, 5])]
        # The command that ends the fault of each master that should not serve.
        self.faults: dict[str, str] = {}
        # The master that has lost its volume and has not rejoined.
        self.emptied: set[str] = set()
        self.has_shrunk = False

    def run(self, script: str, title: str = "") -> None:
        print(f"{time.monotonic() - self.begun:4.0f} s  {title or script}")
        shell(script)

    def follow(self, heading: str) -> None:
        (script,) = procedures()[heading]
        self.run(script, heading)

    def serving(self) -> list[str]:
        return [name for name in self.masters if name not in self.faults]

    def has_majority(self) -> bool:
        return 2 * len(set(self.serving()) - self.emptied) > len(self.masters)

    def check(self) -> None:
        if self.has_majority():
            self.project.client.check()
            self.project.wait_for_voters(self.masters, set(self.serving()))
            self.emptied -= set(self.serving())

    def check_endpoints(self) -> None:
        expected = {address for name, address in self.project.addresses().items() if name in self.masters}

        def listed() -> set[str]:
            endpoints = self.project.client.request("/api/v1/namespaces/default/endpoints/kubernetes")
            return {address["ip"] for subset in endpoints.get("subsets", []) for address in subset["addresses"]}

        wait_for(f"the endpoints {expected}", lambda: listed() >= expected)

    def fault(self, begin: str, end: str) -> str:
        name = self.random.choice(self.serving())
        self.run(begin.format(name))
        self.faults[name] = end.format(name)
        return name

    def heal(self, name: str) -> None:
        self.run(self.faults.pop(name))
        self.check()

    def heal_all(self) -> None:
        for name in self.random.sample(list(self.faults), len(self.faults)):
            self.heal(name)

    def stop(self) -> None:
        self.fault("docker compose stop {0}", "docker compose start {0}")

    def kill(self) -> None:
        self.fault("docker compose kill {0}", "docker compose up -d {0}")

    def pause(self) -> None:
        self.fault("docker compose pause {0}", "docker compose unpause {0}")

    def disconnect(self) -> None:
        self.fault(f"docker network disconnect {NETWORK} test-{{0}}-1", f"docker network connect {NETWORK} test-{{0}}-1")

    def reconnect_all(self) -> None:
        for name in self.serving():
            self.run(f"docker network disconnect {NETWORK} test-{name}-1; docker network connect {NETWORK} test-{name}-1")
        self.check()
        self.check_endpoints()
        self.run(RUN_POD, "Run a pod")

    def remove_volume(self) -> None:
        self.emptied.add(self.fault("docker compose rm --stop --force {0}; docker volume rm test_{0}-data", "docker compose up -d {0}"))

    def some_services(self) -> str:
        """One service, or all if none has a fault."""
        if not self.faults and self.random.choice([True, False]):
            return ""
        return self.random.choice([*self.serving(), "front"])

    def restart(self) -> None:
        self.run(f"docker compose restart {self.some_services()}")

    def recreate(self) -> None:
        self.run(f"docker compose up -d --force-recreate {self.some_services()}")

    def down(self) -> None:
        self.follow(DOWN)
        self.faults.clear()

    def reset(self) -> None:
        self.project.close_client()
        self.follow(RESET)
        self.faults.clear()
        self.emptied.clear()
        self.has_shrunk = False

    def resize(self) -> None:
        self.heal_all()
        if self.masters == MASTERS:
            self.follow(SHRINK)
            self.masters = MASTERS[:3]
            self.has_shrunk = True
            return
        self.follow(GROW)
        self.masters = MASTERS
        if self.has_shrunk:
            (script,) = procedures()["Add a removed master again"]
            for name in MASTERS[3:]:
                self.run(script.replace("m3", name), f"Add {name} again")

    def upgrade(self) -> None:
        self.project.check_out("dev")
        if self.random.choice([True, False]):
            for name in self.random.sample(self.masters, len(self.masters)):
                self.run(f"docker compose up -d --no-deps {name}", f"Upgrade {name} from the previous release")
                self.check()
        self.run("docker compose up -d", "Upgrade all services from the previous release")


def test(seed: int, has_release: bool, project: Project) -> None:
    walk = Walk(project, seed)
    moves = [walk.stop, walk.kill, walk.pause, walk.disconnect, walk.reconnect_all, walk.remove_volume]
    moves += [walk.restart, walk.recreate, walk.down, walk.reset, walk.resize, walk.resize]
    walk.random.shuffle(moves)
    if has_release:
        project.check_out("previous")
        moves.insert(0, walk.upgrade)
    if walk.masters == MASTERS:
        walk.run("echo COMPOSE_PROFILES=five >> .env")
    # Starting containers is most of a walk's cost, and these two add nothing to it.
    Path("docker-compose.override.yml").write_text("services: {w2: {profiles: [unused]}, renew: {profiles: [unused]}}")
    project.start()
    walk.check()

    for move in moves:
        move()
        walk.check()
        while not walk.has_majority():
            walk.heal(walk.random.choice(list(walk.faults)))
    walk.heal_all()
    walk.check_endpoints()
