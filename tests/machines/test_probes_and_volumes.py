"""The protocols of probes, a pod's limits, the owners and modes of volumes, and the resize of a volume in memory."""

import shutil
import subprocess
import unittest

from cluster import wait_for
from comparison import H2C_PROBE, LOG, NGINX, OWNED_VOLUMES
from node_api import IDLE, Nodes, container, holds, pod

SYSTEM_PYTHON = "/usr/bin/python3"
# Answers SERVING: with TLS on port 9001, and without on 9002. On 9003 it has no health service, and on 9004 it never answers.
HEALTH_SERVER = r"""
import concurrent.futures, pathlib, socket, sys, grpc
check = grpc.unary_unary_rpc_method_handler(lambda request, context: b"\x08\x01")
health = grpc.method_handlers_generic_handler("grpc.health.v1.Health", {"Check": check})
server, bare = (grpc.server(concurrent.futures.ThreadPoolExecutor(), handlers) for handlers in ([health], []))
server.add_secure_port("0.0.0.0:9001", grpc.ssl_server_credentials([[pathlib.Path(it).read_bytes() for it in sys.argv[1:]]]))
server.add_insecure_port("0.0.0.0:9002")
bare.add_insecure_port("0.0.0.0:9003")
silent = socket.create_server(("", 9004))
server.start(), bare.start()
print("listening", flush=True)
server.wait_for_termination()
"""
nodes: Nodes


def setUpModule():
    global nodes
    if not shutil.which("kubectl"):
        raise unittest.SkipTest("kubectl is not installed")
    nodes = unittest.enterModuleContext(Nodes.running())


def resize_condition(found):
    return next((it for it in found["status"]["conditions"] if it["type"] == "PodResizeInProgress"), None)


class Case(unittest.TestCase):
    def create(self, name, *containers, **spec):
        nodes.call("POST", "pods", pod(name, *containers, **spec))
        self.addCleanup(lambda: nodes.request("DELETE", f"pods/{name}").close())

    def exec(self, name, script):
        done = nodes.kubectl("exec", name, "--", "sh", "-c", script, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.strip()

    def wait_for_failure(self, name, text):
        path = f"events?fieldSelector=involvedObject.name%3D{name},reason%3DUnhealthy"
        nodes.until(path, lambda found: any(text in event["message"] for event in found["items"]))
        self.assertFalse(holds(nodes.get(f"pods/{name}")))


class Probes(Case):
    def test_a_probe_speaks_h2c_and_a_hook_does_not(self):
        server = container(NGINX, "server", image="nginx:1", restartPolicy="Always", **LOG,
                           startupProbe={**H2C_PROBE, "periodSeconds": 1, "failureThreshold": 60})
        hooked = container(**LOG, lifecycle={"postStart": {"httpGet": {"port": 80, "path": "/hook", "protocol": "HTTP2"}}})
        self.create("h2c", hooked, initContainers=[server], volumes=[{"name": "log", "emptyDir": {}}])
        nodes.until("pods/h2c", holds)
        self.assertEqual(self.exec("h2c", "cut -d' ' -f1-4 /log/requests | sort -u").splitlines(),
                         ["80 GET /hook HTTP/1.1", "81 GET /probe?a=b HTTP/2.0"])

    def test_an_h2c_probe_does_not_fall_back_to_http1(self):
        probes = {"startupProbe": {"httpGet": {"port": 80, "protocol": "HTTP1"}, "periodSeconds": 1, "failureThreshold": 60},
                  "readinessProbe": {"httpGet": {"port": 80, "protocol": "HTTP2"}}}
        self.create("http1", {"name": "c", "image": "nginx:1", **probes})
        self.wait_for_failure("http1", "Readiness probe failed")

    def test_a_probe_accepts_a_head_that_the_kubelet_accepts(self) -> None:
        head = r"HTTP/1.1  200 OK\r\nA b: c\r\nD : e\r\n folded\r\nContent-Length: 0\r\n\r\n"
        server = f"while :; do printf '{head}' | nc -l -p 8080; done & {IDLE}"
        self.create("odd", container(server, readinessProbe={"httpGet": {"port": 8080}, "periodSeconds": 1}))
        nodes.until("pods/odd", holds)

    def test_a_grpc_probe_uses_its_mode_and_says_why_it_fails(self):
        if subprocess.run([SYSTEM_PYTHON, "-c", "import grpc"], capture_output=True).returncode:
            self.skipTest("python3-grpcio is not installed")
        nodes.define("health", "n1", SYSTEM_PYTHON, "-c", HEALTH_SERVER, *(f"{nodes.folder}/n1/tls/n1.{it}" for it in ("key", "crt")))
        self.addCleanup(nodes.kill, "health")
        wait_for("the server", lambda: "listening" in nodes.file("health", "log").read_text())
        cases = {
            "tls": (9001, "TLS", None), "plain": (9002, "Plaintext", None), "default": (9002, None, None),
            "needs-tls": (9001, None, "failed to connect service at"), "lacks-tls": (9002, "TLS", "failed to connect service at"),
            "bare": (9003, None, "does not implement the grpc health protocol"), "closed": (9005, None, "Connection refused"),
            "silent": (9004, None, "timeout: health rpc did not complete within 2s"),
        }
        for name, (port, mode, _) in cases.items():
            self.create(name, container(readinessProbe={"grpc": {"port": port, "mode": mode}, "timeoutSeconds": 2}), hostNetwork=True)
        for name, (_, _, failure) in cases.items():
            with self.subTest(name):
                if failure:
                    self.wait_for_failure(name, failure)
                else:
                    nodes.until(f"pods/{name}", holds)


class Limits(Case):
    def test_a_container_with_a_limit_of_zero_has_its_pods(self):
        self.create("zero", container(resources={"limits": {"memory": "0"}}), resources={"limits": {"memory": "32Mi"}})
        found = nodes.until("pods/zero", holds)
        self.assertEqual(found["status"]["resources"]["limits"], {"memory": "32Mi"})
        self.assertEqual(self.exec("zero", "cd /sys/fs/cgroup; cat memory.max || cat memory/memory.limit_in_bytes"), str(32 << 20))


class Volumes(Case):
    def test_files_have_their_users_and_empty_dirs_their_modes(self):
        nodes.call("POST", "configmaps", {"metadata": {"name": "data"}, "data": {"a": "1"}})
        nodes.call("POST", "secrets", {"metadata": {"name": "data"}, "stringData": {"a": "3"}})
        mounts = [{"name": volume["name"], "mountPath": f"/v/{volume['name']}"} for volume in OWNED_VOLUMES]
        # The mode and the owner of each: without an fsGroup, and with one.
        expected = {
            "config/a": ("644 10:0", "644 10:7"), "secret/a": ("644 11:0", "644 11:7"), "secret/b": ("644 10:0", "644 10:7"),
            "downward/labels": ("644 11:0", "644 11:7"), "projected/token": ("600 10:0", "640 10:7"),
            "projected/own": ("600 12:0", "640 12:7"), "disk": ("1755 0:0", "3775 0:7"), "memory": ("755 0:0", "2775 0:7"),
        }
        for index, security in enumerate([{}, {"fsGroup": 7}]):
            self.create(f"owners{index}", container(volumeMounts=mounts), volumes=OWNED_VOLUMES, securityContext=security)
            nodes.until(f"pods/owners{index}", holds)
            found = self.exec(f"owners{index}", f"cd /v; stat -Lc '%a %u:%g' {' '.join(expected)}").splitlines()
            self.assertEqual(found, [pair[index] for pair in expected.values()])

    def test_a_restarted_agent_leaves_the_modes_of_a_running_pod(self):
        self.create("private", container(volumeMounts=[{"name": "v", "mountPath": "/v"}]),
                    volumes=[{"name": "v", "emptyDir": {}}], securityContext={"fsGroup": 7})
        nodes.until("pods/private", holds)
        self.exec("private", "touch /v/key; chmod 00700 /v; chmod 600 /v/key")
        modes = self.exec("private", "stat -c %a /v /v/key")

        nodes.kill("n1")
        nodes.start("n1")
        # An ephemeral container starts only when the agent has set up all volumes again.
        nodes.call("PATCH", "pods/private/ephemeralcontainers", {"spec": {"ephemeralContainers": [container(name="later")]}})
        nodes.until("pods/private", lambda found: "running" in found["status"]["ephemeralContainerStatuses"][0]["state"])
        self.assertEqual(self.exec("private", "stat -c %a /v /v/key"), modes)

    def start_with_memory_volume(self, name, **empty_dir):
        user = container(volumeMounts=[{"name": "v", "mountPath": "/v"}],
                         resources={"requests": {"memory": "8Mi"}, "limits": {"memory": "32Mi"}})
        self.create(name, user, volumes=[{"name": "v", "emptyDir": {"medium": "Memory", **empty_dir}}])
        nodes.until(f"pods/{name}", holds)
        self.exec(name, "head -c 2m /dev/zero >/v/kept; head -c 4m /dev/zero >/v/large")

    def assert_resized(self, name, generation, size_mib):
        found = nodes.until(f"pods/{name}",
                            lambda found: found["status"]["observedGeneration"] == generation and not resize_condition(found))
        self.assertEqual(found["status"]["containerStatuses"][0]["restartCount"], 0)
        self.assertEqual(self.exec(name, "df -m /v | awk 'END { print $2 }'; wc -c </v/kept").split(), [str(size_mib), str(2 << 20)])

    def test_a_memory_volume_follows_the_pods_limit(self):
        self.start_with_memory_volume("follows", mode=0o750)
        for generation, size_mib in [(2, 64), (3, 48)]:
            limited = {"name": "c", "resources": {"limits": {"memory": f"{size_mib}Mi"}}}
            nodes.call("PATCH", "pods/follows/resize", {"spec": {"containers": [limited]}})
            self.assert_resized("follows", generation, size_mib)
        self.assertEqual(self.exec("follows", "stat -c %a /v"), "750")

    def test_a_memory_volume_shrinks_once_its_files_fit(self):
        def resize(size):
            volume = {"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": size}}
            nodes.call("PATCH", "pods/shrinks/resize", {"spec": {"volumes": [volume]}})

        self.start_with_memory_volume("shrinks", sizeLimit="8Mi")
        resize("16Mi")
        self.assert_resized("shrinks", 2, 16)
        # The next agent must find the size in force by itself.
        nodes.kill("n1")
        resize("4Mi")
        nodes.start("n1")
        found = nodes.until("pods/shrinks", lambda found: (resize_condition(found) or {})["reason"] == "Error")
        self.assertIn("failed to resize volume v: its files take", resize_condition(found)["message"])
        self.exec("shrinks", "rm /v/large")
        self.assert_resized("shrinks", 3, 4)
