"""A client of the cluster's API, with the administrator's certificate."""

import http.client
import json
import ssl

from cluster import FRONT_DOOR, LAN, NODES
from traffic import Host

GROUPS = {
    "deployments": "apps", "endpointslices": "discovery.k8s.io", "clusterrolebindings": "rbac.authorization.k8s.io",
    "customresourcedefinitions": "apiextensions.k8s.io",
    **dict.fromkeys(["networkpolicies", "ingresses", "servicecidrs"], "networking.k8s.io"),
    **dict.fromkeys(["gatewayclasses", "gateways", "httproutes"], "gateway.networking.k8s.io"),
}
CLUSTER_WIDE = {"nodes", "namespaces", "servicecidrs", "clusterrolebindings", "customresourcedefinitions", "gatewayclasses"}


def machine(cluster, name):
    return Host(name, f"/proc/{cluster.pid(f'machine-{name}')}/ns/net", [NODES.get(name, LAN)])


class Client:
    """Objects are named `plural/name`, in one namespace."""

    def __init__(self, cluster, namespace="default", server=FRONT_DOOR):
        self.lan, self.namespace, self.server = machine(cluster, "lan"), namespace, server
        self.tls = ssl.create_default_context(cafile=cluster.folder / "admin/ca.crt")
        self.tls.load_cert_chain(cluster.folder / "admin/admin.crt", cluster.folder / "admin/admin.key")

    def request(self, method, path, body=None, media="application/json"):
        """Status and body; the status is 0 when no master answers."""
        connection = http.client.HTTPConnection(*self.server)
        try:
            connection.sock = self.tls.wrap_socket(self.lan.connect(*self.server, seconds=60), server_hostname=LAN)
            connection.request(method, path, body, {"Content-Type": media})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            connection.close()

    def path(self, name):
        plural = name.split("/")[0]
        root = f"/apis/{GROUPS[plural]}/v1" if plural in GROUPS else "/api/v1"
        return f"{root}/{name}" if plural in CLUSTER_WIDE else f"{root}/namespaces/{self.namespace}/{name}"

    def get(self, name, field=""):
        """An object, or a field of it such as `status.podIP`; None when it cannot be had."""
        status, text = self.request("GET", self.path(name))
        found = json.loads(text) if status == 200 else None
        for part in filter(None, field.split(".")):
            found = (found or {}).get(part)
        return found

    def write(self, method, name, body, media="application/json"):
        status, text = self.request(method, self.path(name), body if isinstance(body, bytes) else json.dumps(body), media)
        if status // 100 != 2:
            raise RuntimeError(f"{method} {name}: {status} {text}")
        return json.loads(text)

    def create(self, name, labels=None, **fields):
        plural, name = name.split("/")
        return self.write("POST", plural, {"metadata": {"name": name, "labels": labels}, **fields})

    def patch(self, name, **fields):
        return self.write("PATCH", name, fields, "application/merge-patch+json")

    def delete(self, name):
        self.write("DELETE", name, {})

    def nodes_are_ready(self):
        conditions = [it for node in NODES for it in self.get(f"nodes/{node}", "status.conditions") or []]
        return sum((it["type"], it["status"]) == ("Ready", "True") for it in conditions) == len(NODES)
