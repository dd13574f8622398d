"""`rewrite` in registries.yaml, with a mirror that needs a login for the rewritten paths."""

import json
import unittest

from cluster import LAN, REGISTRY_PORT, wait_for
from node_api import Nodes, container, holds, pod
from registry import LOGIN


class Rewrite(unittest.TestCase):
    def test_images_keep_their_names(self) -> None:
        nodes = self.enterContext(Nodes.running())
        mirror = f"{LAN}:{REGISTRY_PORT}"
        rules = {"^team/(.*)-x$": "private/$1", "^lost/.*": "lost/nothing"}
        file = {"mirrors": {"a.example.test": {"endpoint": [f"http://{mirror}"], "rewrite": rules}},
                "configs": {mirror: {"auth": dict(zip(("username", "password"), LOGIN.split(":", 1), strict=True))}}}
        nodes.call("POST", "/api/v1/namespaces/kube-system/secrets",
                   {"metadata": {"name": "trireme-registries"}, "stringData": {"registries.yaml": json.dumps(file)}})
        for node in ("n1", "n2"):
            wait_for("the logins", (nodes.folder / node / "var/lib/kubelet/cluster-logins.json").exists)

        repository = "a.example.test/team/busybox-x"
        names = {"first": f"{repository}:1", "second": f"{repository}:1", "unmatched": "a.example.test/other/busybox:2"}
        for name, image in names.items():
            nodes.call("POST", "pods", pod(name, container(image=image, imagePullPolicy="Always")))
        for name, image in names.items():
            self.assertEqual(nodes.until(f"pods/{name}", holds)["status"]["containerStatuses"][0]["image"], image)
        self.assertRegex(nodes.file("registry", "log").read_text(), r'/v2/private/busybox/manifests/1.*" 200')

        by_digest = nodes.get("pods/first")["status"]["containerStatuses"][0]["imageID"]
        self.assertTrue(by_digest.startswith(f"{repository}@sha256:"), by_digest)
        for name, image, policy, node in (("present", names["first"], "Never", "n1"), ("digest", by_digest, "Always", "n2")):
            nodes.call("POST", "pods", pod(name, container(image=image, imagePullPolicy=policy), nodeName=node))
            nodes.until(f"pods/{name}", holds)

        # The registry itself is asked last, for the original path.
        nodes.call("POST", "pods", pod("lost", container(image="a.example.test/lost/busybox:3")))
        nodes.until("events", lambda found: "https://a.example.test/v2/lost/busybox/" in json.dumps(found))
