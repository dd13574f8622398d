"""Patroni, with TLS and a limited user's password, keeps PostgreSQL's primary while its etcd moves."""

import json
from pathlib import Path

import store
from common import add_to_path, request, run, start, tools, wait_for
from store import ADDRESSES, Store

PACKAGES = ["patroni==4.1.6", "python-etcd==0.4.5", "psycopg2-binary==2.9.10"]
# PostgreSQL refuses to run as root.
UNPRIVILEGED = ["unshare", "--map-user=nobody", "--map-group=nogroup"]


def install() -> None:
    store.install()
    programs = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    if not programs:
        raise OSError("PostgreSQL is not installed: apt-get install postgresql")
    add_to_path(programs[-1].parent)
    Path("patroni").symlink_to(tools.python_with(PACKAGES) / "patroni")


def start_etcd() -> Store:
    names = ",".join(f"IP:{address}" for address in ADDRESSES)
    issue = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*issue, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt")
    extensions = ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"]
    run(*issue, "-subj", "/CN=etcd", "-CA", "ca.crt", "-CAkey", "ca.key", "-keyout", "etcd.key", "-out", "etcd.crt", *extensions)
    flags = [
        {"--data-dir": f"m{index}", "--cert-file": "etcd.crt", "--key-file": "etcd.key", "--peer-trusted-ca-file": "ca.crt"}
        | {"--peer-cert-file": "etcd.crt", "--peer-key-file": "etcd.key", "--peer-client-cert-auth": "true"}
        | dict.fromkeys(["--listen-client-urls", "--advertise-client-urls"], f"https://{address}:2379")
        | dict.fromkeys(["--listen-peer-urls", "--initial-advertise-peer-urls"], f"https://{address}:2380")
        for index, address in enumerate(ADDRESSES)
    ]
    members = Store(flags, "ca.crt")
    members.etcdctl("role", "add", "patroni")
    members.etcdctl("role", "grant-permission", "patroni", "--prefix", "readwrite", "/service/")
    members.etcdctl("user", "add", "patroni:secret")
    members.etcdctl("user", "grant-role", "patroni", "patroni")
    members.enable_authentication("other")
    return members


def start_patroni(index: int) -> None:
    name = f"pg{index}"
    hosts = [f"{address}:2379" for address in ADDRESSES]
    configuration = {
        "scope": "db",
        "name": name,
        "restapi": dict.fromkeys(["listen", "connect_address"], f"{ADDRESSES[index]}:8008"),
        "etcd3": {"hosts": hosts, "protocol": "https", "cacert": "ca.crt", "username": "patroni", "password": "secret"},
        # A short loop, so that it meets each pause. The timeouts are the defaults.
        "bootstrap": {"dcs": {"loop_wait": 1}},
        "watchdog": {"mode": "off"},
        "postgresql": {
            **dict.fromkeys(["listen", "connect_address"], f"{ADDRESSES[index]}:5432"),
            "data_dir": str(Path(name).absolute()),
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "parameters": {"unix_socket_directories": ""},
            "pg_hba": ["host all,replication all all trust"],
            "basebackup": {"checkpoint": "fast"},
        },
    }
    Path(f"{name}.yml").write_text(json.dumps(configuration))
    start(name, *UNPRIVILEGED, "./patroni", f"{name}.yml")
    wait_for_healthy_loops(index)


def wait_for_healthy_loops(index: int) -> None:
    line = "no action. I am (pg0), the leader with the lock" if index == 0 else "a secondary, and following a leader (pg0)"
    log = Path(f"pg{index}.log")
    count = log.read_text().count(line) + 3
    wait_for(f"{line!r} in {log}", lambda: log.read_text().count(line) >= count)


def sql(index: int, statement: str) -> str:
    return run("psql", f"--host={ADDRESSES[index]}", "--username=postgres", "--no-align", "--tuples-only", "-c", statement).strip()


def test() -> None:
    members = start_etcd()
    start_patroni(0)
    start_patroni(1)
    sql(0, "create table load (n int)")
    Path("load.sql").write_text("insert into load values (1);")
    # It exits at its first error.
    load = start("pgbench", "pgbench", "-n", "--rate=50", "--time=3600", "--file=load.sql", f"postgres://postgres@{ADDRESSES[0]}/postgres")

    def leader_key() -> object:
        return json.loads(members.etcdctl("get", "/service/db/leader", "--write-out=json"))["kvs"]

    first = leader_key()
    work_mem = iter(["5MB", "6MB"])

    def check(_: float) -> None:
        wait_for_healthy_loops(0)
        wait_for_healthy_loops(1)
        # The primary writes the setting to the store, and the replica learns it from its watch.
        size = next(work_mem)
        change = json.dumps({"postgresql": {"parameters": {"work_mem": size}}})
        run("curl", "--fail", "-XPATCH", "--data", change, f"http://{ADDRESSES[0]}:8008/config")
        wait_for("the replica's new setting", lambda: sql(1, "show work_mem") == size)
        assert load.poll() is None, "an insert has failed"
        assert leader_key() == first, "the leader's key or its lease has changed"
        assert request(f"http://{ADDRESSES[0]}:8008/primary", None)["timeline"] == 1
        # The refusal races with the body of the request.
        for _ in range(100):
            anonymous = run("curl", "--cacert", "ca.crt", "--data", '{"key": "YQ=="}', f"https://{ADDRESSES[0]}:2379/v3/kv/put")
            assert "user name is empty" in anonymous, anonymous

    members.move_in_and_back(check)
