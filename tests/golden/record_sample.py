#!/usr/bin/env python3
"""Records a sample of a kube-apiserver's answers to kubediff's mutations: at most one for each distinct outcome.

    record_sample.py ../shared/kubediff KUBECONFIG KINDS > api/rest/tests/served/kinds/sample.jsonl

KINDS is a pattern. The server must be a throwaway one without controllers, as kubediff's stock.sh starts it.
api/rest/tests/served/kinds/sample.rs describes the lines, and replays them. Remove the lines that it reports
for a difference that is known.
"""

import argparse
import importlib
import json
import re
import sys
import time
import zlib
from typing import Any

sys.path.insert(0, sys.argv[1])
kubediff: Any = importlib.import_module("kubediff")

Edits = list[tuple[tuple[str | int, ...], Any]]

# As `normalise` in api/rest/tests/served/recorded.rs has them.
DRAWN = {"uid", "resourceVersion", "clusterIP", "clusterIPs", "nodePort", "healthCheckNodePort"}
DRAWN |= {"controller-uid", "batch.kubernetes.io/controller-uid"}
# These keep the file small.
ONE_IN = 4
EDITS_BYTES_MAX = 250
# Mutations that docs/reference/compatibility.md lists as answered differently.
INTENDED = re.compile("nodePort|NodePort|schedulingGroup|stopSignal|1Ei")


def steady(value: Any) -> Any:
    """A value without what is drawn or read off a clock, and without managers."""
    if isinstance(value, dict):
        drawn = {name for name in DRAWN & value.keys() if value[name] not in ("None", "")}
        return {name: "drawn" if name in drawn else steady(item) for name, item in value.items() if name != "managedFields"}
    if isinstance(value, list):
        return [steady(item) for item in value]
    return "now" if isinstance(value, str) and re.fullmatch(r"(?!2020)\d{4}-\d\d-\d\dT[\d:.]+Z", value) else value


def listed(edits: Edits) -> list[list[Any]]:
    return [[path] if value is kubediff.GONE else [path, value] for path, value in edits]


def write(line: dict[str, Any]) -> None:
    text = json.dumps({name: value for name, value in line.items() if value}, separators=(",", ":"))
    print(text.replace("$NS", "sample").replace("$RUN", "one"))


def outcome(answer: Any, start: Any, edits: Edits) -> dict[str, Any]:
    """Of an accepted object only how it differs from `start`, the answer to no change, with the same edits."""
    if answer.code >= 300:
        return {"code": answer.code, "causes": sorted({f"{field} {reason}" for field, reason, _ in kubediff.causes(answer)})}
    found = kubediff.differences(steady(kubediff.apply(start, edits)), steady(answer.body))
    return {
        "code": answer.code,
        "warnings": sorted({warning.split(": ")[0] for warning in answer.warnings}),
        "fixes": listed([(path, value) for path, _, value in found]),
    }


def record(server: Any, part: str, path: str, body: Any, changes: list[Edits], seen: set[str]) -> None:
    method = "POST" if part == "create" else "PUT"
    start = server.ask(method, path + kubediff.DRY, body).body
    for edits in changes:
        text = json.dumps(listed(edits))
        if len(text) > EDITS_BYTES_MAX or INTENDED.search(text):
            continue
        sent = kubediff.apply(body, edits)
        answer = server.ask(method, path + kubediff.DRY, sent)
        is_named_at_random = kubediff.dig(answer.body, "metadata", "name") != kubediff.dig(sent, "metadata", "name")
        if not 200 <= answer.code < 500 or answer.code in (400, 409) or (answer.code < 300 and is_named_at_random):
            continue
        result = outcome(answer, start, edits)
        shape = {**result, "fixes": [fix[0] for fix in result.get("fixes", [])], "code": max(answer.code, 201)}
        signature = body["kind"] + re.sub(r"\[[^\[\]\"]*\]|\d+,", "", json.dumps(shape))
        if signature not in seen:
            seen.add(signature)
            if zlib.crc32(text.encode()) % ONE_IN == 0:
                write({"part": part, "edits": listed(edits), **result})


def main() -> None:
    options = argparse.Namespace(reference=sys.argv[2], other=sys.argv[2], kinds=sys.argv[3], threads=1, out=None)
    run = kubediff.Run(options)
    server, seen, made = run.servers[0], set[str](), []
    try:
        for body in kubediff.cases.FIXTURES:
            server.ask("POST", run.path(body), body)
            made.append(run.path(body, item=True))
            write({"part": "fixture", "path": run.path(body), "object": body})
        time.sleep(2)  # The caches of admission follow with a delay, and no request shows when they have the fixtures.
        for base, changes in run.work:
            answer = server.ask("POST", run.path(base) + kubediff.DRY, base)
            if answer.code != 201 or "update" not in run.kinds[kubediff.kind_of(base)]["verbs"]:
                continue
            write({"part": "base", "path": run.path(base), "object": base, **outcome(answer, base, [])})
            of_spec, of_status = ([edits for _, edits in kubediff.of_status(changes, wanted)] for wanted in (False, True))
            record(server, "create", run.path(base), base, of_spec, seen)
            stored = kubediff.edit(server.ask("POST", run.path(base), base).body, ("metadata", "managedFields"), kubediff.GONE)
            made.append(run.path(base, item=True))
            record(server, "update", made[-1], stored, of_spec, seen)
            if "status" in base:
                record(server, "status", f"{made[-1]}/status", {**stored, "status": base["status"]}, of_status, seen)
    finally:
        for path in reversed(made):
            server.remove(path)


if __name__ == "__main__":
    main()
