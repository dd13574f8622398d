"""Probes, hooks and the status of pods, where programs rely on what the kubelet does."""

import shutil
import unittest

from cluster import wait_for
from node_api import CTR, IDLE, Nodes, container, holds, pod
from runtimes import needs_containerd

# Answers with a good status without waiting for the request, and ends the body two seconds later.
SLOW_SERVER = r"""cat >/tmp/answer <<'END'
printf 'HTTP/1.0 200 OK\r\n\r\nbegun'; sleep 2; touch /tmp/answered
END
touch /tmp/up; nc -ll -p 80 -e sh /tmp/answer &"""
nodes: Nodes


def run(script):
    return {"exec": {"command": ["sh", "-c", script]}}


def first(found):
    return found["status"]["containerStatuses"][0]


def setUpModule():
    global nodes
    if not shutil.which("kubectl"):
        raise unittest.SkipTest("kubectl is not installed")
    nodes = unittest.enterModuleContext(Nodes.running())


class Lifecycle(unittest.TestCase):
    def create(self, name, *containers, **spec):
        nodes.call("POST", "pods", pod(name, *containers, **spec))
        self.addCleanup(lambda: nodes.request("DELETE", f"pods/{name}").close())

    def event(self, name, reason):
        path = f"events?fieldSelector=involvedObject.name%3D{name},reason%3D{reason}"
        return nodes.until(path, lambda found: found["items"])["items"][0]

    def test_debug_shows_the_output_of_a_short_command(self):
        self.create("debugged")
        nodes.until("pods/debugged", holds)
        command = ["debug", "debugged", "-i", "--profile=general", "--image=busybox:1", "--", "echo", "hello"]
        outputs = [nodes.kubectl(*command, text=True, input="").stdout for _ in range(3)]
        # As on the kubelet it is a race, which a busy machine can lose.
        self.assertGreaterEqual(sum("hello" in output for output in outputs), 2, outputs)

    def test_containers_with_stdin_do_not_each_delay_the_next(self):
        self.create("many", *(container(name=f"c{number}", stdin=True) for number in range(6)))
        statuses = nodes.until("pods/many", holds)["status"]["containerStatuses"]
        starts = [status["state"]["running"]["startedAt"] for status in statuses]
        self.assertLess(len(set(starts)), len(starts), "no two have started in the same second")

    def test_a_container_waits_during_its_post_start_hook(self):
        self.create("hooked", container(lifecycle={"postStart": run("until [ -e /tmp/go ]; do sleep 0.1; done")}))
        wait_for("the container to run", lambda: nodes.kubectl("exec", "hooked", "--", "true").returncode == 0)
        self.assertEqual(first(nodes.get("pods/hooked"))["state"], {"waiting": {"reason": "ContainerCreating"}})
        self.assertIn("previous terminated container", nodes.kubectl("logs", "--previous", "hooked", text=True).stderr)
        nodes.kubectl("exec", "hooked", "--", "touch", "/tmp/go")
        nodes.until("pods/hooked", holds)

    def test_a_failed_post_start_hook_stops_gracefully_and_backs_off(self):
        hooks = {"postStart": run("sleep 1; echo secret; false"), "preStop": run("echo stopped >/dev/termination-log")}
        self.create("unhooked", container(lifecycle=hooks))
        for reason in ("PostStartHookError", "CrashLoopBackOff"):
            found = nodes.until("pods/unhooked", lambda found, reason=reason: first(found)["state"]["waiting"]["reason"] == reason)
        self.assertEqual(first(found)["lastState"]["terminated"]["message"], "stopped\n")
        event = self.event("unhooked", "FailedPostStartHook")
        self.assertEqual((event["message"], event["reportingComponent"]), ("PostStartHook failed", "kubelet"))

    def test_an_http_hook_falls_back_from_tls_and_waits_for_the_body(self):
        script = f"{SLOW_SERVER} trap 'ls /tmp; exit' TERM; sleep 9999 & wait"
        hooks = {"preStop": {"httpGet": {"port": 80, "scheme": "HTTPS"}}}
        probe = {**run("! test -e /tmp/up"), "periodSeconds": 1, "failureThreshold": 2}
        self.create("drained", container(script, lifecycle=hooks, livenessProbe=probe), restartPolicy="Never")
        nodes.until("pods/drained", lambda found: first(found)["state"]["terminated"])
        self.assertIn("answered", nodes.get("pods/drained/log"))
        self.event("drained", "LifecycleHTTPFallback")

    def test_a_probe_whose_body_stalls_does_not_succeed(self):
        probe = {"httpGet": {"port": 80}, "periodSeconds": 1}
        self.create("stalled", container(f"{SLOW_SERVER} {IDLE}", readinessProbe=probe))
        self.event("stalled", "Unhealthy")
        self.assertFalse(first(nodes.call("GET", "pods/stalled"))["ready"])

    def test_a_startup_probe_gives_a_whole_period(self):
        # It fails the first time only.
        probe = {**run("test -e /tmp/asked || ! touch /tmp/asked"), "periodSeconds": 2, "failureThreshold": 1}
        self.create("slow", container(startupProbe=probe))
        self.assertEqual(first(nodes.until("pods/slow", holds, 30))["restartCount"], 0)

    def test_a_new_image_is_reported_as_running_whatever_the_policy(self):
        self.create("updated", restartPolicy="Never")
        nodes.until("pods/updated", holds)
        nodes.call("PATCH", "pods/updated", {"spec": {"containers": [{"name": "c", "image": "docker.io/library/busybox:1"}]}})
        nodes.until("pods/updated", lambda found: holds(found) and first(found)["restartCount"] == 1, 30)

    @needs_containerd
    def test_a_job_whose_sandbox_dies_runs_again(self):
        worker = container("trap 'exit 0' TERM; sleep 9999 & wait")
        self.create("job", worker, restartPolicy="OnFailure", initContainers=[container("true", "init")])
        uid = nodes.until("pods/job", holds)["metadata"]["uid"]
        sandbox = f'labels."io.kubernetes.pod.uid"=={uid},labels."io.cri-containerd.kind"==sandbox'
        nodes.shell("n1", f"{CTR} tasks kill --signal 9 $({CTR} containers list --quiet '{sandbox}')")
        nodes.until("pods/job", lambda found: holds(found) and first(found)["restartCount"] == 1, 30)

    def test_a_dropped_name_server_is_reported(self):
        self.create("servers", dnsConfig={"nameservers": ["192.0.2.1", "192.0.2.2", "192.0.2.3"]})
        self.assertRegex(self.event("servers", "DNSConfigForming")["message"], r"192\.0\.2\.2$")

    def test_kubectl_shows_why_a_pod_was_rejected(self):
        self.create("rejected", container(resources={"requests": {"cpu": "9999"}}))
        nodes.until("pods/rejected", lambda found: found["status"]["phase"] == "Failed")
        self.assertIn("OutOfcpu", nodes.kubectl("get", "pod", "rejected", text=True).stdout)
