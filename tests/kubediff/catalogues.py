"""Discovery, the default objects and the OpenAPI schemas."""

import re
from typing import Any

from .compare import Difference, normalize, same_values
from .run import Run
from .server import Server
from .values import ABSENT, Json, dig, edit, prefix

Catalogue = dict[tuple[str, str], Any]
"""Descriptions by kind and name."""


def catalogue(run: Run, part: str, a: Catalogue, b: Catalogue) -> None:
    for key in sorted(a | b):
        if key not in b:
            run.note(part, *key, Difference("missing", "present", "absent"))
        elif key not in a:
            run.note(part, *key, Difference("extra", "absent", "present"))
        else:
            run.note(part, *key, same_values(a[key], b[key], "other content"))


def discovery(run: Run) -> None:
    def unordered(entry: Json) -> Json:
        entry = {**entry, "responseKind": dig(entry, "responseKind", "kind")}  # its group and version may be left out
        return {k: sorted(v) if isinstance(v, list) else v for k, v in entry.items() if k not in ("storageVersionHash", "subresources")}

    def aggregated(server: Server) -> Catalogue:
        groups = [
            g
            for root in ("/api", "/apis")
            for g in server.get(root, "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")["items"]
        ]
        return {
            ("aggregated", f"{g['metadata'].get('name', '')}/{v['version']} {r['resource']}"): {
                **unordered(r),
                **{s["subresource"]: unordered(s) for s in r.get("subresources", [])},
            }
            for g in groups
            if "example.com" not in g["metadata"].get("name", "")
            for v in g["versions"]
            for r in v.get("resources", [])
        }

    catalogue(run, "discovery", *({("resource", " ".join(key)): unordered(r) for key, r in found.items()} for found in run.resources))
    catalogue(run, "discovery", *run.both(aggregated))
    catalogue(
        run,
        "discovery",
        *run.both(lambda server: {("group", g["name"]): g for g in server.get("/apis")["groups"] if "example.com" not in g["name"]}),
    )


def defaults(run: Run) -> None:
    def content(item: Json) -> Any:
        if "aggregationRule" in item:  # a controller fills in its rules
            item.pop("rules", None)
        if item["metadata"]["name"] == "kubernetes" and dig(item, "spec", "ports"):  # leads to wherever the server listens
            item = edit(item, ("spec", "ports", 0, "targetPort"), ABSENT)
        rules = {
            " ".join((verb, group, target, name)).strip(): True
            for r in item.pop("rules", None) or []
            for verb in r["verbs"]
            for group in r.get("apiGroups", [""])
            for target in r.get("resources", []) + r.get("nonResourceURLs", [])
            for name in r.get("resourceNames", [""])
        }
        meta = {k: item["metadata"].get(k) for k in ("labels", "annotations")}
        return normalize({**item, "rules": rules, "metadata": meta, "status": None, "kind": None, "apiVersion": None})

    kinds = "ClusterRole ClusterRoleBinding Role RoleBinding FlowSchema PriorityLevelConfiguration".split()
    kinds += "PriorityClass Namespace Service ServiceCIDR APIService".split()
    lists = {kind: f"{prefix(version)}/{r['name']}" for (version, kind), r in run.kinds.items() if kind in kinds}
    found = run.both(
        lambda server: {
            (kind, f"{i['metadata'].get('namespace', '')}/{i['metadata']['name']}".lstrip("/")): content(i)
            for kind, path in lists.items()
            for i in server.get(path)["items"]
        }
    )
    catalogue(
        run,
        "default objects",
        *({key: v for key, v in side.items() if not re.search(r"\$NS|\$RUN|kubediff|example.com", key[1])} for side in found),
    )


def openapi(run: Run) -> None:
    def shape(schema: Json) -> Json:
        kept = {
            k: v
            for k, v in {**schema.get("allOf", [{}])[0], **schema}.items()
            if re.match(r"type$|format|\$ref|oneOf|x-kubernetes-(list|map|patch)", k)
        }
        return {**kept, **{k: shape(schema[k]) for k in ("items", "additionalProperties") if isinstance(schema.get(k), dict)}}

    def aspects(definitions: Json) -> Catalogue:
        found: Catalogue = {}
        for name, schema in definitions.items():
            fields = schema.get("properties", {})
            found["fields and merging", name] = {
                "": shape(schema),
                "required": sorted(schema.get("required", [])),
                **{f: shape(s) for f, s in fields.items()},
            }
            if enums := {f: sorted(s.get("items", s)["enum"]) for f, s in fields.items() if "enum" in s.get("items", s)}:
                found["enums", name] = enums
            if defaults := {f: s["default"] for f, s in fields.items() if s.get("default")}:
                found["defaults", name] = defaults
        return found

    catalogue(run, "openapi", *map(aspects, run.definitions))
