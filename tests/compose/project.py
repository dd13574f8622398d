"""A user's checkout, which becomes the working directory, and what Docker and the cluster say about its masters."""

import json
import os
import shutil
from pathlib import Path
from typing import Any

from client import Client
from commands import TREE, shell, wait_for

NETWORK = "test_trireme"
MASTERS = ["m1", "m2", "m3", "m4", "m5"]


class Project:
    def __init__(self) -> None:
        self.directory = Path.home() / "test"
        shutil.copytree(TREE / "deploy/docker", self.directory / "deploy/docker")
        os.chdir(self.directory)
        Path("docs").symlink_to(TREE / "docs")
        self.check_out("dev")
        self._client: Client | None = None

    def check_out(self, version: str) -> None:
        """Takes the Compose file and the image of `previous`, which is the previous release, or of `dev`."""
        source = "docker-compose.yml" if version == "dev" else f"tests/compose/compose-{version}.yml"
        shutil.copy(TREE / source, "docker-compose.yml")
        self.use_image(version)

    def use_image(self, version: str) -> None:
        shell(f"echo TRIREME_IMAGE=trireme:{version} >> .env")

    def start(self) -> None:
        shell("docker compose up -d; docker compose run --rm -T kubeconfig > compose.kubeconfig")

    @property
    def client(self) -> Client:
        self._client = self._client or Client(Path("compose.kubeconfig"))
        return self._client

    def close_client(self) -> None:
        """After a reset. The next client reads the kubeconfig again, and expects no earlier write."""
        if self._client:
            self._client.closed.set()
        self._client = None

    def containers(self) -> dict[str, Any]:
        """What `docker inspect` prints, by service."""
        found = json.loads(shell("docker ps --all --quiet | xargs -r docker inspect") or "[]")
        return {container["Config"]["Labels"]["com.docker.compose.service"]: container for container in found}

    def addresses(self) -> dict[str, str]:
        """The IP address of each service that runs and is connected."""
        running = {name: it["NetworkSettings"]["Networks"] for name, it in self.containers().items() if it["State"]["Status"] == "running"}
        return {name: networks[NETWORK]["IPAddress"] for name, networks in running.items() if NETWORK in networks}

    def wait_for_voters(self, voters: list[str], answering: set[str]) -> None:
        """Waits until these are the members and all vote, and until those that should answer do, under their listed id."""

        def is_settled() -> bool:
            members = self.client.request("/trireme/cluster")["members"]
            reporting = {it["name"] for it in members if it.get("report") and it["report"]["id"] == it["id"] and it["report"]["ready"]}
            return sorted(it["name"] for it in members) == voters and all(it["voter"] for it in members) and reporting >= answering

        wait_for(f"the voters {voters}, and reports of {sorted(answering)}", is_settled)

    def check(self, size: int) -> None:
        self.client.check()
        self.wait_for_voters(MASTERS[:size], set(MASTERS[:size]))

    def delete(self) -> None:
        self.close_client()
        shell("""docker ps --all --quiet | xargs -r docker rm --force
            docker volume ls --quiet | xargs -r docker volume rm
            docker network prune --force""")
        os.chdir(Path.home())
        shutil.rmtree(self.directory)
