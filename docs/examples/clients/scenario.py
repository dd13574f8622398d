"""The official Python client: create, patch every way, apply with a conflict, watch, paginate, delete with each propagation."""

import time

from kubernetes import client, config, watch

config.load_kube_config()
core = client.CoreV1Api()
namespace = core.create_namespace({"metadata": {"generateName": "python-"}}).metadata.name


def create(name, **metadata):
    body = {"metadata": {"name": name, "labels": {"app": "demo"}, **metadata}, "data": {"by": "create"}}
    return core.create_namespaced_config_map(namespace, body)


def patch(media_type, body, **options):
    core.patch_namespaced_config_map("settings", namespace, body, _content_type=f"application/{media_type}", **options)


def names():
    """Lists in pages of one."""
    found, token = [], None
    while True:
        page = core.list_namespaced_config_map(namespace, label_selector="app=demo", limit=1, _continue=token)
        assert len(page.items) <= 1
        found += [item.metadata.name for item in page.items]
        if not (token := page.metadata._continue):
            return found


created = create("settings")
patch("json-patch+json", [{"op": "replace", "path": "/data/by", "value": "json"}])
patch("merge-patch+json", {"data": {"by": "merge"}})
patch("strategic-merge-patch+json", {"data": {"by": "strategic"}})
applied = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"by": "apply"}}
try:
    patch("apply-patch+yaml", applied, field_manager="demo")
    raise AssertionError("another manager owns the field")
except client.ApiException as error:
    assert error.status == 409, error
patch("apply-patch+yaml", applied, field_manager="demo", force=True)

since = {"label_selector": "app=demo", "resource_version": created.metadata.resource_version, "timeout_seconds": 30}
events = watch.Watch().stream(core.list_namespaced_config_map, namespace, **since)
assert [next(events)["object"].data["by"] for _ in range(4)] == ["json", "merge", "strategic", "apply"]
events.close()

for policy in ["Background", "Foreground", "Orphan"]:
    owner = create(policy.lower()).metadata
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": owner.name, "uid": owner.uid}
    create(f"{owner.name}-child", ownerReferences=[reference])
    core.delete_namespaced_config_map(owner.name, namespace, propagation_policy=policy)
deadline = time.monotonic() + 30
while names() != ["orphan-child", "settings"]:
    assert time.monotonic() < deadline, names()
    time.sleep(0.1)

core.delete_namespace(namespace)
print("the scenario has passed")
