"""Two responses are the same if their codes, causes, warnings and objects are. Wording is counted separately."""

import json
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from .server import Answer
from .values import FieldPath, Json, differences, dig, dotted, short

TEXT = "other text"  # the one class of difference that counts as the same answer

Projection = Callable[[Json], Json]


class Difference(NamedTuple):
    category: str
    reference: str
    candidate: str


def normalize(value: Any) -> Any:
    """`value` without what is random, or depends on the time or the cluster."""
    text = json.dumps(value)
    for pattern, replacement in [
        (r"\b(?!00000000)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
        (r'"(?!2020)\d{4}-\d\d-\d\dT[\d:.]+Z"', '"NOW"'),
        (r"(kube-api-access-|selfType)\w+", r"\1"),
        (r'("(clusterIPs?|token)": \[?)"[^"]{7,}"', r'\1"GIVEN"'),
        (r'("(healthCheckN|n)odePort": )3\d{4}\b', r'\1"GIVEN"'),
        (r'("resourceVersion": )"\d+"', r'\1"GIVEN"'),
    ]:
        text = re.sub(pattern, replacement, text)
    return json.loads(text)


def comparable(body: Json, only: Projection | None = None) -> tuple[Json, list[Json] | None]:
    """An accepted object, and apart from it the fields that this tool is said to manage."""
    body = normalize(body)
    meta = body.get("metadata") or {}
    if meta.get("generateName") and meta.get("name", "").startswith(meta["generateName"][:58]):
        meta["name"] = len(meta["name"])
    meta.pop("resourceVersion", None)
    for unordered in "resourceRules", "nonResourceRules":
        (dig(body, "status", unordered) or []).sort(key=lambda rule: json.dumps(rule, sort_keys=True))
    managed = [entry.get("fieldsV1") for entry in meta.pop("managedFields", []) if entry.get("manager") == "kubediff"]
    return (only(body), None) if only else (body, managed)


def causes(answer: Answer) -> set[tuple[str, str, str]]:
    found = dig(answer.body, "details", "causes") or []
    return {(c.get("field", ""), c.get("reason", "").removeprefix("FieldValue"), c.get("message", "")) for c in normalize(found)}


def describe(answer: Answer) -> str:
    if 200 <= answer.code < 300:
        return f"{answer.code} accepted"
    # Each is cut on its own, so that a long one does not hide the one that differs.
    listed = "; ".join(f"{field} ({reason}): {short(text, 900)}" for field, reason, text in sorted(causes(answer)))
    return f"{answer.code} {listed or short(answer.body.get('message', ''), 900)}"


def _sides(category: str, found: list[tuple[FieldPath, Any, Any]]) -> Difference:
    return Difference(category, *(short("; ".join(f"{dotted(d[0])}={short(d[i], 200)}" for d in found), 900) for i in (1, 2)))


def same_values(a: Any, b: Any, category: str) -> Difference | None:
    found = differences(a, b)
    return _sides(category, found) if found else None


def _refusal_category(a: Answer, b: Answer) -> str | None:
    if a.code != b.code:
        categories = {
            "5xx or no answer": not 0 < b.code < 500,
            "the reference gives 5xx or no answer": not 0 < a.code < 500,
            "accepts what the reference refuses": b.code < 300,
            "refuses what the reference accepts": a.code < 300,
        }
        return next((category for category, holds in categories.items() if holds), "other status code")
    for category, width in ("other field path", 1), ("other cause type", 2), (TEXT, 3):
        if {cause[:width] for cause in causes(a)} != {cause[:width] for cause in causes(b)}:
            return category
    return TEXT if not causes(a) and normalize(a.body.get("message")) != normalize(b.body.get("message")) else None


def same_answers(
    a: Answer, b: Answer, only: Projection | None = None, known: set[Any] | None = None, learn: bool = False
) -> Difference | None:
    """`known` has the differences of the unchanged object, put there with `learn`, so that they do not count for each mutation."""
    if a.code != b.code or not 200 <= a.code < 300:
        category = _refusal_category(a, b)
        return Difference(category, describe(a), describe(b)) if category else None
    known = set() if known is None else known
    warned = [sorted(set(normalize(x.warnings)) - known) for x in (a, b)]
    bodies, managed = zip(comparable(a.body, only), comparable(b.body, only), strict=True)
    changed, owned = ([d for d in differences(*pair) if d[0] not in known] for pair in (bodies, managed))
    if learn:
        known.update([d[0] for d in changed + owned], set(warned[0]) ^ set(warned[1]))
    if changed:
        return _sides("other defaults", changed)
    if sorted(w.split(": ")[0] for w in warned[0]) != sorted(w.split(": ")[0] for w in warned[1]):
        return Difference("other warnings", *(short(w, 900) for w in warned))
    if owned:
        return _sides("other managedFields", owned)
    return Difference(TEXT, *(short(w, 900) for w in warned)) if warned[0] != warned[1] else None
