"""CEL in CRDs and policies, and the schemas of CRDs."""

import re
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from .cases import objects
from .cases.expressions import BOUNDS, CEL, COSTS, SELF, SELF_SCHEMA
from .cases.flow import flow
from .cases.schemas import SCHEMAS
from .compare import Difference, describe, same_answers
from .run import Run
from .server import DRY, Answer, Server
from .values import Json, edit, short

READY_LIMIT_S = 60  # A new CRD or policy takes effect within seconds.
RULES_MAX = 60  # In one CRD or policy, to stay below the limit on their cost.


def definition(name: str, spec: Json) -> Json:
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{name}s.x$RUN.example.com"},
        "spec": {
            "group": "x$RUN.example.com",
            "scope": "Namespaced",
            "names": {"plural": f"{name}s", "kind": name.title()},
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
                }
            ],
        },
    }


def collection(name: str) -> str:
    return f"/apis/x$RUN.example.com/v1/namespaces/$NS/{name}s"


def custom(name: str, spec: Json, item: str = "a") -> Json:
    return {"apiVersion": "x$RUN.example.com/v1", "kind": name.title(), "metadata": {"name": item}, "spec": spec}


def accepted(run: Run, part: str, kind: str, question: str, body: Json) -> bool:
    answers = run.ask("POST", run.path(body) + DRY, body)
    run.note(part, kind, question, same_answers(*answers))
    return all(answer.code == 201 for answer in answers)


def install(run: Run, name: str, bodies: list[Json], is_ready: Callable[[Answer], bool]) -> bool:
    """Creates a CRD and its policies, and waits until they are in effect. A failure counts as a difference."""
    for body in bodies:
        answers = run.ask("POST", run.path(body), body)
        if any(answer.code != 201 for answer in answers):
            break
    else:
        deadline = time.monotonic() + READY_LIMIT_S
        while time.monotonic() < deadline:
            answers = run.ask("POST", collection(name) + DRY, custom(name, {"pick": -1}))
            if all(map(is_ready, answers)):
                return True
            time.sleep(0.5)
    run.note("custom objects", name, "install", Difference("not installed", *map(describe, answers)))
    return False


def split(text: str) -> list[str]:
    return [e.strip() for e in re.split(r";;|\n", text)]


def rules(expressions: list[str]) -> Json:
    return {**SELF_SCHEMA, "x-kubernetes-validations": [{"rule": rule, "message": "is false"} for rule in expressions]}


def policy(name: str, expressions: list[str]) -> list[Json]:
    match = {"apiGroups": ["x$RUN.example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [f"{name}s"]}
    validations = [{"expression": re.sub(r"\bself\b", "object.spec", e), "message": "is false"} for e in expressions]
    meta = {"apiVersion": objects.ADMISSION, "metadata": {"name": f"{name}-$RUN"}}
    return [
        {**meta, "kind": "ValidatingAdmissionPolicy", "spec": {"matchConstraints": {"resourceRules": [match]}, "validations": validations}},
        {**meta, "kind": "ValidatingAdmissionPolicyBinding", "spec": {"policyName": f"{name}-$RUN", "validationActions": ["Deny"]}},
    ]


def outcome(answer: Answer) -> str:
    return "true" if answer.code == 201 else "false" if re.search("(?<!rule): is false", describe(answer)) else f"error {answer.code}"


def evaluate(run: Run, part: str, name: str, chunk: list[tuple[str, str]]) -> None:
    """Installs the expressions together. An object's `pick` selects the one that decides."""
    guarded = ["self.pick != -1"] + [f"self.pick != {i} || ({text})" for i, (_, text) in enumerate(chunk)]
    bodies = [definition(name, rules(guarded))] if "CRD" in part else [definition(name, SELF_SCHEMA), *policy(name, guarded)]
    if not install(run, name, bodies, lambda answer: outcome(answer) == "false"):
        return
    for i, (library, text) in enumerate(chunk):
        a, b = run.ask("POST", collection(name) + DRY, custom(name, {**SELF, "pick": i}))
        difference = Difference("other result", describe(a), describe(b)) if outcome(a) != outcome(b) else same_answers(a, b)
        run.note(part, library, f"run {text}", difference)


def compile_and_evaluate(run: Run, part: str, holder: Callable[[str], Json]) -> None:
    # CRDs have no authorizer, which one expression shows.
    pairs = [(library, e) for library, text in CEL.items() for e in split(text)[: 1 if library == "authorizer" and "CRD" in part else None]]
    compiled = run.each(lambda pair: accepted(run, part, pair[0], pair[1], holder(pair[1])), pairs)
    good = [pair for pair, ok in zip(pairs, compiled, strict=True) if ok]
    for start in range(0, len(good), RULES_MAX):
        evaluate(run, part, f"{part.split()[-1].lower()}{start}x", good[start : start + RULES_MAX])


def cel(run: Run) -> None:
    """Each expression as the rule of a CRD and of a policy: does it compile, and is it true, false or an error?"""
    compile_and_evaluate(run, "CEL in CRDs", lambda text: definition("one", rules([text])))
    compile_and_evaluate(run, "CEL in policies", lambda text: policy("one", [text])[0])
    for schema, text in COSTS.items():
        for bounded in [*(schema.replace(": N", f": {n}") for n in BOUNDS), re.sub(r" ?max\w+: N,?", "", schema)]:
            for rule in split(text):
                body = definition("one", {**flow(bounded), "x-kubernetes-validations": [{"rule": rule}]})
                accepted(run, "CEL cost", "estimate", f"{bounded} {rule}", body)


def update_value(key: str, old: Any, new: Any, server: Server) -> Answer:
    path = collection("value")
    stored = server.ask("POST", path, custom("value", {key: {"x": old}}, key)).body
    answer = server.ask("PUT", f"{path}/{key}{DRY}", edit(stored, ("spec", key, "x"), new))
    server.remove(f"{path}/{key}")
    return answer


def schemas(run: Run) -> None:
    def holder(**properties: Json) -> Json:
        return {"type": "object", "properties": properties}

    def check(key: str) -> None:
        schema, *values = good[key]
        while values:
            old = values.pop(0)
            if values[:1] == ["=>"]:
                _, new, *values = values
                answers = run.both(partial(update_value, key, old, new))
                run.note("CRD schemas", "update", f"{short(schema)}: {short(old)} => {short(new)}", same_answers(*answers))
            else:
                answers = run.ask("POST", collection("value") + DRY, custom("value", {key: {"x": old}}))
                run.note("CRD schemas", "value", f"{short(schema)}: {short(old)}", same_answers(*answers))

    lines = [flow(f"[{line}]") for line in SCHEMAS]
    valid = run.each(lambda line: accepted(run, "CRD schemas", "schema", short(line[0]), definition("one", holder(x=line[0]))), lines)
    good = {f"p{i}": line for i, line in enumerate(lines) if valid[i]}
    together = definition("value", holder(**{key: holder(x=line[0]) for key, line in good.items()}))
    if install(run, "value", [together], lambda answer: answer.code != 404):
        run.each(check, good)
