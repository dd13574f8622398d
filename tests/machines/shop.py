"""The application of docs/start/application.md, installed on three machines by that page's commands."""

import json
import re
import shutil
from typing import Any

from aging_machines import AgingMachines
from cluster import TREE, wait_for
from database import printed
from installation import REGISTRIES
from join_tokens import join_commands

NAMES = ["m1", "m2", "m3"]
# The first address of the page's pool.
SITE = "172.31.0.200"
# Three of the database, three of the web server, and two of Traefik.
POD_COUNT = 8
# Only ends a step that hangs.
LIMIT_S = 300


def step(heading: str) -> str:
    return printed("../start/application.md", heading).replace("192.0.2.", "172.31.0.")


def is_ready(item: Any) -> bool:
    conditions = {it["type"]: it["status"] for it in item["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in item["metadata"]


class Shop:
    def __init__(self, machines: AgingMachines) -> None:
        self.machines = machines

    def type(self, script: str, machine: str = "m1") -> str:
        """Runs commands in root's home directory."""
        return self.machines.on(machine, f"cd; {script}")

    def passes(self, script: str, machine: str = "m1", seconds: int = LIMIT_S) -> None:
        try:
            wait_for(script, lambda: self.machines.attempt(machine, script).returncode == 0, seconds, pause=1)
        except TimeoutError:
            self.type(script, machine)

    def install(self, program: str) -> None:
        """The machines force two things: their own registry in place of step 3, and containerd from a directory."""
        media = self.machines.folder / "media"
        shutil.copytree(TREE / "docs/examples/shop", media / "shop")
        shutil.copy(TREE / "deploy/ingress.yaml", media)
        self.type("cp -r /media/trireme/shop /media/trireme/ingress.yaml .")
        self.machines.on("m1", "mkdir -p /etc/rancher/k3s; cat >/etc/rancher/k3s/registries.yaml", REGISTRIES)
        for name in NAMES:
            self.type(f"ln -s /media/trireme/{program} trireme", name)

        first = step("1. Install the first machine")
        joins = join_commands(self.machines.on, self.type(f"{first} {self.machines.install_flags}"))
        for name, join in zip(NAMES[1:], joins, strict=False):
            self.type(f"./{join} {self.machines.install_flags}", name)
        for heading in ("2. Join the other two", "4. Start the Ingress controller", "5. Start the application", "6. Place an order",
                        "7. Prepare for the loss of all machines"):
            self.type(step(heading))

    def get(self, path: str) -> Any:
        return json.loads(self.type(f"kubectl get --request-timeout=20s --raw /api/v1/{path}"))

    def pods(self) -> Any:
        return self.get("pods")["items"]

    def containers(self) -> set[tuple[str, str]]:
        return {(pod["metadata"]["name"], it["containerID"]) for pod in self.pods() for it in pod["status"]["containerStatuses"]}

    def primary(self) -> str:
        """The machine with the database's primary."""
        return self.type("kubectl -n shop get pods -l role=primary -o jsonpath='{.items[0].spec.nodeName}'")

    def masters(self, role: str) -> list[str]:
        return sorted(re.findall(rf"^(\S+) +\d+ +{role} +\S+ +- ", self.type("trireme cluster status"), re.MULTILINE))

    def defect(self) -> str:
        """Why the shop could not lose a machine now; empty if it could."""
        try:
            # As in Kubernetes, a finished pod may stay beside its replacement.
            pods = [pod for pod in self.pods() if pod["status"]["phase"] not in ("Failed", "Succeeded")]
            if waiting := [pod["metadata"]["name"] for pod in pods if not is_ready(pod)]:
                return f"not ready: {waiting}"
            if len(pods) != POD_COUNT:
                return f"there are {len(pods)} pods"
            if not all(map(is_ready, self.get("nodes")["items"])) or len(self.masters("voter")) != 2:
                return "a node or a master is missing"
            query = "select sync_state from pg_stat_replication"
            replicas = self.type(f"timeout 20 kubectl -n shop exec service/database -- psql -h /tmp -Atc '{query}'").split()
            return "" if replicas == ["quorum", "quorum"] else f"the database's replicas are {replicas}"
        except RuntimeError as error:
            return str(error)

    def wait_until_healthy(self) -> None:
        try:
            wait_for("the shop to be healthy", lambda: not self.defect(), LIMIT_S, pause=2)
        except TimeoutError as error:
            raise TimeoutError(f"{error}: {self.defect()}") from None

    def replace_unready_pods(self) -> None:
        for metadata in (pod["metadata"] for pod in self.pods() if not is_ready(pod)):
            self.type(f"kubectl -n {metadata['namespace']} delete pod {metadata['name']} --ignore-not-found --wait=false")
        self.wait_until_healthy()

    def logs(self, machine: str) -> str:
        script = "journalctl --no-pager -o short-precise -n 3000; tail -n 200 /var/log/pods/*/patroni/*.log /var/log/pods/*/traefik/*.log"
        return self.machines.attempt(machine, script).stdout
