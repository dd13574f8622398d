"""Docker by published ports alone, as under Docker Desktop: this namespace's clients cannot reach the containers' networks."""

import atexit
import json
import os
import subprocess
from functools import partial
from pathlib import Path

import packages
from common import TREE, WAIT_SECONDS, run, start, tools, wait_for

# The clients run with this user id, which has no route to the containers.
CLIENT_ID = 4242
# They keep root's access to files.
CLIENT = ["setpriv", f"--reuid={CLIENT_ID}", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
# Prints each line of its input once its watch has seen the line's put.
PYTHON_CLIENT = """
import sys, trireme
client = trireme.Client()
events = client.watch("python")
for line in sys.stdin:
    client.put("python", line)
    print(next(events).entry.value.decode(), end="", flush=True)
"""

compose = partial(run, "docker-compose")
kubectl = partial(run, *CLIENT, "kubectl")
etcdctl = partial(run, *CLIENT, "etcdctl", "--dial-timeout=30s", "--command-timeout=30s")


def install() -> None:
    packages.install_python(packages.publish())
    node_tools = tools.CACHE.with_name("node-tools")
    run(TREE / "deploy/node-tools.sh", node_tools)
    run(TREE / "deploy/docker/node-context.sh", node_tools, "node-context")


def start_engine() -> None:
    os.environ.update(COMPOSE_PROJECT_NAME="test", COMPOSE_FILE=f"{TREE}/docker-compose.yml")
    engine = start("dockerd", "dockerd", f"--data-root={Path.cwd()}/docker")
    # An engine that is killed leaves its containers' cgroups behind. These run in reverse order.
    atexit.register(engine.wait)
    atexit.register(engine.terminate)
    wait_for("dockerd", lambda: run("docker", "info"))
    run(TREE / "deploy/docker/context.sh", os.environ["TRIREME_BIN"], "context")
    run("docker", "build", "--tag=trireme:dev", f"--file={TREE}/deploy/docker/Dockerfile", "context")
    run("ip", "rule", "add", "uidrange", f"{CLIENT_ID}-{CLIENT_ID}", "prohibit")


def one_container() -> None:
    run("docker", "run", "-d", "--name", "dev", "-p", "127.0.0.1:6443:6443", "trireme:dev", "dev")
    wait_for("the kubeconfig", lambda: run("docker", "cp", "dev:/.trireme-dev/kubeconfig", "dev.kubeconfig") is not None)
    wait_for("trireme dev", lambda: kubectl("--kubeconfig=dev.kubeconfig", "apply", "-f", TREE / "docs/examples/web.yaml"))
    kubectl("--kubeconfig=dev.kubeconfig", "rollout", "status", "deployment/web", f"--timeout={WAIT_SECONDS}s")
    run("docker", "rm", "--force", "dev")


def store_only() -> None:
    store = partial(compose, "--project-name=store", f"--file={TREE}/deploy/docker/store.yml")
    store("up", "-d")
    endpoints = "--endpoints=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379"
    for member in ("etcd1", "etcd2", "etcd3"):
        wait_for("all members", lambda: etcdctl(endpoints, "endpoint", "health") is not None)
        store("kill", member)
        etcdctl(endpoints, "put", member, "down")
        store("start", member)
    assert etcdctl(endpoints, "get", "--prefix", "etcd", "--keys-only").split() == ["etcd1", "etcd2", "etcd3"]
    store("down", "--volumes")


def windows_checkout() -> None:
    run("git", "clone", "--config=core.autocrlf=true", "repository", "windows")
    assert "w/crlf" not in run("git", "-C", "windows", "ls-files", "--eol")


def in_etcds_place() -> None:
    """On new volumes as the image's user, and then on data that etcd wrote as root."""
    for directory in ("", "/etcd", "/etcd-data", "/var/lib/etcd"):
        options = [f"--volume={directory}", f"--env=ETCD_DATA_DIR={directory}"] if directory else []
        run("docker", "run", "-d", "--name=etcd", "--network=host", *options, "trireme:dev", "etcd")
        etcdctl("put", "a", "b")
        run("docker", "rm", "--force", "--volumes", "etcd")

    service = partial(compose, "--project-name=etcd", f"--file={TREE}/deploy/docker/etcd.yml")
    service("up", "--no-start")
    etcd = start("etcd", "etcd", "--data-dir", run("docker", "volume", "inspect", "--format={{.Mountpoint}}", "etcd_etcd-data").strip())
    etcdctl("put", "writer", "etcd")
    etcd.terminate()
    etcd.wait()
    service("up", "-d")
    assert etcdctl("get", "writer").split() == ["writer", "etcd"]
    container = service("ps", "--quiet").strip()
    wait_for("the health check", lambda: run("docker", "inspect", "--format={{.State.Health.Status}}", container) == "healthy\n")
    service("stop")

    # Without --data-dir, the data are where etcd's image has them.
    etcd = start("etcd", "etcd", "--data-dir=volume/default.etcd")
    etcdctl("put", "writer", "default")
    etcd.terminate()
    etcd.wait()
    flags = ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379"]
    service("run", "-d", "--name=plain", "--service-ports", f"--volume={Path.cwd()}/volume:/var/lib/etcd", "etcd", "etcd", *flags)
    assert etcdctl("get", "writer").split() == ["writer", "default"]
    run("docker", "rm", "--force", "plain")
    service("down", "--volumes")


def voters() -> dict[str, bool]:
    """The voters that answer, and whether each leads."""
    members = json.loads(kubectl("get", "--raw", "/trireme/cluster"))["members"]
    return {member["name"]: member["report"]["leads"] for member in members if member["voter"] and member.get("report")}


def wait_for_line(log: str, line: str) -> None:
    wait_for(f"{line} in {log}", lambda: line in Path(log).read_text().split())


def failovers(masters: int) -> None:
    """Kills leaders until only a quorum is left. No command may fail, and the watches must go on."""
    numbers = range(1, masters + 1)
    wait_for(f"{masters} voters", lambda: len(voters()) == masters)
    endpoints = [f"https://127.0.0.1:887{number}" for number in numbers]
    os.environ["ETCDCTL_ENDPOINTS"] = ",".join(endpoints)
    listed = json.loads(etcdctl("member", "list", "--write-out=json"))["members"]
    assert sorted(url for member in listed for url in member["clientURLs"]) == endpoints, listed
    etcdctl("endpoint", "health", "--cluster")
    watch = start(f"watch{masters}", *CLIENT, "etcdctl", "watch", "--dial-timeout=30s", "--rev=1", "etcdctl")
    addresses = ",".join(f"127.0.0.1:884{number}" for number in numbers)
    with open("python.log", "w") as log:
        command = [*CLIENT, "env", "PYTHONPATH=installed", f"TRIREME_MASTERS={addresses}", "python3", "-c", PYTHON_CLIENT]
        python = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, bufsize=0)

    def write(word: str) -> None:
        assert python.stdin
        python.stdin.write(f"{word}\n".encode())
        kubectl("create", "configmap", word)
        etcdctl("put", "etcdctl", word)
        wait_for_line("python.log", word)
        wait_for_line(f"watch{masters}.log", word)

    write(f"all-{masters}")
    killed = []
    for _ in range(masters // 2):
        leader = next(name for name, leads in voters().items() if leads)
        killed.append(compose("--profile=five", "ps", "--quiet", leader).strip())
        run("docker", "kill", killed[-1])
        write(f"{masters}-without-{leader}")
    python.communicate(timeout=WAIT_SECONDS)
    assert python.returncode == 0
    watch.terminate()
    run("docker", "start", *killed)


def three_and_five_masters() -> None:
    compose("up", "-d")
    Path("kubeconfig").write_text(compose("run", "--rm", "-T", "kubeconfig"))
    run("docker", "cp", f"{compose('ps', '--quiet', 'renew').strip()}:/volumes/admin/.", "admin")
    os.environ.update(KUBECONFIG="kubeconfig", ETCDCTL_CACERT="admin/ca.crt", ETCDCTL_CERT="admin/admin.crt", ETCDCTL_KEY="admin/admin.key")
    direct = ["curl", "--silent", "--output", "/dev/null", "--cacert", "admin/ca.crt", "https://10.231.88.11:6443/livez"]
    wait_for("m1", lambda: subprocess.call(direct) == 0)
    assert subprocess.call([*CLIENT, *direct]) != 0, "clients reach the containers' network"
    failovers(3)
    compose("--profile=five", "up", "-d")
    failovers(5)


def users_containers() -> None:
    """They get no master's address, and the member list names addresses that they reach."""
    compose("--profile=five", "down")
    os.environ["COMPOSE_FILE"] += f":{TREE}/deploy/docker/reserved-addresses.yml"
    compose("--profile=five", "up", "-d")
    compose("kill", "m1")
    # Without the reservation, these would fill the addresses up to m1's.
    others = [run("docker", "run", "-d", "--network=test_trireme", "trireme:dev", "etcd").strip() for _ in range(10)]
    compose("start", "m1")
    run("docker", "rm", "--force", *others)

    run("docker", "run", "-d", "--name=app", "--network=test_trireme", "trireme:dev", "etcd")
    app = json.loads(run("docker", "inspect", "app"))[0]
    os.environ["COMPOSE_FILE"] += f":{TREE}/deploy/docker/internal-etcd.yml"
    compose("--profile=five", "up", "-d")
    inside = ["nsenter", "--net", f"--target={app['State']['Pid']}", "env", "ETCDCTL_ENDPOINTS=https://10.231.88.11:2379"]
    inside += ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', app["ResolvConfPath"]]
    wait_for("all listed members", lambda: run(*inside, "etcdctl", "endpoint", "health", "--cluster") is not None)
    run("docker", "rm", "--force", "app")


def real_workers() -> None:
    """A local image, which is Trireme's under another name, serves on the workers' published node ports."""
    recipe = TREE / "deploy/docker/node.Dockerfile"
    run("docker", "build", "--tag=trireme:dev-node", "--build-arg=BASE=trireme:dev", f"--file={recipe}", "node-context")
    compose("--profile=containers", "up", "-d")
    wait_for("the workers", lambda: kubectl("wait", "--for=condition=Ready", "node/worker-3", "node/worker-4"))
    run("docker", "tag", "trireme:dev", "app:1")
    run(TREE / "deploy/docker/load-image.sh", "app:1")
    flags = ["--data-dir=/data/app", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://app:2379"]
    kubectl("create", "deployment", "app", "--image=app:1", "--", "/trireme", "etcd", *flags)
    kubectl("create", "service", "nodeport", "app", "--tcp=2379", "--node-port=30080")
    for port in (8883, 8884):
        wait_for(f"port {port}", partial(run, *CLIENT, "curl", "--fail", "--max-time", "5", f"http://127.0.0.1:{port}/version"))
    compose("--profile=five", "--profile=containers", "down", "--volumes")


def chaos() -> None:
    script = "kubectl get namespaces && etcdctl --dial-timeout=30s --command-timeout=30s get a && ./python-counter 30 && exit 7"
    code = subprocess.call([os.environ["TRIREME_CHAOS"], "--compose", "--masters=5", "--seed=1", "--", *CLIENT, "sh", "-c", script])
    assert code == 7, f"chaos exited with {code}, not with the status of its command"


def test() -> None:
    start_engine()
    without_cluster = (windows_checkout, one_container, in_etcds_place, store_only)
    for step in (*without_cluster, three_and_five_masters, users_containers, real_workers, chaos):
        step()
        print(f"{step.__name__}: passed")
