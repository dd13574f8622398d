"""The tests' Docker engine and its images. The caller has namespaces and a home directory of its own."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import TREE, shell, wait_for

# An address of this namespace for the tests' registry. `docker manifest` treats loopback addresses differently from a real registry's.
REGISTRY = "10.232.0.1"


@contextmanager
def running() -> Iterator[None]:
    shell("""ip link set lo up
        mount -t tmpfs run /run
        mkdir -p ~/.docker/cli-plugins
        ln -s "$(command -v docker-compose)" ~/.docker/cli-plugins""")
    # Docker passes the names of stopped containers on to this server.
    command = ["dockerd", f"--data-root={Path.home()}/docker", "--dns=127.0.0.1", f"--insecure-registry={REGISTRY}/32"]
    log = Path.home() / "dockerd.log"
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as engine:
        try:
            wait_for("dockerd", lambda: engine.poll() is not None or shell("docker version"))
            assert engine.poll() is None, log.read_text()
            yield
        finally:
            engine.terminate()


def build_image(tag: str, binary: str) -> None:
    shell(f"""cd '{TREE}/deploy/docker'
        ./context.sh '{binary}' ~/context
        docker build --tag {tag} --file Dockerfile ~/context""")
