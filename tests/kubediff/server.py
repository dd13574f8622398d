"""A client of one API server. In requests and responses, $NS is the run's namespace and $RUN its random suffix."""

import json
import os
from collections.abc import Iterator, Sequence
from http.client import HTTPException
from typing import NamedTuple

from .connection import Connections
from .values import Json, dig, prefix

RUN = "k" + os.urandom(3).hex()
NS = f"kubediff-{RUN}"
DRY = "?dryRun=All"

WATCH_LIMIT_S = 120  # Ends the wait for an event that never comes.


class Answer(NamedTuple):
    code: int
    body: Json
    warnings: Sequence[str] = ()


def _expand(text: str) -> str:
    return text.replace("$NS", NS).replace("$RUN", RUN)


def _abbreviate(text: str) -> str:
    return text.replace(NS, "$NS").replace(RUN, "$RUN")


class Server:
    def __init__(self, kubeconfig: str) -> None:
        self._connections = Connections(kubeconfig, "kubediff")

    def ask(self, method: str, path: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Answer:
        """The code is 0 if no response came."""
        # Compact, because kube-apiserver compares embedded JSON by its bytes.
        payload = None if body is None else _expand(json.dumps(body, separators=(",", ":")))
        try:
            response = self._connections.send(method, _expand(path), payload, headers)
            text = _abbreviate(response.read().decode(errors="replace"))
        except (OSError, HTTPException) as error:
            return Answer(0, {"message": repr(error)})
        warnings = [warning.removeprefix('299 - "')[:-1] for warning in response.headers.get_all("Warning", [])]
        return Answer(response.status, json.loads(text) if text.startswith("{") else {"message": text}, warnings)

    def watch(self, collection: str, name: str) -> Iterator[Json]:
        """The events of one object from now on."""
        url = f"{collection}?fieldSelector=metadata.name={name}"
        version = dig(self.get(url), "metadata", "resourceVersion")
        events = self._connections.watch(_expand(f"{url}&watch=1&resourceVersion={version}&timeoutSeconds={WATCH_LIMIT_S}"))
        return (json.loads(_abbreviate(json.dumps(event))) for event in events)

    def get(self, path: str, accept: str = "application/json") -> Json:
        return self.ask("GET", path, headers={"Accept": accept}).body

    def put(self, path: str, body: Json, query: str = "") -> Answer:
        """An update of whatever version is stored, for controllers may write too. `body` remembers that version."""
        for _ in range(8):
            answer = self.ask("PUT", path + query, body)
            if answer.code != 409 or "has been modified" not in answer.body.get("message", ""):
                break
            body["metadata"]["resourceVersion"] = dig(self.get(path), "metadata", "resourceVersion")
        return answer

    def remove(self, path: str) -> None:
        """Deletes an object without the help of controllers."""
        left = self.ask("DELETE", path, {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}).body
        if dig(left, "metadata", "finalizers") and "customresourcedefinitions" not in path:
            left = self.ask("PATCH", path, {"metadata": {"finalizers": None}}).body
        if dig(left, "spec", "finalizers") and "$NS" not in path:
            self.put(f"{path}/finalize", {**left, "spec": {}})

    def definitions(self) -> Json:
        documents = [
            p["serverRelativeURL"]
            for name, p in self.get("/openapi/v3")["paths"].items()
            if name.startswith("api") and "example.com" not in name
        ]
        return {name: schema for url in documents for name, schema in (dig(self.get(url), "components", "schemas") or {}).items()}

    def resources(self) -> dict[tuple[str, str], Json]:
        """(apiVersion, resource) -> its entry in discovery"""
        versions = ["v1"] + [
            v["groupVersion"] for g in self.get("/apis")["groups"] if "example.com" not in g["name"] for v in g["versions"]
        ]
        return {(version, r["name"]): r for version in versions for r in self.get(prefix(version)).get("resources", [])}
