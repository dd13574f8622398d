"""Single changes of the base objects, derived from the reference's OpenAPI schemas."""

import collections
import re
from collections.abc import Iterator
from typing import Any

from .cases import hints
from .values import ABSENT, Edits, FieldPath, Json, dig, kind_of

Mutation = tuple[bool, Edits]
"""Whether users are likely to make the change, and its edits."""


class Mutator:
    # Plausible and odd values of each scalar type.
    LEAVES: dict[str, tuple[list[Any], list[Any]]] = {
        "Quantity": (["3", "1500m", "0"], ["-1", "0.0001", "1Ei", "1e3", "lots", "", 2]),
        "IntOrString": ([1, 0, "50%", "http"], [-1, 70000, "150%", "0%", "80", "Not Valid!", ""]),
        "Time": (["2020-02-03T04:05:06Z"], ["2020-01-01T01:00:00.5+02:00", "yesterday"]),
        "MicroTime": (["2020-02-03T04:05:06.000007Z"], ["2020-02-03T04:05:06Z"]),
        "RawExtension": ([{"other": 1}], ["text", []]),
        "boolean": ([True, False], []),
        "integer": ([7, 0, 1], [-1, 101, 65536, 2**31 - 1, 2**31]),
        "number": ([1.5], [-1]),
        "byte": (["b3RoZXI=", ""], ["!"]),
        "string": (["other", ""], ["Not Valid!", "Upper_Case", "a" * 64, "a" * 254, "a" * 5000]),
    }

    def __init__(self, definitions: Json, bases: list[Json]) -> None:
        self.definitions = definitions
        self.seen: set[object] = set()
        self.kinds = {
            (f"{g['group']}/{g['version']}".lstrip("/"), g["kind"]): {"$ref": name}
            for name, d in definitions.items()
            for g in d.get("x-kubernetes-group-version-kind", [])
        }
        # The values that the bases have, by definition and field.
        self.examples: dict[tuple[str, str], list[Any]] = collections.defaultdict(list)
        for base in bases:
            self.collect(self.schema(base), base)

    def schema(self, body: Json) -> Json:
        return self.kinds.get(kind_of(body), {})

    def resolve(self, schema: Json) -> tuple[str, Json, str]:
        """(name of the definition, schema, key in LEAVES if it is a leaf)"""
        name = schema.get("allOf", [schema])[0].get("$ref", "").split("/")[-1]
        schema = self.definitions.get(name, schema)
        return (
            name,
            schema,
            next((k for k in (name.split(".")[-1], schema.get("format", ""), schema.get("type", "")) if k in self.LEAVES), ""),
        )

    def collect(self, schema: Json, value: Any) -> None:
        name, schema, _ = self.resolve(schema)
        for item in value if isinstance(value, list) and "items" in schema else []:
            self.collect(schema["items"], item)
        for field, child in value.items() if isinstance(value, dict) else []:
            if field in schema.get("properties", {}) and child not in self.examples[name, field]:
                self.examples[name, field].append(child)
            self.collect(dig(schema, "properties", field) or schema.get("additionalProperties", {}), child)

    def values(self, schema: Json, field: str) -> tuple[list[Any], list[Any]]:
        """(plausible values, odd ones) of a leaf"""
        _, schema, leaf = self.resolve(schema)
        if "enum" in schema:
            return schema["enum"] + [""], ["Other", schema["enum"][-1].swapcase()]
        hinted = [v for pattern, values in hints.HINTS.items() if leaf == "string" and re.search(pattern, field) for v in values]
        return hinted + self.LEAVES[leaf][0], self.LEAVES[leaf][1]

    def sample(self, schema: Json, owner: str, field: str) -> Any:
        if self.examples.get((owner, field)):
            return self.examples[owner, field][0]
        name, resolved, leaf = self.resolve(schema)
        if leaf:
            return self.values(schema, field)[0][0]
        if "items" in resolved:
            return [self.sample(resolved["items"], "", field)]
        if "additionalProperties" in resolved:
            return {"other": self.sample(resolved["additionalProperties"], "", field)}
        return {f: self.sample(resolved["properties"][f], name, f) for f in resolved.get("required", [])}

    def walk(self, schema: Json, value: Any, path: FieldPath, owner: str, context: tuple[object, str], made: Edits) -> Iterator[Mutation]:
        """Changes at and below `path`. `made` has the edits that made up parents which the base lacks."""
        name, resolved, leaf = self.resolve(schema)
        field = next((step for step in reversed(path) if isinstance(step, str)), "")
        known = self.examples.get((owner, field), []) if isinstance(dig(path, -1), str) else []
        absent = value is ABSENT
        usual = [] if absent else [ABSENT]
        odd: list[Any] = []
        if absent:
            value = self.sample(schema, owner, field)
            usual.append(value)
        # What another base, a subresource or cases/schemas.py covers is only added here, and not taken apart.
        covered = (
            known and owner.endswith("ObjectMeta")
            if leaf
            else known or "JSONSchemaProps" in owner or field in ("metadata", "ephemeralContainers")
        )
        deep = not (absent and (covered or len(made) > 1))
        if leaf and deep:
            plausible, odd = self.values(schema, field)
            usual += plausible + (known[:6] if re.search("(?i)type$|kind|operator|mode$|policy$|action|effect", field) else [])
        elif "items" in resolved and deep:
            usual += [[], value + value[:1]]
            odd = [value + [None], value[:1] * 70] + [value[::-1]] * (len(value) > 1)
        elif "additionalProperties" in resolved and deep:
            usual += [{}] + [{**value, key: item} for item in list(value.values())[:1] for key in hints.KEYS]
        elif not leaf:
            usual.append([] if "items" in resolved else {})
            odd = [None, {**value, "unheard": 1}] if len(path) == 1 and isinstance(value, dict) else []
        place = tuple(step for step in path if isinstance(step, str))
        for is_usual, new in [(True, v) for v in usual] + [(False, v) for v in odd]:
            key = context[0], place, repr(new), is_usual and (context[1] if absent else repr(value))
            if path and (absent or new != value) and key not in self.seen:
                self.seen.add(key)
                yield is_usual, made + [(path, new)]
        if leaf or not deep:
            return
        made = made + [(path, value)] * absent
        children: list[tuple[str | int, Json, Any]]
        if "items" in resolved:
            children = [(i, resolved["items"], item) for i, item in enumerate(value)]
        elif "additionalProperties" in resolved:
            children = [(key, resolved["additionalProperties"], item) for key, item in value.items()]
        else:
            skipped = ("managedFields", "resourceVersion", "selfLink") + ("apiVersion", "kind") * (not path)
            children = (
                [(f, s, value.get(f, ABSENT)) for f, s in resolved.get("properties", {}).items() if f not in skipped]
                if isinstance(value, dict)
                else []
            )
            # A field is added once for each set of neighbours, but not for each pair of volume sources.
            neighbours = [(f, "enum" in s and v) for f, s, v in children if v is not ABSENT and not re.search(r"Volume(Spec)?$", name)]
            context = context[0], repr(neighbours)
        for step, child_schema, child in children:
            yield from self.walk(child_schema, child, path + (step,), name, context, made)

    def mutations(self, body: Json, scope: str = "") -> list[Mutation]:
        context = kind_of(body), dig(body, "metadata", "namespace"), dig(body, "spec", "type"), scope
        return list(self.walk(self.schema(body), body, (), "", (context, ""), []))


def of_status(changes: list[Mutation], wanted: bool) -> list[Mutation]:
    return [(usual, edits) for usual, edits in changes if (edits[0][0][0] == "status") == wanted]
