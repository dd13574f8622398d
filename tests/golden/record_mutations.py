#!/usr/bin/env python3
"""Records which fields a kube-apiserver objects to when one field of a valid manifest is removed, spoilt or doubled.

    record_mutations.py https://127.0.0.1:6443 TOKEN < api/kinds/tests/manifests/extensions.yaml > api/kinds/tests/mutations.jsonl

All requests are dry runs. A line is [kind, JSON pointer, new value, fields]; api/kinds/tests/manifests.rs replays it.
"""

import copy
import json
import ssl
import sys
import urllib.error
import urllib.request

import yaml

SERVER, TOKEN = sys.argv[1:]
TLS = ssl._create_unverified_context()


def send(path, body=None):
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers)
    try:
        return json.load(urllib.request.urlopen(request, context=TLS))
    except urllib.error.HTTPError as refusal:
        return json.load(refusal)


def collection(manifest):
    root = ("/apis/" if "/" in manifest["apiVersion"] else "/api/") + manifest["apiVersion"]
    resource = next(one for one in send(root)["resources"] if one["kind"] == manifest["kind"])
    return f"{root}{'/namespaces/default' if resource['namespaced'] else ''}/{resource['name']}?dryRun=All"


def mutations(value, path):
    """Paths with their new values; None removes a field. CEL is compiled elsewhere, and stays."""
    if isinstance(path[-1], str):
        yield path, None
    if isinstance(value, str) and not str(path[-1]).endswith("xpression"):
        yield path, "Bad value!"
    elif type(value) is int:
        yield from ((path, -1), (path, 100_000))
    elif isinstance(value, list):
        yield path, value + value[:1]
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield from mutations(value[key], path + [key])


def changed(manifest, path, value):
    result = parent = copy.deepcopy(manifest)
    for key in path[:-1]:
        parent = parent[key]
    parent[path[-1]] = value
    if value is None:
        del parent[path[-1]]
    return result


for manifest in yaml.safe_load_all(sys.stdin):
    url = collection(manifest)
    for top in sorted(manifest.keys() - {"apiVersion", "kind", "metadata"}):
        for path, value in mutations(manifest[top], [top]):
            answer = send(url, changed(manifest, path, value))
            # What cannot be decoded never comes to validation.
            if answer.get("code") in (None, 422):
                fields = sorted({cause["field"] for cause in answer.get("details", {}).get("causes", [])})
                print(json.dumps([manifest["kind"], "".join(f"/{key}" for key in path), value, fields]))
