"""Reads, edits and compares JSON values by path."""

import json
import re
from typing import Any

Json = dict[str, Any]
FieldPath = tuple[str | int, ...]
Edits = list[tuple[FieldPath, Any]]
ABSENT: Any = object()  # In place of a value: the field does not exist.


def prefix(version: str) -> str:
    return f"/apis/{version}" if "/" in version else f"/api/{version}"


def kind_of(body: Json) -> tuple[str, str]:
    return body["apiVersion"], body["kind"]


def label(body: Json) -> str:
    return f"{body['kind']} {body['apiVersion']}"


def dig(value: Any, *path: str | int) -> Any:
    for step in path:
        try:
            value = value[step]
        except (KeyError, IndexError, TypeError):
            return None
    return value


def edit(value: Any, path: FieldPath, new: Any) -> Any:
    """A copy of `value` with `new` at `path`."""
    if not path:
        return new
    step = path[0]
    if isinstance(step, int):
        value = list(value or [])
        child = edit(dig(value, step), path[1:], new)
        value[step : step + 1] = [] if child is ABSENT else [child]
        return value
    value = {**(value or {}), step: edit(dig(value, step), path[1:], new)}
    return {k: v for k, v in value.items() if v is not ABSENT}


def apply(value: Any, edits: Edits) -> Any:
    for path, new in edits:
        value = edit(value, path, new)
    return value


def dotted(path: FieldPath) -> str:
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).lstrip(".")


def short(value: Any, limit: int = 300) -> str:
    text = "absent" if value is ABSENT else value if isinstance(value, str) and limit > 300 else json.dumps(value, ensure_ascii=False)
    text = re.sub(r"(.)\1{15,}", lambda run: f"{run[1]}*{len(run[0])}", text)
    return text if len(text) <= limit else text[:limit] + "..."


def differences(a: Any, b: Any, path: FieldPath = ()) -> list[tuple[FieldPath, Any, Any]]:
    if isinstance(a, dict) and isinstance(b, dict):
        return [d for key in {**a, **b} for d in differences(a.get(key, ABSENT), b.get(key, ABSENT), path + (key,))]
    if isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        return [d for i, pair in enumerate(zip(a, b, strict=True)) for d in differences(*pair, path + (i,))]
    return [] if a == b and isinstance(a, bool) == isinstance(b, bool) else [(path, a, b)]
