"""Pods on a real containerd, as their users see them."""

import json
import os
import pty
import re
import subprocess
import termios
import unittest

from cluster import BINARY, LAN, NODES, wait_for
from node_api import CTR, IDLE, Nodes, container, holds, pod

SPDY = {"KUBECTL_REMOTE_COMMAND_WEBSOCKETS": "false", "KUBECTL_PORT_FORWARD_WEBSOCKETS": "false"}
SYSTEM_PYTHON = "/usr/bin/python3"
PROTOCOLS = {"WebSocket": {}, "SPDY": SPDY}


def first(found):
    return found["status"]["containerStatuses"][0]


def in_phase(phase):
    return lambda found: found["status"]["phase"] == phase


def mount(name, **fields):
    return {"name": name, "mountPath": f"/{name}", **fields}


def run(script):
    return {"exec": {"command": ["sh", "-c", script]}}


def setUpModule():
    global nodes
    flags = ["--pod-manifest-path=/run/manifests", "--container-log-max-size=100Ki"]
    nodes = unittest.enterModuleContext(Nodes.running(agent_flags=flags))


class Case(unittest.TestCase):
    def start(self, name, *containers, until=holds, **spec):
        nodes.call("POST", "pods", pod(name, *containers, **spec))
        self.addCleanup(lambda: nodes.request("DELETE", f"pods/{name}").close())
        return nodes.until(f"pods/{name}", until)

    def kubectl(self, *arguments, **options):
        done = nodes.kubectl(*arguments, text=True, **options)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def exec(self, name, script):
        return self.kubectl("exec", name, "--", "sh", "-c", script).strip()

    def wait_until_gone(self, found):
        """Until neither processes, nor files, nor logs are left of a pod."""
        uid, var = found["metadata"]["uid"], nodes.folder / "n1/var"
        wait_for("its files to go", lambda: not (var / "lib/kubelet/pods" / uid).exists())
        self.assertNotIn(uid, nodes.pods_with_processes())
        self.assertEqual(list(var.glob(f"log/pods/*{uid}")), [])


class Kubectl(Case):
    def test_run_port_forward_curl(self):
        self.kubectl("run", "web", "--image=nginx")
        nodes.until("pods/web", holds)
        for port, (protocol, variables) in enumerate(PROTOCOLS.items(), 8080):
            nodes.define(protocol, "lan", "env", *map("=".join, variables.items()), "kubectl", "port-forward", "web", f"{port}:80")
            self.addCleanup(nodes.kill, protocol)
            wait_for("the port", lambda: "Forwarding" in nodes.file(protocol, "log").read_text())
            self.assertIn("Welcome to nginx", nodes.shell("lan", f"curl -sSm 30 127.0.0.1:{port}"))

    def test_exec_carries_input_its_end_and_the_exit_code(self):
        self.start("exec")
        data = os.urandom(1 << 20)
        for protocol, variables in PROTOCOLS.items():
            done = nodes.kubectl("exec", "-i", "exec", "--", "sh", "-c", "cat; echo oh >&2; exit 7", input=data, variables=variables)
            self.assertEqual((done.returncode, done.stderr[:3], done.stdout == data), (7, b"oh\n", True), (protocol, done.stderr))
        self.kubectl("cp", __file__, "exec:/tmp/copy")
        self.kubectl("cp", "exec:/tmp/copy", nodes.folder / "copy")
        nodes.shell("lan", f"cmp {__file__} {nodes.folder}/copy")

    def test_a_terminal_has_its_size(self):
        self.start("tty")
        ours, theirs = pty.openpty()
        termios.tcsetwinsize(ours, (31, 97))
        script = "until stty size 2>/dev/null | grep 97; do sleep 0.1; done"
        command = nodes.inside("lan", "kubectl", "exec", "-it", "tty", "--", "sh", "-c", script)
        subprocess.run(command, env=nodes.variables, stdin=theirs, stdout=theirs, timeout=60, check=True)
        self.assertIn(b"31 97", os.read(ours, 1000))

    def test_debug_and_attach(self):
        self.start("attach", container("read word; echo got $word", stdin=True, stdinOnce=True), restartPolicy="Never")
        self.kubectl("debug", "attach", "--image=busybox:1", "--target=c", "--container=d", "--", "cat", "/proc/1/cmdline")
        nodes.until("pods/attach/log?container=d", lambda log: "read word" in log)
        self.assertEqual(self.kubectl("attach", "-qi", "attach", input="it\n"), "got it\n")

    def test_a_followed_log_goes_on_through_its_rotation(self):
        self.start("logs", container("echo 0; for n in 5000 1; do until rm /go 2>&-; do sleep 0.2; done; seq $n; done"), restartPolicy="Never")
        with nodes.request("GET", "pods/logs/log?follow=true") as log:
            self.assertEqual(log.readline(), b"0\n")
            self.exec("logs", "touch /go")
            wait_for("the rotation", lambda: len(list(nodes.folder.glob("n1/var/log/pods/default_logs_*/c/*"))) == 2)
            nodes.kubectl("exec", "logs", "--", "touch", "/go")
            self.assertEqual([int(line) for line in log.read().split()], [*range(1, 5001), 1])

    def test_top_works_and_statistics_need_a_permission(self):
        self.start("top", container(f"x=$(seq 500000); {IDLE}"))
        wait_for("its megabytes", lambda: re.search(r"top +\d+m +[1-9]\d*Mi", self.kubectl("top", "pods")))
        self.assertRegex(self.kubectl("top", "node", "n2"), r"n2 +[1-9]\d*m")
        curl = f"curl -sk https://{NODES['n1']}:10250/metrics/resource"
        self.assertEqual(nodes.shell("lan", curl), "Unauthorized")
        curl += f" --oauth2-bearer {self.kubectl('create', 'token', 'default')}"
        self.assertIn("Forbidden", nodes.shell("lan", curl))
        self.kubectl("create", "clusterrolebinding", "top", "--clusterrole=system:kubelet-api-admin", "--serviceaccount=default:default")
        self.assertRegex(nodes.shell("lan", curl), r'container_memory_working_set_bytes.*pod="top"} [1-9]')


class Lifecycle(Case):
    def test_containers_and_hooks_run_in_order(self):
        def noting(name, script, **fields):
            return container(f"exec >>/notes/order; {script}", name, volumeMounts=[mount("notes")], **fields)

        sidecar = noting("sidecar", f"trap 'echo last' EXIT; echo sidecar; {IDLE}", restartPolicy="Always",
                         startupProbe={**run("grep sidecar /notes/order"), "periodSeconds": 1, "timeoutSeconds": 9})
        hooks = {name: run(f"echo {name} >>/notes/order") for name in ("postStart", "preStop")}
        found = self.start("order", noting("app", f"trap 'echo stop' EXIT; {IDLE}", lifecycle=hooks),
                           initContainers=[sidecar, noting("init", "echo init")],
                           volumes=[{"name": "notes", "hostPath": {"path": "/run/notes", "type": "DirectoryOrCreate"}}])
        nodes.call("DELETE", "pods/order")
        self.wait_until_gone(found)
        self.assertEqual(nodes.shell("n1", "cat /run/notes/order").split(), "sidecar init postStart preStop stop last".split())

    def test_probes_decide_on_readiness_and_restarts(self):
        def probe(path):
            return {"httpGet": {"port": 80, "path": path}, "periodSeconds": 1, "timeoutSeconds": 9}

        self.start("probes", container(f"touch ready live; httpd; echo up; {IDLE}", readinessProbe=probe("/ready"), livenessProbe=probe("/live")))
        self.exec("probes", "rm ready")
        self.assertEqual(first(nodes.until("pods/probes", lambda found: not holds(found)))["restartCount"], 0)
        self.exec("probes", "rm live")
        self.assertEqual(first(nodes.until("pods/probes", holds))["restartCount"], 1)
        self.assertEqual(nodes.get("pods/probes/log?previous=true"), "up\n")

    def test_a_pod_that_cannot_run_says_why(self):
        small = [{"name": "v", "emptyDir": {"sizeLimit": "1Ki"}}]
        rows = {
            "ImagePullBackOff": (container(image="missing:1"), {}),
            "CrashLoopBackOff": (container("exit 1"), {}),
            "CreateContainerConfigError": (container(envFrom=[{"secretRef": {"name": "missing"}}]), {}),
            "OutOfcpu": (container(resources={"requests": {"cpu": "9999"}}), {}),
            "DeadlineExceeded": (container(), {"activeDeadlineSeconds": 1}),
            "OOMKilled": (container("tail /dev/zero", resources={"limits": {"memory": "20Mi"}}), {}),
            "Evicted": (container(f"seq 9999 >/v/f; {IDLE}", volumeMounts=[mount("v")]), {"volumes": small}),
        }
        for reason, (failing, spec) in rows.items():
            self.start(reason.lower(), failing, until=bool, **spec)
        for reason in rows:
            nodes.until(f"pods/{reason.lower()}", lambda found: f'"reason": "{reason}"' in json.dumps(found["status"]))

    def test_a_resize_reaches_the_cgroup_without_a_restart(self):
        self.start("resize", container(resources={"requests": {"cpu": "10m"}, "limits": {"cpu": "500m"}}))
        for cpu in (700, 300):
            nodes.call("PATCH", "pods/resize/resize", {"spec": {"containers": [{"name": "c", "resources": {"limits": {"cpu": f"{cpu}m"}}}]}})
            found = nodes.until("pods/resize", lambda found: first(found)["resources"]["limits"]["cpu"] == f"{cpu}m")
            quota = self.exec("resize", "cd /sys/fs/cgroup; cat cpu.max || cat cpu/cpu.cfs_quota_us").split()[0]
            self.assertEqual((int(quota), first(found)["restartCount"]), (cpu * 100, 0))


class Volumes(Case):
    def test_an_update_reaches_a_volume_but_no_subpath(self):
        nodes.call("POST", "secrets", {"metadata": {"name": "s"}, "stringData": {"k": "old"}})
        self.start("update", container(volumeMounts=[mount("v"), mount("v", mountPath="/k", subPath="k")]),
                   volumes=[{"name": "v", "secret": {"secretName": "s"}}])
        nodes.call("PATCH", "secrets/s", {"stringData": {"k": "new"}})
        self.assertEqual(self.exec("update", "until grep -q new /v/k; do sleep 0.1; done; cat /v/k /k"), "newold")

    def test_an_image_is_a_read_only_volume(self):
        found = self.start("image", container(volumeMounts=[mount("v")]), volumes=[{"name": "v", "image": {"reference": "pause:1"}}])
        self.assertEqual(self.exec("image", "touch /v/new; ls /v"), "pause")
        nodes.call("DELETE", "pods/image")
        self.wait_until_gone(found)
        self.assertNotIn("View", nodes.shell("n1", f"{CTR} snapshots list"))

    def test_a_claim_keeps_its_data_until_it_is_deleted(self):
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        nodes.call("POST", "persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": claim})
        for name in ("writer", "reader"):
            self.start(name, container("hostname >>/v/f; cat /v/f", volumeMounts=[mount("v")]), until=in_phase("Succeeded"),
                       nodeName=None, restartPolicy="Never", securityContext={"runAsUser": 7},
                       volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
        self.assertEqual(nodes.get("pods/reader/log"), "writer\nreader\n")
        [folder] = nodes.folder.glob("n?/var/lib/kubelet/local-volumes/*")
        self.kubectl("delete", "pod/writer", "pod/reader", "pvc/data")
        wait_for("the folder to go", lambda: not folder.exists())

    def test_a_csi_volume_is_staged_published_and_given_back(self):
        if subprocess.run([SYSTEM_PYTHON, "-c", "import grpc"], capture_output=True).returncode:
            self.skipTest("SKIPPED: python3-grpcio is not installed")
        nodes.define("csi", "n1", SYSTEM_PYTHON, os.path.join(os.path.dirname(__file__), "csi_driver.py"))
        storage, size, common = "/apis/storage.k8s.io/v1", {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        for path, spec in [
            (f"{storage}/csidrivers", {"attachRequired": False}),
            ("/api/v1/persistentvolumes", {**common, "capacity": size, "csi": {"driver": "csi.test", "volumeHandle": "v"}}),
            ("persistentvolumeclaims", {**common, "resources": {"requests": size}}),
        ]:
            nodes.call("POST", path, {"metadata": {"name": "csi.test"}, "spec": spec})
        nodes.until(f"{storage}/csinodes/n1", lambda found: found["spec"]["drivers"])
        self.start("csi", container("echo kept >/v/f", volumeMounts=[mount("v")]), until=in_phase("Succeeded"), restartPolicy="Never",
                   volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "csi.test"}}])
        calls = [f"Node{verb}Volume" for verb in ("Stage", "Publish", "Unpublish", "Unstage")]
        self.assertEqual((nodes.file("csi", "log").read_text().split(), nodes.shell("n1", "cat /run/csi/f")), (calls, "kept\n"))


class Node(Case):
    def test_restarts_keep_containers_and_remove_orphans(self):
        kept, orphan = self.start("kept"), self.start("orphan")
        nodes.kill("n1")
        nodes.kill_containerd("n1")
        nodes.call("DELETE", "pods/orphan?gracePeriodSeconds=0")
        nodes.start("n1")
        self.wait_until_gone(orphan)
        nodes.kill_containerd("n1")
        self.start("later")
        self.assertEqual(self.exec("kept", "hostname"), "kept")
        self.assertEqual(nodes.get("pods/kept")["status"], kept["status"])

    def test_a_static_pod_outlives_its_mirror(self):
        nodes.shell("n1", "mkdir /run/manifests; cat >/run/manifests/static.json", input=json.dumps(pod("static")))
        before = nodes.until("pods/static-n1", holds)
        nodes.call("DELETE", "pods/static-n1")
        after = nodes.until("pods/static-n1", lambda found: holds(found) and found["metadata"]["uid"] != before["metadata"]["uid"])
        self.assertEqual(first(after), first(before))
        nodes.shell("n1", "rm -r /run/manifests")
        self.wait_until_gone({"metadata": {"uid": after["metadata"]["annotations"]["kubernetes.io/config.mirror"]}})
        nodes.until("pods?fieldSelector=metadata.name=static-n1", lambda found: not found["items"])

    def test_a_shutdown_fails_the_pods(self):
        self.start("shutdown", nodeName="n2")
        subprocess.run(["kill", "-s", "PWR", str(nodes.pid("n2"))], check=True)
        wait_for("the agent to end", lambda: not nodes.pid("n2"))
        found = nodes.get("pods/shutdown")
        nodes.start("n2")
        self.assertEqual((found["status"]["phase"], holds(found, "DisruptionTarget")), ("Failed", True))
        nodes.until("/api/v1/nodes/n2", holds)

    def test_a_node_joins_by_token(self):
        nodes.shell("lan", f"cp {nodes.folder}/authority/ca.key {nodes.folder}/m1/tls")
        nodes.restart("m1", list)
        nodes.until("/readyz", bool)
        token = json.loads(nodes.shell("lan", f"{BINARY} cluster add-node -o json"))["token"]
        for wrong, error in [(token[:24] + "0" * 64, "another cluster"), ("0" * 6 + token[6:], "Unauthorized")]:
            with self.assertRaisesRegex(RuntimeError, error):
                nodes.shell("n2", f"{BINARY} agent --api={LAN}:6443 --token={wrong}")
        flags = [f"--token={token}", "--rotate-server-certificates"]
        nodes.restart("n2", lambda command: [word for word in command if not word.startswith(("--ca", "--tls-dir", "--node"))] + flags)
        self.start("joined", nodeName="n2")
        serving = "/apis/certificates.k8s.io/v1/certificatesigningrequests?fieldSelector=spec.signerName=kubernetes.io/kubelet-serving"
        self.kubectl("certificate", "approve", nodes.until(serving, lambda found: found["items"])["items"][0]["metadata"]["name"])
        curl = f"curl -s --cacert {nodes.folder}/trust/ca.crt https://{NODES['n2']}:10250 || true"
        wait_for("a certificate of the cluster", lambda: nodes.shell("lan", curl) == "Unauthorized", pause=1)
        nodes.shell("lan", f"{BINARY} cluster remove-node n2")
        self.assertNotIn("n2", self.kubectl("get", "nodes"))
        nodes.restart("n2", list)
        nodes.until("/api/v1/nodes?fieldSelector=metadata.name=n2", lambda found: found["items"] and holds(found["items"][0]))

    def test_the_port_of_a_node_drops_a_revoked_certificate(self):
        self.start("followed", container(f"echo begun; {IDLE}"), nodeName="n1")
        jane = nodes.folder / "jane"
        nodes.shell("lan", f"{BINARY} certs client --authority={nodes.folder}/authority --user=jane --group=system:masters --out={jane}")
        curl = f"curl -skN --cert {jane}/jane.crt --key {jane}/jane.key https://{NODES['n1']}:10250"
        follow = nodes.inside("lan", *f"{curl}/containerLogs/default/followed/c?follow=true".split())
        with subprocess.Popen(follow, stdout=subprocess.PIPE, env=nodes.variables) as log:
            self.assertEqual(log.stdout.readline(), b"begun\n")
            nodes.shell("lan", f"{BINARY} certs revoke {jane}/jane.crt")
            wait_for("the end of the log", lambda: log.poll() is not None, 20)
        self.assertEqual(nodes.shell("lan", f"{curl}/healthz"), "Unauthorized")

    def test_a_local_cluster_runs_containers_and_leaves_none(self):
        folder = nodes.folder / "local"
        local = f"{BINARY} local --dir {folder}"
        # On the last machine that is no node yet, in a network of its own.
        script = f"""ip link set lo up; export KUBECONFIG={folder}/kubeconfig; trap '{local} reset' EXIT
            {local} up --masters 1 --containers
            kubectl run real --image=localhost/trireme/pause:1
            kubectl wait pod/real --for=condition=Ready --timeout=90s
            kubectl get pod/real -o jsonpath={{..containerID}}"""
        self.assertIn("containerd://", nodes.shell("lan", "unshare --net sh -e", input=script))
        self.assertNotRegex(nodes.shell("lan", "ps -e; cat /proc/mounts"), f" pause\n| containerd\n|{folder}")
        self.assertFalse(folder.exists())
