"""The manual's fleet manager: it survives kills, its accounts have no other rights, and a deposed controller writes nothing."""

import base64
import json
import shutil
import sys
import sysconfig
from pathlib import Path
from typing import Any

from commands import TREE, blocks, shell, wait_for
from project import Project

EXAMPLE = TREE / "docs/examples/fleet"
COMPOSE = "docker compose -f docker-compose.yml -f docs/examples/fleet/compose.yml"
KUBECTL = "kubectl --kubeconfig compose.kubeconfig -n fleet"
PROTOS = "trireme/v1/store.proto trireme/v1/objects.proto trireme/v1/cluster.proto trireme/v1/maintenance.proto"
API = "/apis/fleet.example.com/v1/namespaces/fleet"
ELECTION = "/fleet/controller/"
# As in controller.go.
POOL_SIZE = 300
# In each direction, because not every deposal meets a transaction in flight.
DEPOSALS = 4


def compile_controller(home: Path) -> None:
    """Before the tests leave the network, because Go may have to download modules."""
    shell(f"CGO_ENABLED=0 go -C '{EXAMPLE}' build -buildvcs=false -o '{home}/controller/controller'")


def build_images() -> None:
    """Without a registry, the images have this machine's Go and Python in place of the Dockerfile's."""
    shell("""tar --create -C ~/controller . | docker import --change 'CMD ["/controller"]' - test-fleet-controller""")
    root = Path.home() / "worker"
    shutil.copytree(TREE / "api/client/python/trireme", root / "trireme", dirs_exist_ok=True)
    shutil.copy(EXAMPLE / "worker.py", root)
    python = Path(sys.executable).resolve()
    standard, packages = sysconfig.get_path("stdlib"), sysconfig.get_path("platlib")
    shell(f"""cd '{root}'
        '{sys.executable}' -m grpc_tools.protoc -I'{TREE}/api/proto/proto' --python_out=. {PROTOS}
        cp -r '{packages}'/{{grpc,google,yaml,typing_extensions.py}} .
        tar --create --dereference --exclude={{test,__pycache__,*-packages,config-*}} '{python}' '{standard}' | tar --extract
        ldd '{python}' $(find . -name '*.so') | grep -oE '[[:space:]]/[^ ]+' | sort -u | xargs cp --parents --dereference -t .
        tar --create . | docker import --change 'CMD ["{python}", "/worker.py"]' - test-fleet-worker""")


def etcdctl(command: str) -> Any:
    credentials = "--cacert=credentials/ca.crt --cert=credentials/admin.crt --key=credentials/admin.key"
    endpoints = ",".join(f"https://127.0.0.1:887{number}" for number in (1, 2, 3))
    return json.loads(shell(f"etcdctl {credentials} --endpoints={endpoints} --write-out=json {command}"))


def entries(prefix: str) -> list[tuple[str, str]]:
    """Keys and values, the oldest first."""
    found = etcdctl(f"get --prefix --sort-by=CREATE {prefix}").get("kvs", [])
    return [(base64.b64decode(each["key"]).decode(), base64.b64decode(each.get("value", "")).decode()) for each in found]


def machines(project: Project, revision: int | None = None) -> dict[str, str]:
    """The worker of each."""
    query = f"?resourceVersion={revision}&resourceVersionMatch=Exact" if revision else ""
    items = project.client.request(f"{API}/machines{query}")["items"]
    return {each["metadata"]["name"]: each.get("status", {}).get("worker", "") for each in items}


def size(project: Project) -> int:
    return int(project.client.request(f"{API}/fleets/web")["status"]["size"])


def check_size(project: Project, wanted: int) -> None:
    wait_for(f"{wanted} Machines", lambda: size(project) == wanted)
    assert set(machines(project)) == {f"web-{number}" for number in range(wanted)}
    assert entries("/fleet/used") == [("/fleet/used", str(wanted))]


def check_rights() -> None:
    for account, command in (("controller", "get secrets"), ("controller", "delete fleet web"), ("worker", "delete machine web-0")):
        kubectl = f"kubectl --server=https://127.0.0.1:6440 --certificate-authority=credentials/ca.crt --token=$(cat {account}.token)"
        assert "cannot" in shell(f"! {kubectl} -n fleet {command} 2>&1")
    assert "scale the Fleet to 0 first" in shell(f"! {KUBECTL} delete fleet web 2>&1")


def survive_kills(project: Project) -> None:
    """A container's host name is its id."""
    master = next(member["name"] for member in project.client.request("/trireme/cluster")["members"] if member["state"] == "leader")
    wait_for("the workers", lambda: all(machines(project).values()))
    worker = machines(project)["web-2"]
    wait_for("both controllers", lambda: len(entries(ELECTION)) == 2)
    shell(f"docker kill test-{master}-1 {entries(ELECTION)[0][1]} {worker}")
    wait_for("a master", lambda: shell(f"{KUBECTL} scale fleet/web --replicas=5"))
    check_size(project, 5)
    wait_for("the other worker", lambda: not {"", worker} & set(machines(project).values()))
    shell(f"{KUBECTL} scale fleet/web --replicas=1")
    check_size(project, 1)
    wait_for("the worker to resign", lambda: len(entries("/fleet/machines/")) == 1)
    assert "Traceback" not in (log := shell(f"{COMPOSE} logs fleet-worker")), log


def depose(project: Project) -> None:
    """Deletes the key of the only controller while it is busy. A rival that does nothing leads next."""
    ((leader, _),) = entries(ELECTION)
    etcdctl(f"put {ELECTION}rival idle")
    revision = etcdctl(f"del {leader}")["header"]["revision"]
    wait_for("its next campaign", lambda: len(entries(ELECTION)) == 2)
    changed = set(machines(project)) ^ set(machines(project, revision))
    assert not changed, f"a deposed controller has created or deleted {changed}"


def depose_while_scaling(project: Project, wanted: int) -> bool:
    """Returns whether a deposal came before the controller was done."""
    shell(f"{KUBECTL} scale fleet/web --replicas={wanted}")
    sizes = [size(project)]
    while len(sizes) <= DEPOSALS and sizes[-1] != wanted:
        depose(project)
        sizes.append(size(project))
        etcdctl(f"del {ELECTION}rival")
        wait_for("its next step", lambda: sizes[-1] == wanted or size(project) != sizes[-1])
    print(f"deposed at the sizes {sizes[1:]}")
    check_size(project, wanted)
    return any(found != wanted for found in sizes[1:])


def repeat_a_refused_step(project: Project) -> None:
    shell(f"{KUBECTL} create quota none --hard=count/machines.fleet.example.com=0")
    wait_for("the quota", lambda: shell(f"{KUBECTL} get quota none -o jsonpath={{.status.used}}"))
    shell(f"{KUBECTL} scale fleet/web --replicas=1")
    wait_for("a refusal", lambda: "exceeded quota" in shell(f"{COMPOSE} logs fleet-controller"))
    shell(f"{KUBECTL} delete quota none")
    check_size(project, 1)


def test(project: Project) -> None:
    build_images()
    project.start()
    shell("docker cp $(docker compose ps -q renew):/volumes/admin/. credentials")
    shell(*blocks((TREE / "docs/start/control-plane.md").read_text()))
    check_size(project, 3)
    check_rights()
    survive_kills(project)

    shell(f"{COMPOSE} stop fleet-worker")
    assert not entries("/fleet/machines/"), "a worker that is stopped must resign"
    # A fast controller can be done before a slow test deposes it.
    rounds = ([depose_while_scaling(project, wanted) for wanted in (POOL_SIZE, 0)] for _ in range(10))
    assert any(all(directions) for directions in rounds), "the controller was always done before its first deposal"
    repeat_a_refused_step(project)
    shell(f"{KUBECTL} delete namespace fleet --timeout=60s")
