"""The watch events of every kind of write, on each base object.

An event is compared by its type and by what it changes, so that a different default does not count again in each event.
"""

import time
from collections.abc import Iterator

from . import custom_resources
from .compare import comparable, same_values
from .run import Run
from .server import DRY, WATCH_LIMIT_S, Answer, Server
from .values import ABSENT, Json, apply, differences, dig, dotted, edit, kind_of, label

CRD = "CustomResourceDefinition"
APPLY = {"Content-Type": "application/apply-patch+yaml"}
HOLD = {"metadata": {"finalizers": ["example.com/hold"]}}
Writes = Iterator[tuple[str, Answer]]


class Watcher:
    """Follows one object on one server."""

    def __init__(self, server: Server, collection: str, name: str) -> None:
        self._server = server
        self._item = f"{collection}/{name}"
        self._events = server.watch(collection, name)
        self._last: Json = {}

    def catch_up(self, answer: Answer) -> list[Json]:
        """The events up to the stored state. ADDED is compared with the response to the write."""
        found: list[Json] = []
        while not self._is_current():
            event = next(self._events, {})
            if event.get("type", "ERROR") == "ERROR":
                return [*found, {"type": "the watch ended"}]
            before = answer.body if event["type"] == "ADDED" else self._last
            changes = differences(comparable(before)[0], comparable(event["object"])[0])
            found.append({"type": event["type"], **{dotted(path): "absent" if new is ABSENT else new for path, _, new in changes}})
            self._last = {} if event["type"] == "DELETED" else event["object"]
        if self._last.get("kind") == CRD:
            _await_storage(self._server, self._last["spec"])
        return found

    def _is_current(self) -> bool:
        stored = self._server.get(self._item)
        return not _awaits_server(stored) and dig(stored, "metadata", "resourceVersion") == dig(self._last, "metadata", "resourceVersion")


def _await_storage(server: Server, spec: Json) -> None:
    """kube-apiserver starts a CRD's storage at its first use. A deletion during that start writes a failed condition, and retries."""
    deadline = time.monotonic() + WATCH_LIMIT_S
    for version in spec["versions"]:
        collection = f"/apis/{spec['group']}/{version['name']}/{spec['names']['plural']}"
        while server.ask("GET", collection).code == 429 and time.monotonic() < deadline:
            time.sleep(0.05)


def _awaits_server(stored: Json) -> bool:
    """Whether a controller inside the API server is about to write the object."""
    conditions = {one["type"]: one["status"] for one in dig(stored, "status", "conditions") or []}
    if stored.get("kind") == CRD:
        is_cleaning = "customresourcecleanup.apiextensions.k8s.io" in stored["metadata"].get("finalizers", [])
        return is_cleaning or conditions.get("Established") != "True"
    return stored.get("kind") in ("APIService", "FlowSchema") and not conditions


def _updates(run: Run, server: Server, base: Json, collection: str, item: str) -> Writes:
    yield "create", server.ask("POST", collection, base)
    yield "update without a change", server.ask("PUT", item, server.get(item))
    yield "update", server.ask("PUT", item, edit(server.get(item), ("metadata", "labels", "updated"), "yes"))
    yield "patch", server.ask("PATCH", item, {"metadata": {"annotations": {"patched": "yes"}}})
    applied = {"apiVersion": base["apiVersion"], "kind": base["kind"], "metadata": {"labels": {"applied": "yes"}}}
    yield "apply", server.ask("PATCH", f"{item}?fieldManager=applier", applied, APPLY)
    yield "dry run of a deletion", server.ask("DELETE", item + DRY)
    if "status" in base and base["kind"] not in ("APIService", "FlowSchema"):
        yield "status", server.ask("PUT", f"{item}/status", {**server.get(item), "status": base["status"]})
    # An eviction comes last, because it ends the pod.
    for name, method, body in sorted(run.subresources(base), key=lambda one: one[0] == "eviction"):
        yield (
            name,
            server.ask(
                method if "kind" in body else "PATCH", f"{item}/{name}", run.named({"kind": base["kind"], **body}, base["metadata"]["name"])
            ),
        )
    yield "delete", server.ask("DELETE", item)
    yield from _release(server, item, "delete")


def _deletions(server: Server, base: Json, collection: str, item: str) -> Writes:
    for policy in ("Background", "Foreground", "Orphan"):
        yield "create again", server.ask("POST", collection, base)
        yield "add a finalizer", server.ask("PATCH", item, HOLD)
        yield f"delete ({policy})", server.ask("DELETE", item, {"propagationPolicy": policy})
        yield f"delete ({policy}) again", server.ask("DELETE", item, {"propagationPolicy": policy})
        yield from _release(server, item, f"delete ({policy})")
    if base["kind"] == "Pod":
        yield "create again", server.ask("POST", collection, base)
        for seconds in (600, None, 900, 300):
            yield f"delete with the grace period {seconds}", server.ask("DELETE", item, {"gracePeriodSeconds": seconds})
        yield from _release(server, item, "delete with a grace period")
    yield "create again", server.ask("POST", collection, base)
    yield "delete the collection", server.ask("DELETE", f"{collection}?fieldSelector=metadata.name={base['metadata']['name']}")
    yield from _release(server, item, "delete the collection")


def _release(server: Server, item: str, after: str) -> Writes:
    """Ends a deletion as kubelets and controllers would."""
    yield f"{after}, then force", server.ask("DELETE", item, {"gracePeriodSeconds": 0})
    yield f"{after}, then remove the finalizers", server.ask("PATCH", item, {"metadata": {"finalizers": None}})
    if item.rpartition("/")[0] == "/api/v1/namespaces":
        yield f"{after}, then finalize", server.ask("PUT", f"{item}/finalize", {**server.get(item), "spec": {}})


def _compare(run: Run, base: Json, collection: str, all_deletions: bool) -> None:
    name = base["metadata"]["name"]
    item = f"{collection}/{name}"

    def observe(server: Server) -> list[tuple[str, Json]]:
        watcher = Watcher(server, collection, name)
        series = [_updates(run, server, base, collection, item)]
        if all_deletions:
            series.append(_deletions(server, base, collection, item))
        return [(write, {"code": answer.code, "events": watcher.catch_up(answer)}) for writes in series for write, answer in writes]

    for (write, a), (_, b) in zip(*run.both(observe), strict=True):
        if a["code"] == b["code"] == 404 and not a["events"] + b["events"]:
            continue
        for side in a, b:  # By position, so that an extra event is shown by itself.
            side["events"] = dict(enumerate(side["events"]))
        run.note("watch", label(base), write, same_values(a, b, "other events"), base=name)
        if write == "create" and a["code"] != b["code"]:
            return


def watches(run: Run) -> None:
    bases = [base for base, _ in run.work if "watch" in run.kinds[kind_of(base)]["verbs"]]
    work = [(base, run.path(base), run.is_first(base)) for base in bases]
    # Only a pod on a node has a grace period.
    for pod in [base for base in bases if base["kind"] == "Pod"][:1]:
        work.append((apply(pod, [(("metadata", "name"), "bound"), (("spec", "nodeName"), "node-$RUN")]), run.path(pod), True))
    definition = custom_resources.definition("watched", {"type": "object"})
    if custom_resources.install(run, "watched", [definition], lambda answer: answer.code != 404):
        work.append((custom_resources.custom("watched", {}), custom_resources.collection("watched"), True))
    run.each(lambda one: _compare(run, *one), work)
