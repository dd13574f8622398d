"""A release's images: pushed to a registry as by the workflow, and pulled by Compose in a directory that has nothing to compile."""

import importlib
import json
import os
import platform
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import chaos
from commands import TREE, shell, wait_for
from engine import REGISTRY
from project import Project

sys.path.append(str(TREE / "deploy"))
release = importlib.import_module("release")

HOST = f"{REGISTRY}:5000"
IMAGE = f"{HOST}/owner/trireme:{release.VERSION}"
# `docker manifest` calls the registry without the engine.
TRUST = "SSL_CERT_FILE=registry.crt"


@contextmanager
def running() -> Iterator[None]:
    shell(f"ip address add {REGISTRY} dev lo")
    shell(f"openssl req -x509 -nodes -subj /CN=registry -addext subjectAltName=IP:{REGISTRY} -keyout registry.key -out registry.crt")
    http = {"addr": HOST, "tls": {"certificate": "registry.crt", "key": "registry.key"}}
    storage = {"filesystem": {"rootdirectory": os.path.abspath("registry")}}
    Path("registry.yml").write_text(json.dumps({"version": "0.1", "http": http, "storage": storage}))
    with subprocess.Popen(["docker-registry", "serve", "registry.yml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as registry:
        try:
            wait_for("the registry", lambda: shell(f"curl --fail --cacert registry.crt https://{HOST}/v2/"))
            yield
        finally:
            registry.terminate()


def make_archives(native: str) -> None:
    """A text stands in for the notices, and for the other architecture's binary."""
    text = TREE / "LICENSE"
    for architecture in release.ARCHITECTURES.values():
        binary = Path(os.environ["TRIREME_BIN"]) if architecture == native else text
        harness = Path(os.environ["TRIREME_CHAOS"]) if architecture == native else None
        archive = Path(f"trireme-{release.VERSION}-linux-{architecture}-images.tar.gz")
        release.make_images(binary, text, None, harness, architecture, Path(architecture), archive)


def architectures(image: str) -> list[str]:
    manifests = json.loads(shell(f"{TRUST} docker manifest inspect {image}"))["manifests"]
    return sorted(manifest["platform"]["architecture"] for manifest in manifests)


def test(project: Project) -> None:
    native = release.ARCHITECTURES[platform.machine()]
    make_archives(native)
    with running():
        before = set(shell("docker images --quiet").split())
        # The second is a job that is run again.
        for _ in range(2):
            shell(f"{TRUST} '{TREE}/deploy/push-images.sh' . {HOST}/Owner/Trireme")
        assert architectures(IMAGE) == ["amd64", "arm64"]
        assert architectures(f"{IMAGE}-chaos") == [native]
        assert f"trireme:{release.VERSION}" not in shell("docker images --format '{{.Repository}}:{{.Tag}}'").split()
        loaded = set(shell("docker images --quiet").split()) - before
        shell(f"docker rmi --force {' '.join(loaded)}")

        shutil.rmtree("deploy")
        shell(f"echo TRIREME_IMAGE={IMAGE} > .env")
        print(shell(f"{chaos.COMMAND} --masters 3 --minutes 0.25 --seed 1 --nemesis halves --workload lock"))
        assert "Passed:" in Path("chaos-reports/1-3/report.html").read_text()
        project.start()
        project.check(3)
        assert {container["Config"]["Image"] for container in project.containers().values()} == {IMAGE}
