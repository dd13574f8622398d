"""Records what a release stores, as archives in `fixtures`. test_fixtures.py opens them."""

import base64
import json
import tempfile
from pathlib import Path
from typing import Any

import images
from cluster import BINARY, LAN, wait_for
from installation import REGISTRIES
from node_api import IDLE, container
from packages import run
from recorded_cluster import (
    BACKUPS, CENTURY_DAYS, CORE, ETCD_PASSWORD, EXPECTED, FIXTURES, PASSPHRASE, RecordedCluster, extend_certificates,
)
from systemd_machines import SystemdMachines

APPS = "/apis/apps/v1/namespaces/default"
CENTURY_S = CENTURY_DAYS * 86400
CERTIFICATES = ["admin", "authority", "trust"]
# RocksDB's own logs, and containerd's files with the images, are large and not Trireme's.
EXCLUDED = ["LOG", "LOG.old.*", "kubelet/containerd", "kubelet/containerd.log"]
# Each start of a container adds a line to each of its volumes that it can write, and prints all.
COUNT_STARTS = """for volume in /v/*; do [ -e $volume/k ] || echo start >>$volume/starts; done
grep -r . /v/*/starts /v/*/k /k; echo end; """ + IDLE


def pack(archive: Path, folder: Path, *names: str) -> None:
    excluded = [f"--exclude={pattern}" for pattern in EXCLUDED]
    # The window covers all masters, whose files are nearly the same.
    run("tar", "--create", "--sparse", "--sort=name", "--use-compress-program=zstd -19 --long=27", *excluded,
        "--file", archive, "--directory", folder, *names)


def create(cluster: RecordedCluster, collection: str, name: str, **fields: object) -> Any:
    wait_for(collection, lambda: cluster.serves(collection))
    return cluster.call("POST", collection, {"metadata": {"name": name}, **fields})


def essentials(objects: dict[str, Any]) -> dict[str, Any]:
    """Of each object its identity, and of users' objects also the content. A later build updates those that it maintains."""
    kept = {}
    for path, found in objects.items():
        is_users = "/namespaces/default/" in path and "/kube" not in path or "example.test" in path
        fields = {name: found[name] for name in ("spec", "data", "subjects") if is_users and name in found}
        names = ("uid", "creationTimestamp", "labels", "ownerReferences") if is_users else ("uid",)
        kept[path] = {"metadata": {name: found["metadata"][name] for name in names if name in found["metadata"]}, **fields}
    return kept


def write_objects(cluster: RecordedCluster) -> None:
    # The quota comes first, so that pods are charged to it.
    create(cluster, f"{CORE}/resourcequotas", "web", spec={"hard": {"pods": "9"}})
    wait_for("the quota", lambda: cluster.client().get("resourcequotas/web", "status.used"))
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definition = {"group": "example.test", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
                  "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}
    create(cluster, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "widgets.example.test", spec=definition)
    create(cluster, "/apis/example.test/v1/widgets", "web", apiVersion="example.test/v1", kind="Widget", spec={"size": 3})

    labels = {"app": "web"}
    web = {"name": "web", "image": "nginx:1", "resources": {"requests": {"cpu": "100m"}}, "readinessProbe": {"httpGet": {"port": 80}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [web]}}
    create(cluster, f"{CORE}/secrets", "web", data={"password": "b3Blbg=="})
    create(cluster, f"{CORE}/services", "web", spec={"selector": labels, "ports": [{"port": 80}]})
    create(cluster, f"{APPS}/deployments", "web", spec={"replicas": 2, "selector": {"matchLabels": labels}, "template": template})
    wait_for("two pods", lambda: len(cluster.call("GET", f"{CORE}/pods")["items"]) == 2)


def write_credentials(cluster: RecordedCluster) -> dict[str, Any]:
    """Returns options of curl, with the status that they get."""
    create(cluster, "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", "web",
           roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
           subjects=[{"kind": "ServiceAccount", "name": "default", "namespace": "default"}])
    metadata = {"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}}
    cluster.call("POST", f"{CORE}/secrets", {"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    token = base64.b64decode(wait_for("the token", lambda: cluster.client().get("secrets/token", "data.token"))).decode()
    credentials = {f"--oauth2-bearer {token}": 200}

    for user, status in (("jane", 401), ("john", 200)):
        cluster.in_folder(f"{BINARY} certs client --authority=authority --user={user} --group=system:masters --out=admin/{user}")
        extend_certificates(cluster.folder / "admin" / user, cluster.folder / "authority")
        credentials[f"--cert admin/{user}/{user}.crt --key admin/{user}/{user}.key"] = status
    cluster.trireme("certs revoke --yes admin/jane/jane.crt")
    return credentials


def write_history(cluster: RecordedCluster) -> dict[str, Any]:
    """Returns an object that only the history has."""
    wait_for("the history", lambda: '"oldestRevision":"' in cluster.client().request("GET", "/trireme/v1/history?limit=1")[1])
    created = create(cluster, f"{CORE}/configmaps", "deleted", data={"text": "past"})
    cluster.call("DELETE", f"{CORE}/configmaps/deleted")
    return dict(created)


def field(number: int, content: bytes) -> bytes:
    """A short field of a protobuf message."""
    assert len(content) < 128
    return bytes([number << 3 | 2, len(content)]) + content


def write_transaction(cluster: RecordedCluster) -> None:
    """Creates two ConfigMaps by `Objects.Transact`, with a request id."""
    target = field(1, b"v1") + field(2, b"configmaps") + field(3, b"default")
    names = ("transacted-1", "transacted-2")
    creates = [field(1, target) + field(2, json.dumps({"metadata": {"name": name}}).encode()) for name in names]
    message = b"".join(field(3, field(1, request)) for request in creates)
    (cluster.folder / "transaction").write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    cluster.in_folder("curl -sS -o /dev/null --cacert admin/ca.crt --cert admin/admin.crt --key admin/admin.key --data-binary @transaction"
                      f" -H content-type:application/grpc -H idempotency-key:transaction https://{LAN}:6443/trireme.v1.Objects/Transact")
    for name in names:
        cluster.call("GET", f"{CORE}/configmaps/{name}")


def wait_for_continuous_backup(cluster: RecordedCluster, revision: int) -> None:
    def is_backed_up() -> bool:
        last_revisions = [int(path.name.rsplit("-", 3)[1]) for path in cluster.folder.glob(f"{BACKUPS}/continuous/changes/*.changes")]
        return max(last_revisions, default=0) >= revision and any(cluster.folder.glob(f"{BACKUPS}/continuous/*.backup"))
    wait_for("the continuous backup", is_backed_up)


def record_masters(archive: Path) -> None:
    """Three masters with a state on disk and later entries in their logs, and their backups."""
    with RecordedCluster.running(masters=3) as cluster:
        cluster.wait_until_ready(1, 2, 3)
        wait_for("the namespace's account", lambda: cluster.client().get("serviceaccounts/default"))
        create(cluster, f"{CORE}/secrets", "flushed", data={"password": "ZGlzaw=="})
        cluster.etcdctl("put flushed disk")
        # A master that stops in order flushes its state.
        for number in (1, 2, 3):
            cluster.stop(f"m{number}")
            cluster.start(f"m{number}")
            cluster.wait_until_ready(1, 2, 3)

        write_objects(cluster)
        credentials = write_credentials(cluster)
        deleted = write_history(cluster)
        write_transaction(cluster)
        lease = cluster.etcdctl(f"lease grant {CENTURY_S}").split()[1]
        cluster.etcdctl(f"put leased log --lease={lease}")
        # Large enough that its log entry is compressed, and with a request id.
        large = json.dumps({"metadata": {"name": "web"}, "data": {"text": "all work " * 300}})
        cluster.status_for(f"--fail --cert admin/admin.crt --key admin/admin.key -H 'Idempotency-Key: web' --json '{large}'")

        objects = essentials(cluster.objects())
        (cluster.folder / "passphrase").write_text(PASSPHRASE)
        cluster.trireme("snapshot save snapshot --passphrase-file=passphrase --history")
        wait_for_continuous_backup(cluster, int(cluster.call("GET", f"{CORE}/configmaps")["metadata"]["resourceVersion"]))
        for number in (1, 2, 3):
            cluster.kill(f"m{number}")

        expected = {"objects": objects, "credentials": credentials, "deleted": deleted, "lease": lease}
        (cluster.folder / EXPECTED).write_text(json.dumps(expected))
        pack(archive, cluster.folder, *CERTIFICATES, "m1", "m2", "m3", BACKUPS, "snapshot", EXPECTED)


def create_pod(cluster: RecordedCluster) -> None:
    """The pod `web` on n1, with a volume of each kind that leaves files."""
    size, once = {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"]}
    create(cluster, "/apis/storage.k8s.io/v1/csidrivers", "csi.test", spec={"attachRequired": False})
    source = {"capacity": size, "storageClassName": "", "csi": {"driver": "csi.test", "volumeHandle": "remote"}}
    create(cluster, "/api/v1/persistentvolumes", "pv-remote", spec={**once, **source})
    claim = {**once, "resources": {"requests": size}}
    create(cluster, f"{CORE}/persistentvolumeclaims", "remote", spec={**claim, "storageClassName": "", "volumeName": "pv-remote"})
    create(cluster, f"{CORE}/persistentvolumeclaims", "local", spec=claim)
    create(cluster, f"{CORE}/configmaps", "web", data={"k": "old"})
    create(cluster, f"{CORE}/secrets", "web", stringData={"k": "old"})
    volumes: dict[str, dict[str, Any]] = {
        "scratch": {"emptyDir": {}}, "settings": {"configMap": {"name": "web"}}, "secret": {"secret": {"secretName": "web"}},
        **{name: {"persistentVolumeClaim": {"claimName": name}} for name in ("remote", "local")},
    }

    mounts = [{"name": name, "mountPath": f"/v/{name}"} for name in volumes] + [{"name": "settings", "mountPath": "/k", "subPath": "k"}]
    spec = {"containers": [container(COUNT_STARTS, volumeMounts=mounts)], "volumes": [{"name": name, **it} for name, it in volumes.items()]}
    create(cluster, f"{CORE}/pods", "web", spec=spec)


def record_node(archive: Path) -> None:
    """A node that lost power while a pod ran, and its master."""
    with RecordedCluster.running(masters=1, held_back=()) as cluster:
        cluster.wait_until_ready(1)
        wait_for("the namespace's account", lambda: cluster.client().get("serviceaccounts/default"))
        cluster.start_csi_driver()
        create_pod(cluster)
        wait_for("the pod", lambda: cluster.pod_is_ready("web") and "end\n" in cluster.pod_log("web"))

        (cluster.folder / EXPECTED).write_text(json.dumps({"pod": cluster.client().get("pods/web"), "log": cluster.pod_log("web")}))
        cluster.kill("machine-n1")
        cluster.kill("m1")
        root = cluster.folder / "n1/var/lib/kubelet"
        # The harness writes this directory, and the link leads to wherever the binary lies.
        run("rm", "-r", root / "certs.d")
        run("ln", "-sf", "/usr/local/bin/trireme", root / "cni/bin/trireme")
        pack(archive, cluster.folder, *CERTIFICATES, "m1", "n1/tls", "n1/var", EXPECTED)


def record_etcd(archive: Path) -> None:
    """A killed member of `trireme etcd` that has moved in from etcd."""
    with RecordedCluster.running(masters=1, held_back=("m1", "front", "n1")) as cluster:
        cluster.start_etcd("etcd")
        cluster.in_folder(f"etcdctl put moved etcd; etcdctl user add root:{ETCD_PASSWORD}; etcdctl user grant-role root root")
        cluster.stop("etcd")

        cluster.start_etcd(BINARY, "etcd")
        lease = cluster.in_folder(f"etcdctl lease grant {CENTURY_S}").split()[1]
        cluster.in_folder(f"""etcdctl put app/changed first; etcdctl put app/changed second; etcdctl put app/leased held --lease={lease}
            etcdctl role add app; etcdctl role grant-permission app read app/ --prefix
            etcdctl user add app:{ETCD_PASSWORD}; etcdctl user grant-role app app; etcdctl auth enable""")
        keys = json.loads(cluster.in_folder(f"etcdctl --user=root:{ETCD_PASSWORD} get '' --prefix -w json"))
        cluster.kill("etcd")

        (cluster.folder / EXPECTED).write_text(json.dumps({"keys": keys, "lease": lease}))
        pack(archive, cluster.folder, "etcd", EXPECTED)


def record_installation(archive: Path) -> None:
    """An installed machine that lost power: a master and a node, with settings and a manifest."""
    claim = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
    web = json.dumps(container(COUNT_STARTS, image="a.example.test/busybox:1", volumeMounts=[{"name": "v", "mountPath": "/v/local"}]))
    manifest = f"""{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: local}}, spec: {claim}}}\n---
{{apiVersion: v1, kind: Pod, metadata: {{name: web}},
 spec: {{containers: [{web}], volumes: [{{name: v, persistentVolumeClaim: {{claimName: local}}}}]}}}}"""
    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        machines = SystemdMachines(Path(folder) / "cluster", ["m1"])
        try:
            machines.power_on()
            machines.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
            settings = f"--server-setting=history-keep={CENTURY_DAYS}d --server-setting=backup-keep=7 --node-setting=max-pods=77"
            machines.on("m1", f"trireme install {machines.install_flags} --registries=/tmp/registries.yaml {settings}")
            machines.on("m1", "cat >/etc/trireme/manifests/web.yaml; kubectl create secret generic web --from-literal=k=old", manifest)
            wait_for("the pod", lambda: "end\n" in machines.attempt("m1", "kubectl logs web").stdout, pause=0.5)
            wait_for("a backup", lambda: machines.attempt("m1", "ls /var/backups/trireme/continuous/changes/*.changes").stdout, pause=0.5)
            machines.cut_power("m1")
            pack_machine(archive, machines.folder / "m1")
        finally:
            machines.power_off()


def pack_machine(archive: Path, machine: Path) -> None:
    """Packs the installation's files as they lie below /, without its programs."""
    root = machine / "upper"
    for directory in ("var/lib", "var/log"):
        run("cp", "--archive", machine / directory, root / "var")
    for directory in ("etc/trireme", "var/lib/kubelet/pki"):
        extend_certificates(root / directory, root / "etc/trireme/tls")

    # The user's number differs between machines, so the archive has its name.
    data = (root / "var/lib/trireme").stat()
    (machine / "users").write_text(f"+{data.st_uid} trireme:{data.st_uid}\n")
    (machine / "groups").write_text(f"+{data.st_gid} trireme:{data.st_gid}\n")
    patterns = ["etc/trireme", "etc/systemd/system/trireme*", "etc/systemd/system/*.wants/trireme*", "root/.kube/config",
                "var/backups/trireme", "var/lib/trireme*", "var/lib/kubelet", "var/lib/cni", "var/log/pods", "var/log/containers"]
    names = [str(path.relative_to(root)) for pattern in patterns for path in sorted(root.glob(pattern))]
    pack(archive, root, f"--owner-map={machine}/users", f"--group-map={machine}/groups", *names)


def main(release: str) -> None:
    for image in ("pause", "busybox"):
        images.build(image)
    (FIXTURES / release).mkdir(exist_ok=True)
    recorders = {"masters": record_masters, "node": record_node, "etcd": record_etcd, "installation": record_installation}
    for kind, record in recorders.items():
        archive = FIXTURES / release / f"{kind}.tar.zst"
        # A fixture may be the last trace of its release, so it is never replaced.
        if archive.exists():
            print(f"kept {archive}")
        else:
            record(archive)
            print(f"recorded {archive}")
