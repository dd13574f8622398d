"""Garbage collection beside an aggregated API that is down, slow, forbidding, or hides its objects from lists."""

import time
from dataclasses import dataclass

from .. import aggregated_server
from ..aggregated_server import API_SERVICES, VERSION
from ..client import Json
from ..scenario import Steps, scenario
from ..world import World
from .common import remove

FAULTS = ("down", "slow", "forbidding", "hiding")
DISCOVERY_S = 35  # kube-controller-manager looks for new resources every 30 s.
PASS_S = 25  # Two of Trireme's passes over an aggregated API.
SLOW_LIST_S = 20  # Below the timeouts of both collectors.
CROWD = 70  # More deletions than either collector works on at once.


def _failure(code: int, reason: str) -> tuple[int, Json]:
    return code, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason}


@dataclass
class AddOn:
    """Serves one Thing, `db`. It has no watches, so Kubernetes lists again and again."""

    namespace: str
    fault: str = ""

    def answer(self, parts: list[str], query: str) -> tuple[int, Json]:
        metadata = {"namespace": self.namespace, "name": "db", "uid": f"{self.namespace}-db", "resourceVersion": "1"}
        thing = {"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": metadata}
        match parts:
            case _ if self.fault == "down":
                return _failure(503, "ServiceUnavailable")
            case ["apis", group, version]:
                verbs = ["get", "list", "watch", "delete"]
                resource = {"name": "things", "singularName": "thing", "kind": "Thing", "namespaced": True, "verbs": verbs}
                return 200, {"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": f"{group}/{version}", "resources": [resource]}
            case _ if self.fault == "forbidding" and "things" in parts:
                return _failure(403, "Forbidden")
            case [*_, "things"] if "watch=" not in query:
                time.sleep(SLOW_LIST_S if self.fault == "slow" else 0)
                items = [] if self.fault == "hiding" else [thing]
                return 200, {**thing, "kind": "PartialObjectMetadataList", "metadata": {"resourceVersion": "1"}, "items": items}
            case [*_, "things", "db"]:
                return 200, thing
        return _failure(404, "NotFound")


@scenario(len(FAULTS), alone=True, recovers=True)
def garbage_beside_add_on(w: World) -> Steps:
    group = f"{w.namespace}.example.com"
    fault = FAULTS[w.variant]
    # To Kubernetes, an object that leaves the lists has been deleted. So this fault is there from the start.
    add_on = AddOn(w.namespace, fault if fault == "hiding" else "")
    aggregated_server.start(w.client, w.namespace, [group], add_on.answer)
    try:
        yield "register the add-on", DISCOVERY_S
        for name in ("db", "missing"):
            owner = {"apiVersion": f"{group}/{VERSION}", "kind": "Thing", "name": name, "uid": w.named(name)}
            w.create("ConfigMap", f"of-{name}", {"ownerReferences": [owner]})
        yield "dependents of a Thing, and of a missing one"

        add_on.fault = fault
        policies = ("Orphan", "Foreground", "Background")
        for name in map(str.lower, policies):
            uid = w.create("ConfigMap", name)["metadata"]["uid"]
            w.create("ConfigMap", f"of-{name}", {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid}]})
        yield f"the add-on is {fault}", PASS_S

        for number in range(CROWD):
            w.create("ConfigMap", f"crowd-{number}")
            w.delete("ConfigMap", f"crowd-{number}", "Foreground")
        yield ", ".join(remove(w, "ConfigMap", policy.lower(), policy) for policy in policies)
    finally:
        w.client.request("DELETE", f"{API_SERVICES}/{VERSION}.{group}")
