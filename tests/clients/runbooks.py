"""etcd's runbooks give the same keys and members on etcd alone, and with a move to Trireme before a random step.

`--check` must predict whether the move is refused. After a refusal etcd continues, and the move is tried before the next step.
TRIREME_SEED repeats a run.
"""

import contextlib
import json
import os
import random
import shutil
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

from common import WAIT_SECONDS, run, start, tools, wait_for

VERSIONS = ["3.4", "3.5", "3.7"]
# One of the releases whose database keeps a promoted member as a learner.
RELEASE_3_5 = "v3.5.16"
# So few that etcd writes `.snap` files between the steps.
SNAPSHOT_ENTRIES = 7


def install() -> None:
    old = tools.cached("etcd-3.4.16", partial(tools.from_conda, ["etcd", "etcdctl"], "etcd=3.4.16"))
    tools.link(Path("3.4/etcd"), old / "etcd")
    tools.link(Path("3.4/etcdutl"), old / "etcdctl")
    for program in ("etcd", "etcdutl"):
        package = f"{tools.GO[program].partition('@')[0]}@{RELEASE_3_5}"
        tools.link(Path("3.5", program), tools.cached(f"{program}-{RELEASE_3_5}", partial(tools.from_go, program, package)) / program)
        tools.link(Path("3.7", program), tools.compiled(program) / program)
    tools.link(Path("etcdctl"), tools.compiled("etcdctl") / "etcdctl")
    Path("seed").write_text(os.environ.get("TRIREME_SEED") or str(random.getrandbits(32)))


def peer_url(member: int) -> str:
    return f"https://127.0.0.1:{23800 + member}"


def client_url(member: int) -> str:
    return f"http://127.0.0.1:{23790 + member}"


class Cluster:
    def __init__(self, root: Path, version: str) -> None:
        self.root = root
        self.version = version
        self.program = [str(root / version / "etcd")]
        self.members = [1, 2]
        self.learners: set[int] = set()
        self.has_initial_flags = True
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def etcdctl(self, *arguments: str, member: int = 1) -> str:
        return run(self.root / "etcdctl", f"--endpoints={client_url(member)}", "--command-timeout=30s", *arguments)

    def initial_flags(self, member: int) -> list[str]:
        cluster = ",".join(f"m{other}={peer_url(other)}" for other in self.members)
        return [f"--initial-cluster={cluster}", f"--initial-advertise-peer-urls={peer_url(member)}"]

    def flags(self, member: int) -> list[str]:
        flags = [f"--name=m{member}", f"--listen-peer-urls={peer_url(member)}", "--peer-auto-tls", f"--snapshot-count={SNAPSHOT_ENTRIES}"]
        flags += [f"--{kind}-client-urls={client_url(member)}" for kind in ("listen", "advertise")]
        return [*flags, "--strict-reconfig-check=false", *(self.initial_flags(member) if self.has_initial_flags else [])]

    def start(self, members: list[int], *flags: str) -> None:
        for member in members:
            self.processes[member] = start(f"m{member}", *self.program, *self.flags(member), *flags)

    def stop(self, members: list[int]) -> None:
        for member in members:
            self.processes[member].kill()
            self.processes[member].wait(WAIT_SECONDS)

    def listed(self) -> list[dict[str, Any]]:
        return sorted(json.loads(self.etcdctl("member", "list", "--write-out=json"))["members"], key=lambda member: member["peerURLs"])

    def serves(self) -> bool:
        for member in set(self.members) - self.learners:
            self.etcdctl("get", "any", member=member)
        listed = self.listed()
        return all("clientURLs" in member for member in listed) and sum("isLearner" in member for member in listed) == len(self.learners)

    def change(self, verb: str, member: int) -> None:
        wait_for("a leader", lambda: self.etcdctl("get", "any") == "")
        (found,) = (listed["ID"] for listed in self.listed() if listed["peerURLs"] == [peer_url(member)])
        wait_for(verb, lambda: self.etcdctl("member", verb, f"{found:x}"))

    def join(self, member: int, *flags: str) -> None:
        wait_for("add", lambda: self.etcdctl("member", "add", f"m{member}", f"--peer-urls={peer_url(member)}", *flags))
        for other in set(self.members) - {member}:
            self.etcdctl("get", "any", member=other)
        self.start([member], "--initial-cluster-state=existing")

    def add(self) -> None:
        self.members.append(3)
        self.learners.add(3)
        self.join(3, "--learner")

    def promote(self) -> None:
        self.change("promote", 3)
        self.learners.clear()

    def replace(self) -> None:
        self.stop([2])
        self.change("remove", 2)
        shutil.rmtree("m2.etcd/member")
        self.join(2)

    def restore(self) -> None:
        """Onto fewer members, by swapping `member/`."""
        self.etcdctl("snapshot", "save", "saved.db")
        self.etcdctl("put", "after-the-snapshot", "lost")
        self.stop(self.members)
        self.members.remove(3)
        for member in self.members:
            flags = [f"--name=m{member}", f"--data-dir=restored{member}", *self.initial_flags(member)]
            run(self.root / self.version / "etcdutl", "snapshot", "restore", "saved.db", *flags)
            shutil.rmtree(f"m{member}.etcd/member")
            Path(f"restored{member}/member").rename(f"m{member}.etcd/member")
        self.start(self.members)

    def restart_without_initial_flags(self) -> None:
        self.has_initial_flags = False
        for member in self.members:
            self.stop([member])
            self.start([member])
            wait_for("the restarted member", self.serves)

    def move_in(self) -> bool:
        stock = self.program
        self.program = [os.environ["TRIREME_BIN"], "etcd"]
        checks = [start("check", *self.program, "--check", *self.flags(member)).wait(WAIT_SECONDS) for member in self.members]
        assert any(checks) == bool(self.learners), "only a learner prevents the move"
        self.stop(self.members)
        self.start(self.members)
        if any(checks):
            assert [self.processes[member].wait(WAIT_SECONDS) for member in self.members] == checks
            self.program = stock
            self.start(self.members)
        wait_for("the members after the move", self.serves)
        return not any(checks)


STEPS = [Cluster.add, Cluster.promote, Cluster.replace, Cluster.restore, Cluster.restart_without_initial_flags]


def results(version: str, move_at: int | None) -> list[object]:
    """The keys with their revisions, and the members without their random ids, after each step."""
    cluster = Cluster(Path.cwd(), version)
    directory = Path(version, f"move-at-{move_at}")
    directory.mkdir()
    seen: list[object] = []
    with contextlib.chdir(directory):
        cluster.start(cluster.members)
        wait_for("etcd", cluster.serves)
        for number, step in enumerate(STEPS):
            if number == move_at and not cluster.move_in():
                move_at = number + 1
            step(cluster)
            wait_for(step.__name__, cluster.serves)
            cluster.etcdctl("put", step.__name__, "done")
            keys = json.loads(cluster.etcdctl("get", "", "--prefix", "--write-out=json"))["kvs"]
            seen.append((step.__name__, keys, [member | {"ID": 0} for member in cluster.listed()]))
        cluster.stop(cluster.members)
    return seen


def test() -> None:
    seed = int(Path("seed").read_text())
    for offset, version in enumerate(VERSIONS):
        move_at = (seed + offset) % len(STEPS)
        print(f"seed {seed}: etcd {version} moves in before the step {STEPS[move_at].__name__}")
        for expected, found in zip(results(version, None), results(version, move_at), strict=True):
            assert found == expected, f"etcd: {expected}\nTrireme: {found}"
