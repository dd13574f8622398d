"""Traefik as Ingress controller and as Gateway API implementation, behind a load balancer."""

import json
import re
import shutil
import unittest
from pathlib import Path

from case import Case
from cluster import NODES, wait_for
from packages import CACHE, run

GATEWAY_API = "gateway.networking.k8s.io/v1"


def gateway_definitions():
    """The CRDs of the version of the Gateway API that Traefik was built with."""
    layer = next(CACHE.glob("layer-traefik/*")).read_bytes()
    version = re.search(rb"dep\tsigs.k8s.io/gateway-api\t(\S+)", layer)[1].decode()
    module = json.loads(run("go", "mod", "download", "-json", f"sigs.k8s.io/gateway-api@{version}", cwd="/"))
    files = (file.read_bytes() for file in Path(module["Dir"]).glob("config/crd/standard/*.yaml"))
    return [file for file in files if b"\nkind: CustomResourceDefinition" in file]


@unittest.skipUnless(shutil.which("micromamba") and shutil.which("go"), "needs micromamba and go")
class Traefik(Case):
    images = ["nginx", "traefik"]

    def test_ingress_and_gateway(self):
        for definition in gateway_definitions():
            made = self.api.write("POST", "customresourcedefinitions", definition, "application/yaml")
            wait_for("a CRD", lambda: self.api.get(f"customresourcedefinitions/{made['metadata']['name']}", "status.conditions"))
        self.api.create("clusterrolebindings/traefik", roleRef={"kind": "ClusterRole", "name": "cluster-admin"},
                        subjects=[{"kind": "ServiceAccount", "name": "default", "namespace": self.api.namespace}])
        flags = ["--entrypoints.web.address=:80", "--providers.kubernetesingress", "--providers.kubernetesgateway",
                 "--global.checknewversion=false"]
        self.pod("traefik", "n1", image="localhost/traefik:1", args=flags)
        self.pod("web", "n2", image="localhost/nginx:1")
        self.service("traefik", type="LoadBalancer", ports=[{"port": 80}])
        self.service("web", ports=[{"port": 80}])

        path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}
        self.api.create("ingresses/web", spec={"rules": [{"host": "ingress.test", "http": {"paths": [path]}}]})
        self.api.create("gatewayclasses/traefik", apiVersion=GATEWAY_API, kind="GatewayClass",
                        spec={"controllerName": "traefik.io/gateway-controller"})
        self.api.create("gateways/main", apiVersion=GATEWAY_API, kind="Gateway",
                        spec={"gatewayClassName": "traefik", "listeners": [{"name": "web", "port": 80, "protocol": "HTTP"}]})
        self.api.create("httproutes/web", apiVersion=GATEWAY_API, kind="HTTPRoute", spec={
            "parentRefs": [{"name": "main"}], "hostnames": ["gateway.test"],
            "rules": [{"backendRefs": [{"name": "web", "port": 80}]}],
        })
        for address in NODES.values():
            for host, status in {"ingress.test": "200", "gateway.test": "200", "other.test": "404"}.items():
                self.eventually(lambda: (host, self.lan.get(address, 80, host)[9:12]), (host, status), 60)
        self.eventually(lambda: "Accepted" in str(self.api.get("httproutes/web", "status.parents")), True)
