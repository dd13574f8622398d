"""Pods on a real containerd, as their users see them."""

import base64
import json
import os
import pty
import re
import shlex
import shutil
import signal
import subprocess
import sys
import termios
import time
import unittest
from pathlib import Path

import images
from cluster import BINARY, LAN, NODES, REGISTRY_PORT, wait_for
from node_api import CTR, IDLE, Nodes, container, holds, pod
from registry import LOGIN
from runtimes import chosen, needs_containerd

SPDY = {"KUBECTL_REMOTE_COMMAND_WEBSOCKETS": "false", "KUBECTL_PORT_FORWARD_WEBSOCKETS": "false"}
SYSTEM_PYTHON = "/usr/bin/python3"
STORAGE = "/apis/storage.k8s.io/v1"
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
    if not shutil.which("kubectl"):
        raise unittest.SkipTest("kubectl is not installed")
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
        self.assertEqual([link for link in var.glob("log/containers/*") if uid in os.readlink(link)], [])

    def wait_for_event(self, name, pattern):
        """Waits for an event of a pod that matches, as `FIELD_PATH REASON: MESSAGE`."""
        def shown(event):
            return f"{event['involvedObject'].get('fieldPath', '')} {event['reason']}: {event['message']}"

        nodes.until(f"events?fieldSelector=involvedObject.name={name}", lambda found: any(re.search(pattern, shown(it)) for it in found["items"]))

    def csi_driver(self, node_id, *capabilities):
        """Starts the driver `csi.test` on n1, and waits until it is registered."""
        if subprocess.run([SYSTEM_PYTHON, "-c", "import grpc"], capture_output=True).returncode:
            self.skipTest("python3-grpcio is not installed")
        nodes.kill("csi")
        nodes.define("csi", "n1", SYSTEM_PYTHON, Path(__file__).with_name("csi_driver.py"), node_id, *capabilities)
        nodes.until(f"{STORAGE}/csinodes/n1", lambda found: [it["nodeID"] for it in found["spec"]["drivers"] or []] == [node_id])

    def csi_settings(self, **spec):
        nodes.call("POST", f"{STORAGE}/csidrivers", {"metadata": {"name": "csi.test"}, "spec": {"attachRequired": False, **spec}})
        self.addCleanup(nodes.call, "DELETE", f"{STORAGE}/csidrivers/csi.test")

    def csi_volume(self, name, exists=True):
        """Creates a volume and its claim. Returns the fields of a container and of a pod that mount it at /v."""
        size, common = {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        nodes.shell("n1", f"mkdir -p /run/csi/{name if exists else ''}")
        source = {"capacity": size, "csi": {"driver": "csi.test", "volumeHandle": name}}
        nodes.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"pv-{name}"}, "spec": {**common, **source}})
        wanted = {"resources": {"requests": size}, "volumeName": f"pv-{name}"}
        nodes.call("POST", "persistentvolumeclaims", {"metadata": {"name": name}, "spec": {**common, **wanted}})
        return {"volumeMounts": [mount("v")]}, {"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}]}

    def csi_calls(self, volume, method=""):
        lines = [json.loads(line) for line in nodes.file("csi", "log").read_text().splitlines() if line.startswith("{")]
        return [call for call in lines if call["1"] == volume and call["method"].startswith(f"Node{method}")]


class Kubectl(Case):
    def test_run_port_forward_curl(self):
        self.kubectl("run", "web", "--image=nginx")
        address = nodes.until("pods/web", holds)["status"]["podIP"]
        wait_for("nginx to listen", lambda: nodes.shell("n1", f"curl -sm 5 {address} || true"))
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
            wait_for("the rotation", lambda: len(list(nodes.folder.glob("n1/var/log/pods/default_logs_*/c/*"))) >= 2)
            nodes.kubectl("exec", "logs", "--", "touch", "/go")
            self.assertEqual([int(line) for line in log.read().split()], [*range(1, 5001), 1])

    def test_the_web_page_shows_a_log_also_from_before_a_restart(self) -> None:
        if not shutil.which("chromium"):
            self.skipTest("chromium is not installed")
        script = f"if [ -e /v/ran ]; then echo second run; {IDLE}; else touch /v/ran; echo first run; exit 1; fi"
        self.start("twice", container(script, volumeMounts=[mount("v")]), volumes=[{"name": "v", "emptyDir": {}}],
                   until=lambda found: first(found)["restartCount"] == 1 and holds(found))
        nodes.define("page", "lan", "kubectl", "proxy", "--port=8001")
        self.addCleanup(nodes.kill, "page")

        def shows(query: str, log: str) -> bool:
            options = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--virtual-time-budget=3000"]
            address = f"http://127.0.0.1:8001/ui/#/o/core/v1/pods/default/twice{query}"
            command = nodes.inside("lan", "chromium", *options, f"--user-data-dir={nodes.folder}/browser", "--dump-dom", address)
            page = subprocess.run(command, env=nodes.variables, capture_output=True, text=True, timeout=120).stdout
            return re.findall(r'<pre class="log"[^>]*>([^<]*)', page) == [log]

        wait_for("the log", lambda: shows("", "second run\n"))
        wait_for("the log before the restart", lambda: shows("?previous=true", "first run\n"))

    def test_a_collector_finds_a_log_by_its_link(self):
        found = self.start("linked", container(f"echo hello; {IDLE}"))
        link = f"/var/log/containers/linked_default_c-{first(found)['containerID'].split('//')[1]}.log"
        wait_for("its line", lambda: nodes.shell("n1", f"cat {link}").endswith("stdout F hello\n"))
        nodes.call("DELETE", "pods/linked")
        self.wait_until_gone(found)

    def test_top_works_and_statistics_need_a_permission(self):
        self.start("top", container(f"x=$(seq 500000); {IDLE}"))
        wait_for("its megabytes", lambda: re.search(r"top +\d+m +[1-9]\d*Mi", nodes.kubectl("top", "pods", text=True).stdout))
        window = nodes.get("/apis/metrics.k8s.io/v1beta1/namespaces/default/pods/top")["window"]
        self.assertTrue(1 <= float(window.removesuffix("s")) <= 80, window)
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

    def test_a_sidecar_is_told_to_drain_while_the_application_ends(self):
        shared = {"volumeMounts": [mount("v")]}
        sidecar = container(name="proxy", restartPolicy="Always", lifecycle={"preStop": run("echo once >>/v/draining")}, **shared)
        app = container("trap 'until [ -e /v/draining ]; do sleep 0.1; done; exit' TERM; touch /v/up; sleep 9999 & wait", **shared)
        found = self.start("drain", app, initContainers=[sidecar], terminationGracePeriodSeconds=900,
                           volumes=[{"name": "v", "hostPath": {"path": "/run/drain", "type": "DirectoryOrCreate"}}])
        wait_for("its trap", (nodes.folder / "n1/run/drain/up").exists)
        nodes.call("DELETE", "pods/drain")
        self.wait_until_gone(found)
        self.assertEqual(nodes.shell("n1", "cat /run/drain/draining"), "once\n")

    def test_https_probes_take_the_servers_that_go_takes(self):
        folder = nodes.folder / "n1/run/tls"
        folder.mkdir()
        for name, key in {"rsa": "rsa:2048", "short": "rsa:1024", "p256": "ec -pkeyopt ec_paramgen_curve:P-256", "p521": "ec -pkeyopt ec_paramgen_curve:P-521"}.items():
            # Without extensions, OpenSSL before 3.2 writes a certificate of version 1.
            nodes.shell("n1", f"cd /run/tls; openssl req -new -nodes -subj /CN=x -newkey {key} -keyout {name}.key -out request; openssl x509 -req -in request -signkey {name}.key -out {name}.crt")
        old = "ssl_protocols TLSv1.2; ssl_ciphers"
        servers = [("rsa", ""), ("short", ""), ("p521", ""), ("rsa", f"{old} ECDHE-RSA-AES128-SHA;"), ("p256", f"{old} ECDHE-ECDSA-AES256-SHA;")]
        blocks = "".join(f"server {{ listen {port} ssl; ssl_certificate /v/{key}.crt; ssl_certificate_key /v/{key}.key; {more} return 200; }}"
                         for port, (key, more) in enumerate(servers, 8441))
        (folder / "nginx.conf").write_text(f"pid /run/pid; events {{}} http {{ access_log off; ssl_protocols TLSv1.2 TLSv1.3; ssl_ciphers DEFAULT:@SECLEVEL=1; {blocks} }}")
        probed = [container(name=f"p{port}", readinessProbe={"httpGet": {"scheme": "HTTPS", "port": port}, "periodSeconds": 1, "timeoutSeconds": 9})
                  for port, _ in enumerate(servers, 8441)]
        server = container(image="nginx:1", command=["nginx", "-e", "stderr", "-c", "/v/nginx.conf", "-g", "daemon off;"], volumeMounts=[mount("v")])
        self.start("https", server, *probed, volumes=[{"name": "v", "hostPath": {"path": "/run/tls"}}])

    def test_a_probe_that_cannot_run_has_an_event_and_restarts_nothing(self):
        self.start("unknown", container(livenessProbe={"exec": {"command": ["missing"]}, "periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 1}))
        self.wait_for_event("unknown", r"spec.containers\{c\} Unhealthy: Liveness probe errored and resulted in unknown state: .*not found")
        self.assertEqual(first(nodes.get("pods/unknown"))["restartCount"], 0)

    @needs_containerd
    def test_a_sandbox_with_a_torn_network_result_is_replaced(self):
        uid = self.start("torn")["metadata"]["uid"]
        sandbox = nodes.shell("n1", f"""{CTR} containers list -q 'labels."io.kubernetes.pod.uid"=={uid},labels."io.cri-containerd.kind"==sandbox'""").strip()
        nodes.shell("n1", f"ls /var/lib/cni/results/*{sandbox}* | xargs truncate -s0; {CTR} tasks kill -s KILL {sandbox}")
        nodes.until("pods/torn", lambda found: holds(found) and first(found)["restartCount"] == 1)

    def test_a_pod_gets_the_servers_behind_the_machines_stub(self):
        nodes.shell("n1", """mkdir -p /run/systemd/resolve; cd /run/systemd/resolve; cat /etc/resolv.conf >resolv.conf
            echo nameserver 127.0.0.53 >stub; mount --bind stub /etc/resolv.conf""")
        self.addCleanup(nodes.shell, "n1", "umount /etc/resolv.conf; rm -r /run/systemd/resolve")
        self.start("stub", dnsPolicy="Default")
        self.assertEqual(self.exec("stub", "cat /etc/resolv.conf"), f"nameserver {LAN}")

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
            "InvalidImageName": (container(image="Team/App:1"), {}),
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

    def test_a_pod_that_was_resized_while_its_agent_was_down_gets_its_limit(self):
        self.start("resized", nodeName="n1", resources={"requests": {"cpu": "10m"}, "limits": {"cpu": "500m"}})
        nodes.kill("n1")
        nodes.call("PATCH", "pods/resized/resize", {"spec": {"resources": {"limits": {"cpu": "700m"}}}})
        nodes.start("n1")
        nodes.until("pods/resized", lambda found: found["status"]["resources"]["limits"]["cpu"] == "700m")
        self.assertEqual(self.exec("resized", "cd /sys/fs/cgroup; cat cpu.max || cat cpu/cpu.cfs_quota_us").split()[0], "70000")


class Volumes(Case):
    def test_an_update_reaches_a_volume_but_no_subpath(self):
        nodes.call("POST", "secrets", {"metadata": {"name": "s"}, "stringData": {"k": "old"}})
        self.start("update", container(volumeMounts=[mount("v"), mount("v", mountPath="/k", subPath="k")]),
                   volumes=[{"name": "v", "secret": {"secretName": "s"}}])
        nodes.call("PATCH", "secrets/s", {"stringData": {"k": "new"}})
        self.assertEqual(self.exec("update", "until grep -q new /v/k; do sleep 0.1; done; cat /v/k /k"), "newold")

    def test_mounts_nest_in_volumes_from_the_api(self):
        nodes.call("POST", "configmaps", {"metadata": {"name": "outer"}, "data": {"a": "1", "tls": "hidden"}})
        nodes.call("POST", "secrets", {"metadata": {"name": "inner"}, "stringData": {"b": "2"}})
        token = "/var/run/secrets/kubernetes.io/serviceaccount"
        mounts = [mount("outer"), mount("inner", mountPath="/outer/tls"), mount("inner", mountPath="/outer/file", subPath="b"),
                  mount("scratch", mountPath="/outer/tls/x/y"), mount("inner", mountPath=f"{token}/more")]
        self.start("nested", container(volumeMounts=mounts), volumes=[
            {"name": "outer", "configMap": {"name": "outer"}}, {"name": "inner", "secret": {"secretName": "inner"}}, {"name": "scratch", "emptyDir": {}}])
        nodes.call("PATCH", "configmaps/outer", {"data": {"a": "3"}})
        script = f"cd /outer; until grep -q 3 a; do sleep 0.1; done; echo 4 >tls/x/y/f; cat a tls/b file {token}/more/b tls/x/y/f"
        self.assertEqual(self.exec("nested", script), "32224")

    def test_a_volume_is_set_up_when_a_container_mounts_it(self):
        found = self.start("unused", volumes=[{"name": "missing", "secret": {"secretName": "missing"}}, {"name": "late", "emptyDir": {}}])
        nodes.call("PATCH", "pods/unused/ephemeralcontainers", {"spec": {"ephemeralContainers": [container("echo it >/late/f", "e", volumeMounts=[mount("late")])]}})
        wait_for("its file", (nodes.folder / f"n1/var/lib/kubelet/pods/{found['metadata']['uid']}/volumes/kubernetes.io~empty-dir/late/f").exists)

    def test_a_file_system_that_hangs_holds_up_no_other_pod_and_no_deletion(self):
        # Nobody answers for it, as for NFS without its server.
        nodes.define("hung", "n1", "sh", "-ec", """mkdir /run/hung; exec 3<>/dev/fuse
            mount -ict fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung /run/hung; exec sleep 9999""")
        self.addCleanup(nodes.kill, "hung")
        wait_for("the mount", lambda: "/run/hung" in nodes.shell("n1", "cat /proc/self/mounts"))
        kinds = [("Directory", mount("v")), ("", mount("v", subPath="a")), ("", mount("v", mountPath="/api/v"))]
        # The agent has a thread for each processor.
        stuck = [self.start(f"hung-{n}", container(volumeMounts=[own, mount("api")]), until=lambda found: found["status"]["startTime"],
                            volumes=[{"name": "v", "hostPath": {"path": "/run/hung", "type": kind}}, {"name": "api", "downwardAPI": {}}])
                 for n, (kind, own) in enumerate(kinds * min(os.cpu_count(), 4))]
        self.start("beside")
        for found in stuck:
            nodes.call("DELETE", f"pods/{found['metadata']['name']}")
        for found in stuck:
            self.wait_until_gone(found)

    def test_a_token_belongs_to_the_pods_user_and_group(self):
        script = "cd /var/run/secrets/kubernetes.io/serviceaccount; stat -Lc '%a %u %g' token ca.crt ..data ."
        for name, security, expected in [
            ("user", {"runAsUser": 7}, ["600 7 0", "644 0 0", "755 0 0", "1777 0 0"]),
            ("group", {"runAsUser": 7, "fsGroup": 8}, ["640 7 8", "644 0 8", "2755 0 8", "3777 0 8"]),
        ]:
            self.start(name, securityContext=security)
            self.assertEqual(self.exec(name, script).splitlines(), expected)

    def test_a_local_volume_is_in_the_pods_folder_and_outlives_it(self):
        size, common = {"storage": "1Mi"}, {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        here = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
        nodes.shell("n1", "mkdir -p /var/lib/disk/real; ln -s /var/lib/disk/real /var/lib/disk/link; ln -s real /var/lib/disk/near")
        nodes.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": "disk"}, "spec": {**common, "capacity": size, "local": {"path": "/var/lib/disk"}, "nodeAffinity": here}})
        nodes.call("POST", "persistentvolumeclaims", {"metadata": {"name": "disk"}, "spec": {**common, "resources": {"requests": size}, "volumeName": "disk"}})
        found = self.start("local", container(volumeMounts=[mount("v", subPath="near"), mount("host", subPath="link")]), volumes=[
            {"name": "v", "persistentVolumeClaim": {"claimName": "disk"}}, {"name": "host", "hostPath": {"path": "/var/lib/disk"}}])
        self.assertEqual(self.exec("local", "echo kept >/v/f; cat /host/f"), "kept")
        nodes.shell("n1", f"cat /var/lib/kubelet/pods/{found['metadata']['uid']}/volumes/kubernetes.io~local-volume/disk/real/f")
        nodes.call("DELETE", "pods/local")
        self.wait_until_gone(found)
        self.assertEqual(nodes.shell("n1", "cat /var/lib/disk/real/f"), "kept\n")

    def test_an_image_is_a_read_only_volume(self):
        found = self.start("image", container(volumeMounts=[mount("v")]), volumes=[{"name": "v", "image": {"reference": "pause:1"}}])
        self.assertEqual(self.exec("image", "touch /v/new; ls /v"), "pause")
        nodes.call("DELETE", "pods/image")
        self.wait_until_gone(found)
        if chosen() != "crio":
            self.assertNotIn("View", nodes.shell("n1", f"{CTR} snapshots list"))

    @needs_containerd
    def test_a_retry_protects_the_view_of_an_image_from_garbage_collection(self) -> None:
        waiting = container("until [ -e /go ]; do sleep 0.1; done", name="init", volumeMounts=[mount("v")])
        found = self.start("view", container(volumeMounts=[mount("v")]), initContainers=[waiting],
                           volumes=[{"name": "v", "image": {"reference": "pause:1"}}],
                           until=lambda found: any("running" in it["state"] for it in found["status"].get("initContainerStatuses", [])))
        view = f"/var/lib/kubelet/pods/{found['metadata']['uid']}/image-volumes/v"
        if view not in nodes.shell("n1", f"{CTR} snapshots list"):
            self.skipTest("this containerd mounts image volumes itself")
        # As after an attempt that has mounted the view, and failed to label it.
        nodes.shell("n1", f"{CTR} snapshots label {view} containerd.io/gc.root=")
        self.assertNotIn("gc.root", nodes.shell("n1", f"{CTR} snapshots info {view}"))
        nodes.kubectl("exec", "view", "-c", "init", "--", "touch", "/go")
        nodes.until("pods/view", holds)
        self.assertIn("gc.root", nodes.shell("n1", f"{CTR} snapshots info {view}"))
        nodes.call("DELETE", "pods/view")
        self.wait_until_gone(found)

    def expire(self, node, note, time):
        """Backdates a volume's deletion until the agent has acted: the provisioner writes the time anew with each try to free the volume."""
        def is_gone():
            written = nodes.get(node)["metadata"]["annotations"].get(note)
            if written not in (None, time):
                nodes.call("PATCH", node, {"metadata": {"annotations": {note: time}}})
            return written is None
        wait_for(f"{note} to go", is_gone, 90, pause=0.2)

    def test_a_claim_keeps_its_data_until_it_is_deleted(self):
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        nodes.call("POST", "persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": claim})
        self.start("binder", container("true"), until=in_phase("Succeeded"), nodeName=None, restartPolicy="Never",
                   volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
        for name in ("writer", "reader"):
            self.start(name, container("hostname >>/v/f; cat /v/f", volumeMounts=[mount("v")]), until=in_phase("Succeeded"),
                       nodeName=None, restartPolicy="Never", securityContext={"runAsUser": 7},
                       volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
        self.assertEqual(nodes.get("pods/reader/log"), "writer\nreader\n")
        [folder] = nodes.folder.glob("n?/var/lib/kubelet/local-volumes/*")
        nodes.until(f"/api/v1/persistentvolumes/{folder.name}", lambda found: found["metadata"]["annotations"]["trireme.io/mounted"] == "true")
        away = folder.rename(folder.with_name("away"))
        (away / "f").chmod(0o600)
        self.start("late", container("cat /v/f", volumeMounts=[mount("v")]), nodeName=None, restartPolicy="Never",
                   securityContext={"runAsUser": 8, "fsGroup": 9},
                   until=lambda found: "Creating the directory releases" in str(found["status"]),
                   volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
        away.rename(folder)
        nodes.until("pods/late", in_phase("Succeeded"))
        self.kubectl("delete", "pod/binder", "pod/writer", "pod/reader", "pod/late", "pvc/data")
        node, note = f"/api/v1/nodes/{folder.relative_to(nodes.folder).parts[0]}", f"released.trireme.io/{folder.name}"
        nodes.until(node, lambda found: note in found["metadata"]["annotations"])
        self.assertTrue(folder.exists())
        # The day for which it is kept is over.
        self.expire(node, note, "2020-01-01T00:00:00Z")
        self.assertFalse(folder.exists())

    def test_only_a_pod_that_has_mounted_a_claim_keeps_its_group(self) -> None:
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        nodes.call("POST", "persistentvolumeclaims", {"metadata": {"name": "shared"}, "spec": claim})
        volume = {"name": "v", "persistentVolumeClaim": {"claimName": "shared"}}
        self.start("stuck", container(volumeMounts=[mount("v"), mount("w")]), nodeName=None,
                   volumes=[volume, {"name": "w", "configMap": {"name": "misspelled"}}],
                   until=lambda found: "misspelled" in str(found["status"]))
        for group in (8, 9):
            self.start(f"group-{group}", container(volumeMounts=[mount("v")]), nodeName=None, volumes=[volume],
                       securityContext={"fsGroup": group})
            self.assertEqual(self.exec(f"group-{group}", "stat -c %g /v"), "8")

        [folder] = nodes.folder.glob("n?/var/lib/kubelet/local-volumes/*")
        self.kubectl("delete", "pod/stuck", "pod/group-8", "pod/group-9", "pvc/shared")
        node, note = f"/api/v1/nodes/{folder.relative_to(nodes.folder).parts[0]}", f"released.trireme.io/{folder.name}"
        nodes.until(node, lambda found: note in found["metadata"]["annotations"])
        self.expire(node, note, "2020-01-01T00:00:00Z")

    def test_a_deleted_volume_stays_while_a_pod_mounts_it(self) -> None:
        folder = "/var/lib/kubelet/local-volumes/pvc-rescued"
        # By a link, so that only the mount table tells.
        nodes.shell("n1", f"mkdir -p {folder}; echo rows >{folder}/f; ln -s {folder} /var/lib/rescued")
        self.addCleanup(nodes.shell, "n1", f"rm -rf {folder} /var/lib/rescued")
        volume = {"name": "v", "hostPath": {"path": "/var/lib/rescued"}}
        self.start("rescued", container(volumeMounts=[mount("v")]), nodeName="n1", volumes=[volume])
        note = "released.trireme.io/pvc-rescued"
        nodes.call("PATCH", "/api/v1/nodes/n1", {"metadata": {"annotations": {note: "2020-01-01T00:00:00Z"}}})
        nodes.until("/api/v1/nodes/n1", lambda found: note not in found["metadata"]["annotations"])
        self.assertEqual(self.exec("rescued", "cat /v/f"), "rows")

    def test_undo_brings_a_namespace_back_with_the_data_of_its_claim(self):
        def remove():
            self.kubectl("delete", "namespace", "shop")
            [folder] = nodes.folder.glob("n?/var/lib/kubelet/local-volumes/*")
            node, note = f"/api/v1/nodes/{folder.relative_to(nodes.folder).parts[0]}", f"released.trireme.io/{folder.name}"
            nodes.until(node, lambda found: note in found["metadata"]["annotations"])
            # The volume goes after the note is written.
            nodes.until(f"/api/v1/persistentvolumes?fieldSelector=metadata.name={folder.name}", lambda found: not found["items"])
            return folder, node, note

        labels, db = {"app": "db"}, "/api/v1/namespaces/shop/pods/db-0"
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        redis = {"name": "redis", "image": "redis:1", "args": ["--dir", "/v", "--appendonly", "yes", "--appendfsync", "always"],
                 "volumeMounts": [mount("v")], "readinessProbe": {"exec": {"command": ["redis-cli", "-e", "ping"]}, "periodSeconds": 1}}
        spec = {"containers": [redis], "terminationGracePeriodSeconds": 0}
        images.build("redis")
        self.kubectl("create", "namespace", "shop")
        nodes.call("POST", "/apis/apps/v1/namespaces/shop/statefulsets", {"metadata": {"name": "db"}, "spec": {
            "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec},
            "volumeClaimTemplates": [{"metadata": {"name": "v"}, "spec": claim}]}})
        self.kubectl("-n", "shop", "rollout", "status", "statefulset/db")
        self.kubectl("-n", "shop", "exec", "db-0", "--", "redis-cli", "rpush", "orders", "apples", "pears")
        folder, node, note = remove()

        self.assertNotIn("Not undone", nodes.shell("lan", f"{BINARY} undo namespace/shop --yes"))
        self.kubectl("-n", "shop", "rollout", "status", "statefulset/db")
        nodes.until(db, holds)
        self.assertEqual(self.kubectl("-n", "shop", "exec", "db-0", "--", "redis-cli", "lrange", "orders", "0", "-1"), "apples\npears\n")
        nodes.until(node, lambda found: note not in found["metadata"]["annotations"])

        def check_undo(name: str) -> None:
            self.assertIn("Done, and checked", nodes.shell("lan", f"{BINARY} undo -n shop {name} --yes"))
            self.kubectl("-n", "shop", "rollout", "status", "statefulset/db")
            nodes.until(db, holds)
            rows = self.kubectl("-n", "shop", "exec", "db-0", "--", "redis-cli", "lrange", "orders", "0", "-1")
            self.assertEqual(rows, "apples\npears\n")

        for name in ("pvc/v-db-0", f"pv/{folder.name}"):
            self.kubectl("-n", "shop", "delete", name, "--wait=false")
            check_undo(name)
        # A robot prunes the namespace, and creates it again.
        since = nodes.get("/api/v1/namespaces")["metadata"]["resourceVersion"]
        for verb in ("delete", "create"):
            self.kubectl("--as=flux", "--as-group=system:masters", verb, "namespace", "shop")
        check_undo(f"--user flux --since {since}")
        nodes.until(node, lambda found: note not in found["metadata"]["annotations"])
        # The claim goes with the pod, and the database starts on an empty volume before anybody thinks of an undo.
        scaled = {"replicas": 0, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}
        self.kubectl("-n", "shop", "patch", "sts/db", "-p", json.dumps({"spec": scaled}))
        nodes.until("/api/v1/namespaces/shop/persistentvolumeclaims", lambda found: not found["items"])
        nodes.until(node, lambda found: note in found["metadata"]["annotations"])
        self.kubectl("-n", "shop", "scale", "sts/db", "--replicas=1")
        self.kubectl("-n", "shop", "rollout", "status", "statefulset/db")
        [newer] = set(nodes.folder.glob("n?/var/lib/kubelet/local-volumes/*")) - {folder}
        replaced = nodes.get(db)["metadata"]["uid"]
        check_undo("pvc/v-db-0")
        nodes.until(node, lambda found: note not in found["metadata"]["annotations"])
        # It leaves the API at once, and writes to its volume while it stops.
        wait_for("the replaced pod to go", lambda: not any((nodes.folder / it / "var/lib/kubelet/pods" / replaced).exists() for it in NODES))
        self.kubectl("delete", f"pv/{newer.name}")
        self.assertTrue(any(newer.iterdir()))
        shutil.rmtree(newer)

        remove()
        backup = shutil.copytree(folder, folder.parent.with_name("restored"))
        self.expire(node, note, "")
        self.assertFalse(folder.exists())
        self.assertIn("no longer has its data", nodes.shell("lan", f"{BINARY} undo namespace/shop --dry-run"))
        # The volume returns, and its pod waits for the backup.
        self.assertRegex(nodes.shell("lan", f"{BINARY} undo namespace/shop --yes"), rf"no longer has its data.*/local-volumes/{folder.name}")
        nodes.until(db, lambda found: "Creating the directory releases" in str(found["status"]))
        self.assertFalse(folder.exists())
        backup.rename(folder)
        nodes.until(db, holds)
        self.assertEqual(self.kubectl("-n", "shop", "exec", "db-0", "--", "redis-cli", "lrange", "orders", "0", "-1"), "apples\npears\n")
        remove()
        self.expire(node, note, "")


class Csi(Case):
    # Capabilities, by their numbers.
    STAGE, STATISTICS, EXPAND, MULTI_WRITER, MOUNT_GROUP = 1, 2, 3, 5, 6

    def test_a_volume_is_staged_published_and_given_back(self):
        self.csi_driver("plain", self.STAGE)
        self.csi_settings()
        mounts, volumes = self.csi_volume("plain")
        found = self.start("csi", container("echo kept >/v/f", **mounts), until=in_phase("Succeeded"), restartPolicy="Never", **volumes)
        calls = self.csi_calls("plain")
        self.assertEqual([call["method"] for call in calls], [f"Node{verb}Volume" for verb in ("Stage", "Publish", "Unpublish", "Unstage")])
        self.assertEqual(calls[1]["4"], f"/var/lib/kubelet/pods/{found['metadata']['uid']}/volumes/kubernetes.io~csi/pv-plain/mount")
        self.assertEqual(nodes.shell("n1", "cat /run/csi/plain/f"), "kept\n")

    def test_a_pod_whose_volume_never_mounted_is_deleted(self):
        self.csi_driver("lost", self.STAGE)
        self.csi_settings()
        mounts, volumes = self.csi_volume("lost", exists=False)
        found = self.start("lost", container(**mounts), until=lambda found: "no such volume" in str(found["status"]), **volumes)
        nodes.call("DELETE", "pods/lost")
        self.wait_until_gone(found)
        self.assertEqual(self.csi_calls("lost", "Unpublish"), [])

    def test_a_volume_that_is_not_given_back_keeps_no_successor_waiting(self):
        self.csi_driver("gone", self.STAGE)
        self.csi_settings()
        mounts, volumes = self.csi_volume("gone")
        earlier = self.start("same", container(**mounts), **volumes)
        nodes.shell("n1", "mv /run/csi/gone /run/csi/away")
        nodes.call("DELETE", "pods/same?gracePeriodSeconds=0")
        self.start("same")
        self.assertEqual(self.csi_calls("gone", "Unstage"), [])
        nodes.shell("n1", "mv /run/csi/away /run/csi/gone")
        self.wait_until_gone(earlier)

    def test_a_pod_goes_while_its_volume_cannot_be_unstaged(self):
        self.csi_driver("busy", self.STAGE)
        self.csi_settings()
        mounts, volumes = self.csi_volume("busy")
        nodes.shell("n1", "touch /run/csi/busy.busy")
        for name in ("busy-1", "busy-2"):
            found = self.start(name, container(**mounts), **volumes)
            nodes.call("DELETE", f"pods/{name}")
            self.wait_until_gone(found)
        staging = self.csi_calls("busy", "Stage")[0]["3"]
        self.assertIn(staging, nodes.shell("n1", "cat /proc/self/mounts"))
        nodes.shell("n1", "rm /run/csi/busy.busy")
        wait_for("the volume to be unstaged", lambda: staging not in nodes.shell("n1", "cat /proc/self/mounts"))

    def test_a_slow_volume_holds_up_no_other(self):
        self.csi_driver("slow", self.STAGE)
        self.csi_settings()
        slow, quick = self.csi_volume("slow"), self.csi_volume("quick")
        nodes.shell("n1", "touch /run/csi/slow.slow")
        self.start("slow", container(**slow[0]), until=lambda _: self.csi_calls("slow"), **slow[1])
        self.start("quick", container(**quick[0]), **quick[1])
        self.assertEqual(len(self.csi_calls("slow")), 1)
        nodes.shell("n1", "rm /run/csi/slow.slow")
        nodes.until("pods/slow", holds)

    def test_a_driver_gets_what_it_asks_for(self):
        self.csi_driver("rich", self.STAGE, self.STATISTICS, self.EXPAND, self.MULTI_WRITER, self.MOUNT_GROUP)
        self.csi_settings(requiresRepublish=True, tokenRequests=[{"audience": "vault"}], fsGroupPolicy="File")
        mounts, volumes = self.csi_volume("rich")
        self.start("rich", container(**mounts), securityContext={"fsGroup": 2000}, **volumes)
        publish = self.csi_calls("rich", "Publish")[0]
        self.assertEqual(publish["5"], "\x12\x06\x1a\x042000\x1a\x02\x08\x07", "the group, and SINGLE_NODE_MULTI_WRITER")
        self.assertRegex(publish["8"], r'(?s)serviceAccount.tokens.*\{"vault":\{.*"token":"ey')
        self.assertEqual(self.exec("rich", "stat -c %g /v"), "0", "the group is the driver's business")

        # What a resizer does once the controller has grown the volume.
        nodes.call("PATCH", "/api/v1/persistentvolumes/pv-rich", {"spec": {"capacity": {"storage": "2Mi"}}})
        pending = {"allocatedResourceStatuses": {"storage": "NodeResizePending"}, "conditions": [{"type": "FileSystemResizePending", "status": "True"}]}
        nodes.call("PATCH", "persistentvolumeclaims/rich/status", {"status": pending})
        self.kubectl("annotate", "pod", "rich", "look=now")
        status = nodes.until("persistentvolumeclaims/rich", lambda found: found["status"]["capacity"]["storage"] == "2Mi")["status"]
        self.assertNotIn("Resize", json.dumps(status))
        self.assertEqual([call["3"] for call in self.csi_calls("rich", "Expand")], ["\x08\x80\x80\x80\x01"])
        self.assertGreater(len(self.csi_calls("rich", "Publish")), 1)
        [volumes] = [it["volume"] for it in nodes.get("/api/v1/nodes/n1/proxy/stats/summary")["pods"] if it["podRef"]["name"] == "rich"]
        [usage] = [it for it in volumes if it["name"] == "v"]
        self.assertEqual((usage["pvcRef"]["name"], usage["usedBytes"], usage["capacityBytes"]), ("rich", 30, 100))

    def test_a_driver_takes_over_the_csinode_of_an_earlier_node(self):
        self.csi_driver("earlier")
        # Another Node stands for the earlier one, so that the garbage collector leaves the object.
        own, other = (nodes.get(f"/api/v1/nodes/{name}")["metadata"]["uid"] for name in ("n1", "n2"))
        owners = [{"apiVersion": "v1", "kind": "Node", "name": "n2", "uid": other}]
        self.kubectl("patch", "csinode", "n1", "--type=merge", "-p", json.dumps({"metadata": {"ownerReferences": owners}}))
        self.csi_driver("later")
        self.assertEqual([it["uid"] for it in nodes.get(f"{STORAGE}/csinodes/n1")["metadata"]["ownerReferences"]], [own])

    def test_a_driver_that_changed_while_the_agent_was_down_registers(self):
        self.csi_driver("before")
        nodes.kill("n1")
        nodes.restart("csi", lambda command: [*command[:-1], "after"])
        nodes.start("n1")
        nodes.until(f"{STORAGE}/csinodes/n1", lambda found: [it["nodeID"] for it in found["spec"]["drivers"] or []] == ["after"])


class Images(Case):
    AUTHS = {"*.example.test": {"auth": base64.b64encode(LOGIN.encode()).decode()}}

    def outcome(self, name, tag, policy="IfNotPresent", **spec):
        """How a pod fares with a private image."""
        def state(found):
            return re.search(r'"reason": "(Completed|ErrImage\w+|ImagePullBackOff)"', json.dumps(first(found)["state"]))

        private = container("true", image=f"a.example.test/private/busybox:{tag}", imagePullPolicy=policy)
        return state(self.start(name, private, until=state, restartPolicy="Never", **spec))[1].replace("ImagePullBackOff", "ErrImagePull")

    def test_a_private_image_runs_only_for_pods_with_its_login(self):
        for name in ("login", "copy"):
            config = {".dockerconfigjson": json.dumps({"auths": self.AUTHS})}
            nodes.call("POST", "secrets", {"metadata": {"name": name}, "type": "kubernetes.io/dockerconfigjson", "stringData": config})
        self.assertEqual(self.outcome("owner", "secret", imagePullSecrets=[{"name": "login"}]), "Completed")
        nodes.restart("n1", list)
        self.assertEqual(self.outcome("stranger", "secret", imagePullSecrets=[{"name": "none"}]), "ErrImagePull")
        self.assertEqual(self.outcome("never", "secret", "Never"), "ErrImageNeverPull")
        self.assertEqual(self.outcome("friend", "secret", "Never", imagePullSecrets=[{"name": "copy"}]), "Completed")
        for event in (r"^ FailedToRetrieveImagePullSecret: .*\(none\)", r"\{c\} Failed: Failed to pull image", r"\{c\} BackOff: Back-off pulling"):
            self.wait_for_event("stranger", event)

    def test_the_node_has_logins_of_its_own(self):
        config = nodes.folder / "n1/var/lib/kubelet/config.json"
        config.write_text(json.dumps({"auths": self.AUTHS}))
        self.addCleanup(config.unlink)
        self.assertEqual(self.outcome("of-node", "node"), "Completed")

    @needs_containerd
    def test_each_login_goes_to_its_own_host(self) -> None:
        mirror, private = f"{LAN}:5001", f"{LAN}:{REGISTRY_PORT}"
        nodes.define("mirror", "lan", sys.executable, Path(__file__).with_name("token_mirror.py"), *mirror.split(":"))
        self.addCleanup(nodes.kill, "mirror")
        wait_for("the mirror", lambda: mirror in nodes.shell("lan", "ss -ltn"))
        file = {"mirrors": {private: {"endpoint": [f"http://{mirror}", f"http://{private}"]}},
                "configs": {mirror: {"auth": {"username": "mirror", "password": "secret"}}, private: {"auth": self.AUTHS["*.example.test"]}}}
        secrets = "/api/v1/namespaces/kube-system/secrets"
        nodes.call("POST", secrets, {"metadata": {"name": "trireme-registries"}, "stringData": {"registries.yaml": json.dumps(file)}})
        self.addCleanup(nodes.call, "DELETE", f"{secrets}/trireme-registries")
        wrong = {".dockerconfigjson": json.dumps({"auths": {private: {"username": "pod", "password": "wrong"}}})}
        nodes.call("POST", "secrets", {"metadata": {"name": "wrong"}, "type": "kubernetes.io/dockerconfigjson", "stringData": wrong})
        wait_for("the logins", (nodes.folder / "n1/var/lib/kubelet/cluster-logins.json").exists)
        for path in ("public", "private"):
            self.start(f"mirrored-{path}", container(image=f"{private}/{path}/busybox:{path}"), imagePullSecrets=[{"name": "wrong"}])
        log = nodes.file("mirror", "log").read_text()
        self.assertRegex(log, r'/public/busybox/manifests/public.*" 200')
        self.assertEqual(set(re.findall("login=(.*?);", log)), {"mirror:secret"})

    @needs_containerd
    def test_only_a_new_image_is_synced_and_no_exit_waits_for_that(self) -> None:
        calls = nodes.folder / "n2/run/syncs"
        calls.touch()
        calls.with_name("sync").write_text('#!/bin/sh\necho "$@" >>/run/syncs; while [ -e /run/syncs ]; do sleep 1; done')
        nodes.shell("n2", "chmod +x /run/sync; mount --bind /run/sync $(command -v sync)")
        self.addCleanup(nodes.shell, "n2", "rm /run/syncs; umount --lazy $(command -v sync)")
        for name in ("pulled", "present"):
            self.start(name, container(imagePullPolicy="Always"), nodeName="n2")
            self.assertEqual(wait_for("the sync", calls.read_text), "-f /var/lib/kubelet/containerd\n")
        self.addCleanup(nodes.start, "n2")
        os.kill(nodes.pid("n2"), signal.SIGTERM)
        wait_for("the agent to exit", lambda: not nodes.pid("n2"))

    @needs_containerd
    def test_a_compressed_archive_is_imported(self) -> None:
        nodes.shell("n1", """mkdir /run/packed; cd /run/packed; tar -xf /run/trireme/pause.tar; sed -i s,trireme/pause,packed, manifest.json
            tar -czf /var/lib/packed.tar.gz *; mkdir -p /var/lib/kubelet/images; mv /var/lib/packed.tar.gz /var/lib/kubelet/images""")
        wait_for("the image", lambda: "localhost/packed:1" in nodes.shell("n1", f"{CTR} images list --quiet"), pause=0.5)

    def test_a_credential_provider_is_asked_once(self):
        folder, version = nodes.folder / "n1/run/providers", "credentialprovider.kubelet.k8s.io/v1"
        folder.mkdir()
        login = dict(zip(["username", "password"], LOGIN.split(":", 1)))
        answer = {"apiVersion": version, "kind": "CredentialProviderResponse", "cacheKeyType": "Registry", "auth": {"*.example.test": login}}
        (folder / "provider").write_text('#!/bin/sh\ncat >>"$1"; echo "$ANSWER"')
        (folder / "provider").chmod(0o755)
        provider = {"name": "provider", "apiVersion": version, "matchImages": ["*.example.test"], "defaultCacheDuration": "1h0m0s",
                    "args": ["/run/providers/asked"], "env": [{"name": "ANSWER", "value": json.dumps(answer)}]}
        (folder / "config.yaml").write_text(json.dumps({"kind": "CredentialProviderConfig", "providers": [provider]}))
        nodes.restart("n1", lambda command: [*command, *(f"--image-credential-provider-{flag}=/run/providers" for flag in ("config", "bin-dir"))])
        self.addCleanup(nodes.restart, "n1", lambda command: command[:-2])
        self.assertEqual([self.outcome(f"provided-{n}", f"provided-{n}") for n in (1, 2)], ["Completed"] * 2)
        self.assertEqual(json.loads((folder / "asked").read_text())["image"], "a.example.test/private/busybox")


class Node(Case):
    @needs_containerd
    def test_an_archive_delays_no_start_and_is_imported_once(self) -> None:
        self.start("before", nodeName="n1")
        # The import of a pipe lasts until something is written into it.
        archive = "/var/lib/kubelet/images/slow.tar"
        nodes.kill("n1")
        nodes.shell("n1", f"mkfifo {archive}; touch --date=@1 {archive}")
        self.addCleanup(nodes.shell, "n1", f"rm {archive}")
        nodes.start("n1")
        self.start("beside", nodeName="n1")
        self.start("packed", container(image="localhost/slow:1", imagePullPolicy="Never", command=None), nodeName="n1", until=bool)
        self.wait_for_event("packed", "WaitingForImport")
        nodes.shell("n1", f"""mkdir /run/slow; cd /run/slow; tar -xf /run/trireme/pause.tar; sed -i s,trireme/pause,slow, manifest.json
            tar -cf ../slow.tar *; ln {archive} /var/lib/slow; mkfifo /var/lib/same; touch --date=@1 /var/lib/same
            mv /var/lib/same {archive}; cat ../slow.tar >/var/lib/slow""")
        nodes.until("pods/packed", holds)

        nodes.kill("n1")
        nodes.start("n1")
        self.start("absent", container(image="localhost/absent:1", imagePullPolicy="Never"), nodeName="n1", until=bool)
        self.wait_for_event("absent", "ErrImageNeverPull")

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

    @needs_containerd
    def test_an_exit_is_seen_by_its_event_after_containerd_has_restarted(self):
        def relists():
            metrics = self.kubectl("get", "--raw", "/api/v1/nodes/n1/proxy/metrics")
            return int(re.search(r"^kubelet_pleg_relist_duration_seconds_count (\d+)", metrics, re.MULTILINE)[1])

        def is_resting():
            before = relists()
            time.sleep(2)
            return relists() == before

        self.start("ending", container("until [ -e /end ]; do sleep 0.1; done"), restartPolicy="Never")
        nodes.kill_containerd("n1")
        # The pauses double, so the one after this is longer than the wait for the exit.
        wait_for("a pause of the relist", is_resting)
        before = relists()
        wait_for("the next relist", lambda: relists() > before)
        nodes.kubectl("exec", "ending", "--", "touch", "/end")
        nodes.until("pods/ending", in_phase("Succeeded"), 5)

    @needs_containerd
    def test_a_full_disk_takes_finished_containers_before_running_pods(self):
        def renew(script):
            nodes.kill("n2")
            nodes.shell("n2", f"{shlex.join(json.loads(nodes.file('n2', 'json').read_text())[1:])} --cleanup; {script}")
            nodes.restart("n2", list)

        nodes.restart("n2", lambda command: [*command, "--eviction-pressure-transition-seconds=0"])
        renew("cd /var/lib; cp -a kubelet /run/kubelet; rm -rf /run/kubelet/containerd; mount -t tmpfs -o size=200m disk kubelet; mv /run/kubelet/* kubelet")
        self.addCleanup(renew, "umount -l /var/lib/kubelet")
        self.start("serving", nodeName="n2", terminationGracePeriodSeconds=0)
        free = lambda: int(nodes.shell("n2", "df -m --output=avail /var/lib/kubelet").split()[1])
        self.start("finished", container(f"dd if=/dev/zero of=/result bs=1M count={free() - 30}"),
                   until=in_phase("Succeeded"), nodeName="n2", restartPolicy="Never")
        nodes.shell("n2", "head -c 25M /dev/zero >/var/lib/kubelet/other")
        wait_for("room", lambda: free() > 100, pause=1)
        self.assertEqual([nodes.get(f"pods/{name}")["status"]["phase"] for name in ("serving", "finished")], ["Running", "Succeeded"])
        nodes.until("/api/v1/nodes/n2", lambda found: not holds(found, "DiskPressure") and not found["spec"].get("taints"))

    @needs_containerd
    def test_the_log_of_containerd_is_bounded(self) -> None:
        log = nodes.folder / "n1/var/lib/kubelet/containerd.log"
        with open(log, "ab", buffering=0) as writer:
            writer.write(b"early\n" * 50_000 + b"the last line\n")
            wait_for("the rotation", lambda: log.stat().st_size < 100 << 10)
            writer.write(b"the next line\n")
        old = log.with_suffix(".log.1").read_bytes()
        self.assertEqual((len(old), b"the last line" in old), (100 << 10, True))
        self.assertIn(b"the next line", log.read_bytes())

    def test_huge_pages_are_off_for_trireme_but_not_for_pods(self) -> None:
        self.start("huge-pages")
        self.assertIn(self.exec("huge-pages", "grep THP_enabled /proc/1/status"), Path("/proc/self/status").read_text())
        for process in ("m1", "n1"):
            self.assertIn("THP_enabled:\t0", Path(f"/proc/{nodes.pid(process)}/status").read_text())

    def test_a_new_certificate_opens_a_new_tunnel_and_the_old_one_drains(self) -> None:
        def tunnels() -> int:
            return len(re.findall(r"it is monitored.*n1", nodes.file("m1", "log").read_text()))

        before = tunnels()
        nodes.restart("n1", list)
        wait_for("the first tunnel", lambda: tunnels() > before)
        self.start("streaming")
        command = nodes.inside("lan", "kubectl", "exec", "-i", "streaming", "--", "sh", "-c", "echo begun; cat")
        with subprocess.Popen(command, env=nodes.variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as stream:
            assert stream.stdout
            self.assertEqual(stream.stdout.readline(), b"begun\n")
            before = tunnels()
            at = nodes.folder
            nodes.shell("lan", f"{BINARY} certs issue --authority={at}/authority --admin=/run/admin --node=n1={at}/n1/tls --renew")
            wait_for("the next tunnel", lambda: tunnels() > before)
            self.assertEqual(self.exec("streaming", "echo new"), "new")
            self.assertEqual(stream.communicate(b"old", timeout=60)[0], b"old")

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
        self.start("shutdown", container(lifecycle={"preStop": run("until [ -e /v/go ]; do sleep 0.1; done")}, volumeMounts=[mount("v")]),
                   nodeName="n2", volumes=[{"name": "v", "hostPath": {"path": "/var/lib/shutdown", "type": "DirectoryOrCreate"}}])
        subprocess.run(["kill", "-s", "PWR", str(nodes.pid("n2"))], check=True)
        # It leaves its Services while it still serves.
        self.assertTrue(holds(nodes.until("pods/shutdown", lambda found: not holds(found)), "ContainersReady"))
        nodes.shell("n2", "touch /var/lib/shutdown/go")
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
        nodes.shell("lan", f"{BINARY} cluster remove-node n2 --yes")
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
            nodes.shell("lan", f"{BINARY} certs revoke --yes {jane}/jane.crt")
            wait_for("the end of the log", lambda: log.poll() is not None, 20)
        self.assertEqual(nodes.shell("lan", f"{curl}/healthz"), "Unauthorized")

    def test_a_local_cluster_runs_containers_and_leaves_none(self):
        # Its node has the default thresholds, so it gets a disk that is empty whatever this machine's holds.
        nodes.shell("lan", "mkdir /run/disk; mount -t tmpfs disk /run/disk")
        folder = "/run/disk/local"
        local = f"{BINARY} local --dir {folder}"
        # On the last machine that is no node yet, in a network of its own.
        script = f"""ip link set lo up; export KUBECONFIG={folder}/kubeconfig; trap '{local} reset --yes' EXIT
            {local} up --masters 1 --containers
            kubectl run real --image=localhost/trireme/pause:1
            kubectl wait pod/real --for=condition=Ready --timeout=90s
            kubectl get pod/real -o jsonpath={{..containerID}}"""
        self.assertIn("containerd://", nodes.shell("lan", "unshare --net sh -e", input=script))
        self.assertNotRegex(nodes.shell("lan", "ps -e; cat /proc/mounts"), f" pause\n| containerd\n|{folder}")
        self.assertEqual(nodes.shell("lan", "ls /run/disk"), "")


@needs_containerd
class Upgrade(Case):
    def test_the_pods_of_the_previous_release_are_adopted(self):
        if not (previous := os.environ.get("TRIREME_PREVIOUS")):
            self.skipTest("TRIREME_PREVIOUS does not name the previous release")
        self.assertNotEqual(Path(previous).resolve(), BINARY)
        name = "adopted"
        self.csi_settings()
        self.csi_driver(name, Csi.STAGE, Csi.MULTI_WRITER)
        _, _, *arguments = json.loads(nodes.file("n1", "json").read_text())
        nodes.restart("n1", lambda _: [previous, *arguments])
        nodes.call("POST", "secrets", {"metadata": {"name": name}, "stringData": {"k": "old"}})
        mounts, spec = self.csi_volume(name)
        mounts["volumeMounts"] += [mount("scratch"), mount("memory"), mount("secret"), mount("secret", mountPath="/k", subPath="k")]
        spec["volumes"] += [{"name": "scratch", "emptyDir": {}}, {"name": "memory", "emptyDir": {"medium": "Memory"}},
                            {"name": "secret", "secret": {"secretName": name}}]
        before = self.start(name, container(**mounts), **spec)
        self.exec(name, "echo 1 | tee /v/f /scratch/f /memory/f")
        nodes.restart("n1", lambda _: [BINARY, *arguments])
        nodes.call("PATCH", f"secrets/{name}", {"stringData": {"k": "new"}})
        wait_for("the update", lambda: nodes.kubectl("exec", name, "--", "cat", "/secret/k", "/k").stdout == b"newold", pause=1)
        self.assertEqual(first(nodes.get(f"pods/{name}")), first(before))
        nodes.shell("n1", f"cat /var/log/containers/{name}_default_c-*.log")
        nodes.kubectl("exec", name, "--", "kill", "1")
        nodes.until(f"pods/{name}", lambda found: holds(found) and first(found)["restartCount"] == 1)
        self.assertEqual(self.exec(name, "cat /v/f /scratch/f /memory/f /k").split(), ["1", "1", "1", "new"])
        self.assertEqual(len({json.dumps(call, sort_keys=True) for call in self.csi_calls(name, "Publish")}), 1)
        nodes.call("DELETE", f"pods/{name}")
        self.wait_until_gone(before)
        self.assertEqual(nodes.shell("n1", f"cat /run/csi/{name}/f; grep -c /{name} /proc/self/mountinfo || true"), "1\n0\n")
