"""Removes what two correct clusters may differ in: names drawn at random, hashes, times, addresses and order."""

import json
import re
from collections import defaultdict
from typing import Any

from . import x509
from .client import Json

Fields = dict[str, str]
"""An object as JSON values by their paths."""
Snapshot = dict[str, list[Fields]]
"""Objects by KIND/NAME. Those with the same `generateName` share an entry."""

_PATTERNS = [
    # A CronJob's scheduled midnight is compared, so it is hidden from the pattern of times.
    (re.compile(r'((?:lastScheduleTime|scheduled-timestamp)": "[\d-]+)T00:00:00Z'), r"\1"),
    (re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"), "UID"),
    (re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z"), "TIME"),
    (re.compile(r"\b10\.\d+\.\d+\.\d+"), "IP"),
    (re.compile(r"(?<=-)[bcdfghj-np-tv-xz24-9]{5}\b"), "*"),
    (re.compile(r"(?<=exceeded quota)[^\"]*"), ""),  # The usage depends on the order of parallel requests.
    (re.compile("no new claims to deallocate, |still not schedulable, "), ""),  # Only in messages of Kubernetes 1.34.
]
_NODE_COUNTS = re.compile(r'"0/\d+ nodes are available(?:[^"\\]|\\.)*"')
_NAME_MAX = 253
_PREFIX_MAX = 58  # The API server cuts a longer `generateName`, and with it the dash before the random suffix.
_IGNORED_KEYS = {"resourceVersion", "nodePort", "podCIDR", "podCIDRs"}
_UNORDERED_KEYS = {"endpoints", "subsets", "ports", "ownerReferences", "active", "volumesAttached", "reservedFor"}
_HASH_LABELS = ("pod-template-hash", "controller-revision-hash", "controller.kubernetes.io/hash")
# Trireme's docs/reference/differences.md names these.
_DOCUMENTED = {"endpoints.kubernetes.io/last-change-trigger-time", "RegisteredNode", "RemovingNode"}
# Stock components report these when they lose a race with their own caches.
_RACE_EVENTS = {"FailedToUpdateEndpoint", "FailedToUpdateEndpointSlices", "FailedToCreateEndpoint", "FailedUpdate", "ClusterIPNotAllocated"}


class Normalizer:
    """Normalizes the objects of one scenario on one cluster."""

    def __init__(self, namespace: str, *, keeps_node_counts: bool) -> None:
        self._aliases = {namespace: "NS"}
        self._keeps_node_counts = keeps_node_counts
        self._fields: dict[tuple[str, str, int], Fields] = {}

    def snapshot(self, items: list[Json]) -> Snapshot:
        for item in items:
            self._learn_hash(item)
        found: Snapshot = defaultdict(list)
        for item in items:
            if item["kind"] == "Event":
                if item["reason"] not in _DOCUMENTED | _RACE_EVENTS:
                    found[f"Event/{item['involvedObject']['kind']} {item['type']} {item['reason']}"] = [{}]
            elif item["metadata"]["name"] != "kube-root-ca.crt":
                fields = self.fields(item)
                found[f"{item['kind']}/{json.loads(fields['metadata.name'])}"].append(fields)
        return dict(found)

    def fields(self, item: Json) -> Fields:
        """Each version of an object is normalized once, and again when another hash is known."""
        key = (item["metadata"]["uid"], item["metadata"]["resourceVersion"], len(self._aliases))
        if key not in self._fields:
            self._fields[key] = self._normalize(item)
        return self._fields[key]

    def _normalize(self, item: Json) -> Fields:
        if certificate := item.get("status", {}).get("certificate"):
            item = {**item, "status": {**item["status"], "certificate": x509.describe(certificate)}}
        text = json.dumps(item)
        for name, alias in self._aliases.items():
            text = text.replace(name, alias)
        for pattern, replacement in _PATTERNS:
            text = pattern.sub(replacement, text)
        if not self._keeps_node_counts:
            text = _NODE_COUNTS.sub('"no node fits"', text)
        plain = json.loads(text)
        if len(prefix := plain["metadata"].get("generateName", "")) > _PREFIX_MAX:
            plain["metadata"]["name"] = f"{prefix[:_PREFIX_MAX]}*"
        if item["kind"] == "ReplicaSet":  # A Deployment may reach the same size in more or fewer writes.
            status = plain.setdefault("status", {})
            status["observedGeneration"] = status.get("observedGeneration") == plain["metadata"].pop("generation")
        if item["kind"] == "EndpointSlice":  # Changes of pods may be written together or one by one.
            del plain["metadata"]["generation"]
        if item["kind"] == "Endpoints":
            plain["subsets"] = _by_port(plain.get("subsets") or [])
        return _flatten(plain, "")

    def _learn_hash(self, item: Json) -> None:
        """Names a template's hash after its image tag: scenarios change that with each new template."""
        if item["kind"] not in ("ReplicaSet", "ControllerRevision"):
            return
        image = item.get("data", item)["spec"]["template"]["spec"]["containers"][0]["image"]
        if len(item["metadata"]["name"]) == _NAME_MAX:  # Where it was cut depends on the length of the hash.
            self._aliases[item["metadata"]["name"]] = f"<longest name for {image}>"
        for label in _HASH_LABELS:
            if value := item["metadata"].get("labels", {}).get(label):
                self._aliases[value] = f"<{image.rpartition(':')[2]}>"


def _by_port(subsets: list[Json]) -> list[Json]:
    """One entry for each address and port: several groupings into subsets mean the same."""
    return [
        {"port": port, state: address}
        for subset in subsets
        for state in ("addresses", "notReadyAddresses")
        for address in subset.get(state, [])
        for port in subset.get("ports", [None])
    ]


def _flatten(value: Any, at: str) -> Fields:
    """Null, the empty string and empty collections count as absent, as they do for Go's clients."""
    if isinstance(value, list):
        key = at.rpartition(".")[2]
        if key == "conditions":
            value = {condition["type"]: condition for condition in value}
        elif key in _UNORDERED_KEYS:
            value = dict(enumerate(sorted(value, key=lambda entry: sorted(_flatten(entry, "").items()))))
        else:
            value = dict(enumerate(value))
    if not isinstance(value, dict):
        is_absent = value is None or (value == "" and ".labels." not in at)
        return {} if is_absent else {at: json.dumps(value)}
    fields: Fields = {}
    for name, inner in value.items():
        if name not in _IGNORED_KEYS and name not in _DOCUMENTED:
            fields.update(_flatten(inner, f"{at}.{name}" if at else name))
    return fields
