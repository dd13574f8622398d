"""A registry to pull from: `registry.py ADDRESS PORT`. It has each image that was built under every host, path and tag.

Paths below `private/` need the login LOGIN.
"""

import base64
import json
import platform
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from images import IMAGES, digest
from packages import CACHE

MEDIA = "application/vnd.oci.image."
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
LOGIN = "alice:pw:1"
documents = {}


def publish(kind, document):
    data = json.dumps(document).encode()
    documents[digest(data)] = data
    return {"mediaType": MEDIA + kind, "digest": digest(data), "size": len(data)}


def manifest(name, tag):
    """The digest of an image's manifest. Each tag is an image of its own, as tests of updates expect."""
    fills, config = IMAGES[name]
    archives = [next(CACHE.glob(f"layer-{fill.__name__}/*")) for fill in fills]
    config = publish("config.v1+json", {
        "architecture": ARCHITECTURE, "os": "linux",
        "config": {"Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"], "Labels": {"tag": tag}, **config},
        "rootfs": {"type": "layers", "diff_ids": [archive.name for archive in archives]},
    })
    layers = [{"mediaType": MEDIA + "layer.v1.tar", "digest": a.name, "size": a.stat().st_size} for a in archives]
    return publish("manifest.v1+json", {"schemaVersion": 2, "config": config, "layers": layers})["digest"]


class Registry(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/v2/private/") and self.headers["Authorization"] != f"Basic {base64.b64encode(LOGIN.encode()).decode()}":
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="private"')
            return self.end_headers()
        try:
            name, kind, reference = self.path.split("?")[0].split("/")[-3:]
            found = reference if reference.startswith("sha256:") else manifest(name, reference)
            data = documents.get(found) or next(CACHE.glob(f"layer-*/{found}")).read_bytes()
        except (KeyError, StopIteration, ValueError):
            return self.send_error(404)
        self.send_response(200)
        self.send_header("Content-Type", MEDIA + "manifest.v1+json" if kind == "manifests" else "application/octet-stream")
        self.send_header("Docker-Content-Digest", found)
        self.send_header("Content-Length", len(data))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(data)

    do_HEAD = do_GET


if __name__ == "__main__":
    ThreadingTCPServer((sys.argv[1], int(sys.argv[2])), Registry).serve_forever()
