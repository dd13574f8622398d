"""The containerd of releases refuses a registry's redirect to another class of addresses, until the manual's file allows it."""

import json
import os
import re
import sys
import unittest
from unittest import mock

import images
import runtimes
from cluster import LAN, REGISTRY_PORT, TREE
from node_api import Nodes, container, holds, pod

# An address of carrier-grade NAT, while the LAN is private. Both are in the test's namespaces.
STORAGE = "100.64.0.1"
REDIRECTOR = f"""
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
class Redirect(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(307)
        self.send_header("Location", "http://{STORAGE}:{REGISTRY_PORT}" + self.path)
        self.end_headers()
    do_HEAD = do_GET
ThreadingHTTPServer(("{LAN}", 80), Redirect).serve_forever()
"""


class Redirects(unittest.TestCase):
    def test_the_manuals_file_allows_a_redirect(self) -> None:
        self.enterContext(mock.patch.dict(os.environ, {runtimes.VARIABLE: "containerd2"}))
        nodes = self.enterContext(Nodes.running())
        nodes.shell("lan", f"ip address add {STORAGE}/32 dev lo")
        nodes.define("storage", "lan", sys.executable, TREE / "tests/machines/registry.py", STORAGE, REGISTRY_PORT)
        nodes.define("redirector", "lan", sys.executable, "-c", REDIRECTOR)
        root = nodes.folder / "n1/var/lib/kubelet"
        images.write(root / "certs.d/a.example.test/hosts.toml", f'server = "http://{LAN}"\n')
        pulled = container(image="a.example.test/team/busybox:1")

        nodes.call("POST", "pods", pod("refused", pulled))
        nodes.until("events", lambda found: "destination policy" in json.dumps(found))

        [drop_in] = re.findall("```toml\n(.*?)```", (TREE / "docs/operate/registries.md").read_text(), re.DOTALL)
        images.write(root / "containerd.conf.d/redirects.toml", drop_in)
        nodes.restart("n1", list)
        nodes.call("POST", "pods", pod("allowed", pulled))
        nodes.until("pods/allowed", holds)
