"""What each release has stored opens whole. recorder.py has made the archives in `fixtures`."""

import json
import shutil
import subprocess
import unittest

import images
from cluster import BINARY, LAN, wait_for
from installation import InstallationCase
from packages import run
from recorded_cluster import BACKUPS, CORE, ETCD_PASSWORD, FIXTURES, PASSPHRASE, RecordedCluster
from runtimes import needs_containerd

APPS = "/apis/apps/v1/namespaces/default"
OLDEST_LEVEL = 12
# A restore raises all revisions by this, also those of the history.
RESTORE_BUMP = 1_000_000_000
# The endpoints of a master that is gone, and an APIService that 0.1.0 stored and kube-apiserver does not have.
DELETED_BY_MASTERS = ("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes-",
                      "/apis/apiregistration.k8s.io/v1/apiservices/v1.apiregistration.k8s.io")


def archives(kind):
    found = sorted(FIXTURES.glob(f"*/{kind}.tar.zst"))
    assert found, f"no release has a fixture of {kind}"
    return found


def part_like(found, expected):
    """`found` without the fields that `expected` lacks: a later build may add defaults."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {name: part_like(value, expected[name]) for name, value in found.items() if name in expected}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [part_like(*pair) for pair in zip(found, expected, strict=True)]
    return found


def setUpModule():
    if missing := [name for name in ("etcdctl", "kubectl", "systemctl") if not shutil.which(name)]:
        raise unittest.SkipTest(f"not installed: {', '.join(missing)}")
    for image in ("pause", "busybox"):
        images.build(image)


class MastersCase(unittest.TestCase):
    maxDiff = None

    def check_content(self, cluster, master, history_bump=0):
        """`history_bump` is what was added to the revisions of the history; None where there is no history."""
        expected = cluster.expected()
        cluster.wait_until_ready(master)
        found = cluster.objects(master)
        kept = {path: it for path, it in expected["objects"].items() if not path.startswith(DELETED_BY_MASTERS)}
        self.assertEqual({path: found.get(path) for path, it in kept.items() if part_like(found.get(path), it) != it}, {})
        self.assertEqual(cluster.etcdctl("get flushed", master).split(), ["flushed", "disk"])
        self.assertEqual(cluster.etcdctl("get leased", master).split(), ["leased", "log"])
        self.assertIn("keys([leased])", cluster.etcdctl(f"lease timetolive --keys {expected['lease']}", master))
        self.assertEqual({it: cluster.status_for(it, master) for it in expected["credentials"]}, expected["credentials"])
        if (deleted := expected["deleted"]) and history_bump is not None:
            revision = int(deleted["metadata"]["resourceVersion"]) + history_bump
            past = cluster.call("GET", f"/trireme/at/{revision}{CORE}/configmaps/deleted", master=master)
            self.assertEqual((past["metadata"]["uid"], past["data"]), (deleted["metadata"]["uid"], deleted["data"]))

    def check_controllers_continue(self, cluster):
        cluster.call("PATCH", f"{APPS}/deployments/web", {"spec": {"replicas": 3}})
        wait_for("a third pod", lambda: cluster.client().get("deployments/web", "status.updatedReplicas") == 3)
        self.assertEqual(len(cluster.call("GET", f"{APPS}/replicasets")["items"]), 1, "the template has another hash")


class Masters(MastersCase):
    def test_three_killed_masters_open(self):
        for archive in archives("masters"):
            with self.subTest(archive.parent.name), RecordedCluster.running(3, archive) as cluster:
                for master in (1, 2, 3):
                    self.check_content(cluster, master)
                self.check_no_member_is_fenced(cluster)

    def test_two_of_three_killed_masters_serve(self):
        for archive in archives("masters"):
            with self.subTest(archive.parent.name), RecordedCluster.running(3, archive, held_back=("m3", "n1")) as cluster:
                for master in (1, 2):
                    self.check_content(cluster, master)
                    self.assertGreaterEqual(cluster.call("GET", "/trireme/standing", master=master)["clusterLevel"], OLDEST_LEVEL)
                self.check_controllers_continue(cluster)

                cluster.start_held_back("m3")
                cluster.wait_until_ready(3)
                self.check_no_member_is_fenced(cluster)

    def check_no_member_is_fenced(self, cluster):
        def are_at_own_level():
            reports = [cluster.call("GET", "/trireme/standing", master=master) for master in (1, 2, 3)]
            return all(report["clusterLevel"] == report["level"] for report in reports)

        # Members report their levels in the check that compares their hashes.
        wait_for("the cluster to reach this build's level", are_at_own_level)
        for master in (1, 2, 3):
            cluster.call("POST", f"{CORE}/configmaps", {"metadata": {"generateName": "new-"}}, master)
        members = json.loads(cluster.trireme("cluster status -o json"))["members"]
        self.assertEqual([(member["id"], member["voter"]) for member in members], [(1, True), (2, True), (3, True)])
        self.assertEqual([path for name in ("fenced", "damaged", "diverged-*") for path in cluster.folder.glob(f"m?/data/{name}")], [])


class Backups(MastersCase):
    def restore(self, cluster, source, keys):
        """Starts m1 as the only member of a cluster that is restored from a backup."""
        member = f"--member=1=m1,127.0.0.1:2381,{LAN}:6443"
        cluster.in_folder(f"""rm -r m1/data; rm -f m1/tls/*.members; mv {BACKUPS} backups; echo '{PASSPHRASE}' >passphrase
            {BINARY} snapshot restore {source} --data-dir=m1/data {member} --cluster-id=machines {keys}""")
        cluster.start_held_back("m1")

    def test_snapshots_restore_with_their_passphrase(self):
        for archive in archives("masters"):
            with self.subTest(archive.parent.name), RecordedCluster.running(1, archive, held_back=("m1", "n1")) as cluster:
                (cluster.folder / "m1/tls/secrets.key").unlink()
                self.restore(cluster, "snapshot", "--passphrase-file=passphrase --secrets-key=m1/tls/secrets.key")
                self.check_content(cluster, 1, RESTORE_BUMP)
                self.check_controllers_continue(cluster)

    def test_continuous_backups_restore(self):
        continuous = [archive for archive in archives("masters") if ".changes" in run("tar", "--list", "--file", archive)]
        self.assertTrue(continuous)
        for archive in continuous:
            with self.subTest(archive.parent.name), RecordedCluster.running(1, archive, held_back=("m1", "n1")) as cluster:
                self.restore(cluster, "backups", "--secrets-key=m1/tls/secrets.key")
                self.check_content(cluster, 1, history_bump=None)
                self.check_controllers_continue(cluster)


class Etcd(unittest.TestCase):
    def test_keys_leases_and_users_of_a_killed_member_stay(self):
        for archive in archives("etcd"):
            with self.subTest(archive.parent.name), RecordedCluster.running(1, archive, held_back=("m1", "front", "n1")) as cluster:
                self.check_member(cluster)

    def check_member(self, cluster):
        def as_user(user, arguments):
            return cluster.in_folder(f"etcdctl --command-timeout=60s --user={user}:{ETCD_PASSWORD} {arguments}")

        cluster.start_etcd(BINARY, "etcd")
        expected = cluster.expected()
        keys = json.loads(as_user("root", "get '' --prefix -w json"))
        for answer in (keys, expected["keys"]):
            del answer["header"]["raft_term"]
        self.assertEqual(keys, expected["keys"])
        self.assertEqual(as_user("root", "get moved").split(), ["moved", "etcd"])
        self.assertEqual(as_user("app", f"get app/changed --rev={keys['kvs'][0]['create_revision']}").split(), ["app/changed", "first"])
        self.assertRaisesRegex(RuntimeError, "permission denied", as_user, "app", "put app/changed third")
        as_user("root", f"lease revoke {expected['lease']}")
        self.assertEqual(as_user("app", "get app/ --prefix").split(), ["app/changed", "second"])


@needs_containerd
class Node(unittest.TestCase):
    def test_a_pod_starts_again_on_its_volumes(self):
        if subprocess.run(["/usr/bin/python3", "-c", "import grpc"], capture_output=True).returncode:
            self.skipTest("python3-grpcio is not installed")
        for archive in archives("node"):
            with self.subTest(archive.parent.name), RecordedCluster.running(1, archive) as cluster:
                self.check_node(cluster)

    def check_node(self, cluster):
        expected = cluster.expected()
        cluster.wait_until_ready(1)
        cluster.call("PATCH", f"{CORE}/configmaps/web", {"data": {"k": "new"}})
        cluster.start_csi_driver()
        cluster.shell("n1", "echo start >/run/csi/remote/starts")
        cluster.start_held_back("n1")

        # Each volume has the line of the first start, and that of the second.
        lines = [line.replace(":old", ":new") if "secret" not in line else line for line in expected["log"].splitlines()]
        lines += [line for line in lines if line.endswith(":start")]
        wait_for("the second start", lambda: (log := cluster.pod_log("web")).endswith("end\n") and log != expected["log"], pause=0.3)
        self.assertCountEqual(cluster.pod_log("web").splitlines(), lines)
        wait_for("the pod to be ready", lambda: cluster.pod_is_ready("web"))

        directory = cluster.folder / "n1/var/lib/kubelet/pods" / expected["pod"]["metadata"]["uid"]
        self.assertEqual(len(list(directory.glob("volumes/**/starts"))), 1, "the emptyDir has one directory")
        cluster.client().delete("pods/web")
        wait_for("the pod's files to go", lambda: not directory.exists())
        wait_for("the volume to be unstaged", lambda: "/remote" not in cluster.shell("n1", "cat /proc/self/mountinfo"))
        self.assertEqual(cluster.shell("n1", "cat /run/csi/remote/starts"), "start\nstart\n")


@needs_containerd
class Installation(InstallationCase):
    def test_install_takes_up_a_machine_that_lost_power(self):
        for archive in archives("installation"):
            with self.subTest(archive.parent.name):
                try:
                    self.check_machine(archive)
                finally:
                    self.doCleanups()

    def check_machine(self, archive):
        self.power_on("m1")
        shutil.copy(archive, self.machines.folder / "media")
        self.on("m1", f"""useradd --system --no-create-home trireme; tar --extract --file /media/trireme/{archive.name} --directory /
            cp -r /etc/trireme /tmp/before; cp -r /var/backups/trireme /tmp/backups || true; systemctl daemon-reload""")

        self.on("m1", "/media/trireme/trireme install --runtime-dir=/media/runtime")
        self.passes("m1", "test $(kubectl logs web | grep -c :start) = 2")
        self.assertEqual(self.on("m1", "kubectl get secret web -o jsonpath={.data.k} | base64 -d"), "old")
        self.assertEqual(self.on("m1", "kubectl get node m1 -o jsonpath={.status.capacity.pods}"), "77")
        for file in ("server.yaml", "node.yaml"):
            before, after = (set(self.on("m1", f"grep -v '^#' {at}/{file}").splitlines()) for at in ("/tmp/before", "/etc/trireme"))
            self.assertEqual(before - after, set())
        self.on("m1", """for file in ca.key secrets.key; do cmp /tmp/before/tls/$file /etc/trireme/tls/$file; done
            [ ! -e /tmp/backups/continuous ] || trireme snapshot restore /tmp/backups --secrets-key=/etc/trireme/tls/secrets.key \\
              --data-dir=/tmp/restored --member=1=m1,127.0.0.1:2380,127.0.0.1:6443""")
