"""Dry runs of mutated creates and updates, and the tables and field selectors of stored objects."""

import hashlib
import json
import math
import re
import sys
import urllib.parse
from collections.abc import Callable
from typing import Any

from .cases import hints
from .compare import Projection, describe, normalize, same_answers, same_values
from .explanations import is_always_sent
from .mutator import Mutation, of_status
from .run import Run
from .server import DRY, Answer, Server
from .values import ABSENT, Edits, Json, apply, dig, dotted, kind_of, label, short

Sender = Callable[[Server, Edits], Answer]


def mutate(
    run: Run, part: str, base: Json, changes: list[Mutation], send: Sender, only: Projection | None = None, share: float = 1.0
) -> None:
    """Asks about the unchanged object, then about the seed's choice of changes. Usual ones, and those of small kinds, are likelier."""
    kind = label(base)
    known: set[Any] = set()
    share *= run.share * math.pow(1000 / run.sizes[base["kind"]], 0.3)

    def question(edits: Edits) -> str:
        return ", ".join(f"{dotted(path)} = {short(new)}" for path, new in edits)

    def chosen(usual: bool, edits: Edits) -> bool:
        lot = hashlib.sha256(f"{run.seed} {part} {kind} {question(edits)}".encode()).digest()
        return int.from_bytes(lot[:4], "big") / 2**32 < share * (2 if usual else 1)

    def ask(edits: Edits) -> Answer:
        answers = run.both(lambda server: send(server, edits))
        difference = same_answers(*answers, only, known, learn=not edits)
        run.note(part, kind, question(edits) or "unchanged", difference, base=dig(base, "metadata", "name"))
        return answers[0]

    if (first := ask([])).code >= 300:
        return print(f"the reference refuses a base, so its mutations are left out: {part} {kind}: {describe(first)}", file=sys.stderr)
    for usual, edits in changes:
        if chosen(usual, edits) or is_always_sent(f"{part} | {kind} | {question(edits)}"):
            ask(edits)


def creates(run: Run) -> None:
    def create(base: Json, changes: list[Mutation]) -> None:
        mutate(
            run,
            "create",
            base,
            of_status(changes, False),
            lambda server, edits: server.ask("POST", run.path(base) + DRY, apply(base, edits)),
        )

    run.each(lambda pair: create(*pair), run.work)


def updates(run: Run) -> None:
    run.each(
        lambda pair: update(run, *pair), [(base, changes) for base, changes in run.work if "update" in run.kinds[kind_of(base)]["verbs"]]
    )


def update(run: Run, base: Json, changes: list[Mutation]) -> None:
    """Stores a base, and asks about its table, field selectors, updates, status and subresources."""

    def sender(subresource: str, start: Edits) -> Sender:
        def send(server: Server, edits: Edits) -> Answer:
            body = apply(stored[server], [*start, *edits, (("metadata", "managedFields"), ABSENT)])
            body["metadata"]["resourceVersion"] = stored[server]["metadata"]["resourceVersion"]
            answer = server.put(item + subresource, body, DRY)
            stored[server]["metadata"]["resourceVersion"] = body["metadata"]["resourceVersion"]
            return answer

        return send

    item = run.path(base, item=True)
    made = run.ask("POST", run.path(base), base)
    try:
        if any(answer.code != 201 for answer in made):
            return run.note("update", label(base), "create for real", same_answers(*made))
        stored = {server: answer.body for server, answer in zip(run.servers, made, strict=True)}
        for server in run.servers if "status" in base else []:
            answer = server.put(f"{item}/status", {**stored[server], "status": base["status"]})
            if answer.code == 200:  # but not what a controller may have written meanwhile
                stored[server] = apply(
                    stored[server], [(path, dig(answer.body, *path)) for path in [("status",), ("metadata", "resourceVersion")]]
                )
        table(run, base, stored)
        if run.is_first(base):
            selectors(run, base)
        mutate(run, "update", base, of_status(changes, False), sender("", []), lambda body: {**body, "status": None}, 0.5)
        if "status" in base:
            mutate(
                run,
                "status",
                base,
                of_status(changes, True),
                sender("/status", [(("status",), base["status"])]),
                lambda body: {"status": body.get("status")},
            )
        for name, method, body in run.subresources(base):
            subresource(run, base, name, method, body, sender)
    finally:
        run.both(lambda server: server.remove(item))


def subresource(run: Run, base: Json, name: str, method: str, body: Json, sender: Callable[[str, Edits], Sender]) -> None:
    if "kind" in body:
        body, path = run.named(body, base["metadata"]["name"]), f"{run.path(base, item=True)}/{name}{DRY}"
        return mutate(
            run,
            name,
            base,
            run.mutator.mutations(body, base["kind"]),
            lambda server, edits: server.ask(method, path, apply(body, edits)),
            lambda answer: {"spec": answer.get("spec")},
        )
    start: Edits = [((top, field), value) for top, fields in body.items() for field, value in fields.items()]
    changes = [c for c in run.mutator.mutations(apply(base, start), name) if c[1][0][0][:2] in dict(start)]
    mutate(run, name, base, changes, sender(f"/{name}", start), lambda answer: {top: answer.get(top) for top in body})


def table(run: Run, base: Json, stored: dict[Server, Json]) -> None:
    def read(server: Server) -> tuple[list[Any], Json]:
        meta = stored[server]["metadata"]
        query = f"?fieldSelector=metadata.name={meta['name']}&resourceVersion={meta['resourceVersion']}&resourceVersionMatch=Exact"
        found = server.get(run.path(base) + query, "application/json;as=Table;g=meta.k8s.io;v=v1")
        columns, cells = found.get("columnDefinitions", []), json.dumps(dig(found, "rows", 0, "cells") or [])
        cells = re.sub(
            r'(?<=")(\d+[smh]){1,2}(?=")|(?<=:)3\d{4}(?=/)',
            "GIVEN",
            cells.replace(dig(stored[server], "spec", "clusterIP") or "\0", "GIVEN"),
        )
        return [[c.get(k) for k in ("name", "type", "format", "priority")] for c in columns], dict(
            zip((c["name"] for c in columns), normalize(json.loads(cells)), strict=False)
        )

    a, b = run.both(read)
    run.note(
        "table",
        label(base),
        "columns and cells",
        same_values(a[0], b[0], "missing or other column") or same_values(a[1], b[1], "other cell"),
        base=base["metadata"]["name"],
    )


def selectors(run: Run, base: Json) -> None:
    def scalars(schema: Json, path: list[str]) -> list[str]:
        _, schema, leaf = run.mutator.resolve(schema)
        if leaf:
            return [".".join(path)]
        deeper = not path or path in (["spec"], ["status"], ["involvedObject"], ["regarding"])
        return [f for name, child in schema.get("properties", {}).items() if deeper for f in scalars(child, path + [name])]

    def is_listed(found: Json) -> Json:
        return {"listed": any(item["metadata"]["name"] == base["metadata"]["name"] for item in found["items"] or [])}

    for field in hints.SELECTORS + scalars(run.mutator.schema(base), []):
        value = dig(base, *field.split("."))
        term = f"{field}={json.dumps(value) if isinstance(value, int) else value if isinstance(value, str) else ''}"
        answers = run.ask("GET", f"{run.path(base)}?fieldSelector={urllib.parse.quote(term, safe='$')}")
        run.note("field selector", label(base), term, same_answers(*answers, is_listed))
