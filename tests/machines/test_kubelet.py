"""What users of the kubelet and kube-proxy bring along: dashboards, a KubeletConfiguration, another network plugin."""

import json
import re
import shutil
import subprocess
import unittest

from cluster import NODES, wait_for
from node_api import Nodes, container, holds, pod
from packages import cached, unpack

PROXY = "/api/v1/nodes/n1/proxy"
# What the dashboards, rules and alerts of kubernetes-mixin read of a node that runs a pod.
PROCESS = "process_cpu_seconds_total process_resident_memory_bytes rest_client_requests_total rest_client_request_duration_seconds_bucket"
KUBELET = """kubelet_node_name kubelet_running_pods kubelet_running_containers kubelet_evictions kubernetes_build_info
    kubelet_certificate_manager_client_ttl_seconds kubelet_certificate_manager_client_expiration_renew_errors
    kubelet_cgroup_manager_duration_seconds_bucket kubelet_pleg_relist_duration_seconds_bucket
    kubelet_pleg_relist_interval_seconds_bucket kubelet_pod_start_duration_seconds_bucket kubelet_pod_worker_duration_seconds_bucket
    kubelet_runtime_operations_duration_seconds_bucket kubelet_runtime_operations_errors_total kubelet_runtime_operations_total
    storage_operation_duration_seconds_bucket volume_manager_total_volumes"""
CONTAINER = """container_cpu_usage_seconds_total container_cpu_cfs_periods_total container_cpu_cfs_throttled_periods_total
    container_memory_cache container_memory_rss container_memory_swap container_memory_usage_bytes container_memory_working_set_bytes"""
KUBE_PROXY = "kubeproxy_sync_proxy_rules_duration_seconds_bucket kubeproxy_network_programming_duration_seconds_bucket"


def setUpModule():
    global nodes
    for program in ("kubectl", "promtool"):
        if not shutil.which(program):
            raise unittest.SkipTest(f"{program} is not installed")
    nodes = unittest.enterModuleContext(Nodes.running())


def values(page, name, **labels):
    """The values of a metric's samples that have these labels."""
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)", page, re.MULTILINE)
    return [float(value) for own, value in samples if labels.items() <= dict(re.findall(r'(\w+)="(.*?)"', own)).items()]


def start(name, *containers, **spec):
    nodes.call("POST", "pods", pod(name, *containers, **spec))
    return nodes.until(f"pods/{name}", holds)


def configure(node, **fields):
    """Starts an agent again, with a KubeletConfiguration."""
    file = nodes.folder / node / "kubelet.yaml"
    file.write_text(json.dumps({"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **fields}))
    nodes.restart(node, lambda command: [word for word in command if not word.startswith("--config=")] + [f"--config={file}"])


class Monitoring(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        probe = {"exec": {"command": ["true"]}, "periodSeconds": 1}
        limits = {"cpu": "500m", "memory": "64Mi"}
        script = "x=$(seq 500000); echo hello; trap exit TERM; sleep 9999 & wait"
        start("watched", container(script, readinessProbe=probe, resources={"limits": limits}))
        nodes.until("pods/watched/log", lambda log: "hello" in log)
        nodes.call("POST", "services", {"metadata": {"name": "watched"}, "spec": {"selector": {"a": "b"}, "ports": [{"port": 80}]}})

    def checked(self, page, names):
        """A page that promtool reads, without a series twice, and with these metrics."""
        lints = subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True).stderr.splitlines()
        self.assertEqual([lint for lint in lints if not re.match(r'kubelet_\w+ counter metrics should have "_total"', lint)], [])
        series = [line.rsplit(" ", 1)[0] for line in page.splitlines() if line[0] != "#"]
        self.assertEqual(len(series), len(set(series)))
        self.assertEqual([name for name in names.split() if not values(page, name)], [])
        return page

    def test_the_kubelets_metrics(self):
        page = self.checked(nodes.get(f"{PROXY}/metrics"), f"{PROCESS} {KUBELET}")
        self.assertEqual(values(page, "kubelet_node_name", node="n1"), [1])
        self.assertEqual(values(page, "kubelet_running_pods"), [1])
        self.assertEqual(len(values(page, "node_memory_working_set_bytes")), 1)
        self.assertEqual(values(page, "kubelet_pod_start_duration_seconds_count"), [1])
        self.assertEqual(values(page, "kubelet_runtime_operations_total", operation_type="run_podsandbox"), [1])
        self.assertEqual(values(page, "volume_manager_total_volumes", plugin_name="kubernetes.io/projected"), [1, 1])
        self.assertEqual(len(values(page, "trireme_agent_lease_renewals_total", result="failed")), 1)
        self.assertGreater(values(page, "trireme_agent_lease_renewals_total", result="ok"), [0])

    def test_the_metrics_of_containers(self):
        page = self.checked(nodes.get(f"{PROXY}/metrics/cadvisor"), "machine_cpu_cores machine_memory_bytes")
        own = {"namespace": "default", "pod": "watched", "container": "c", "image": "busybox:1"}
        self.assertEqual([name for name in CONTAINER.split() if len(values(page, name, **own)) != 1], [])
        self.assertEqual(values(page, "container_spec_memory_limit_bytes", **own), [64 << 20])
        self.assertEqual(values(page, "container_spec_cpu_quota", pod="watched", image=""), [50_000])
        self.assertTrue(2 << 20 < values(page, "container_memory_working_set_bytes", **own)[0] < 64 << 20)
        self.assertEqual(len(values(page, "container_network_transmit_bytes_total", pod="watched", interface="eth0")), 1)

    def test_the_metrics_of_probes(self):
        page = self.checked(nodes.get(f"{PROXY}/metrics/probes"), "prober_probe_duration_seconds_bucket")
        self.assertGreater(values(page, "prober_probe_total", pod="watched", probe_type="Readiness", result="successful"), [0])

    def test_the_ports_of_kube_proxy(self):
        def scrape():
            return nodes.shell("n1", "curl -s 127.0.0.1:10249/metrics")

        def status(path):
            return nodes.shell("lan", f"curl -so /dev/null -w '%{{http_code}}' {NODES['n1']}:10256/{path}")

        wait_for("the Service's endpoints", lambda: "network_programming" in scrape())
        self.checked(scrape(), f"{PROCESS} {KUBE_PROXY}")
        self.assertEqual(status("healthz"), "200")
        taints = [{"key": "ToBeDeletedByClusterAutoscaler", "effect": "PreferNoSchedule"}]
        nodes.call("PATCH", "/api/v1/nodes/n1", {"spec": {"taints": taints}})
        wait_for("the node to be drained", lambda: status("healthz") == "503")
        self.assertEqual(status("livez"), "200")

    def test_the_api_answers_on_loopback_with_the_same_checks(self) -> None:
        nodes.call("POST", "serviceaccounts", {"metadata": {"name": "collector"}})
        token = nodes.call("POST", "serviceaccounts/collector/token", {"spec": {}})["status"]["token"]
        nodes.kubectl("create", "clusterrole", "collector", "--verb=get", "--resource=nodes/metrics", check=True)
        nodes.kubectl("create", "clusterrolebinding", "collector", "--clusterrole=collector", "--serviceaccount=default:collector",
                      check=True)
        for host in ("127.0.0.1", "[::1]"):
            curl = f"curl -gsko /dev/null -w '%{{http_code}} ' https://{host}:10250"
            asked = f"{curl}/metrics; {curl}/pods --oauth2-bearer {token}; {curl}/metrics --oauth2-bearer {token}"
            self.assertEqual(nodes.shell("n1", asked), "401 403 200 ", host)

    def test_logs_and_configuration_have_permissions_of_their_own(self):
        [link] = re.findall(r'href="(watched_.*?)"', nodes.get(f"{PROXY}/logs/containers/"))
        self.assertIn("stdout F hello", nodes.get(f"{PROXY}/logs/containers/{link}"))
        self.assertEqual(nodes.shell("n1", "curl -s 127.0.0.1:10248/healthz"), "ok")
        token = nodes.call("POST", "serviceaccounts/default/token", {"spec": {}})["status"]["token"]
        curl = f"curl -sko /dev/null -w '%{{http_code}} ' --oauth2-bearer {token} https://{NODES['n1']}:10250"
        nodes.kubectl("create", "clusterrolebinding", "reader", "--clusterrole=reader", "--serviceaccount=default:default", check=True)
        for subresource, expected in [("log", "200 403 403 "), ("configz", "403 200 403 "), ("metrics", "403 403 200 ")]:
            rules = [{"apiGroups": [""], "resources": [f"nodes/{subresource}"], "verbs": ["get"]}]
            nodes.call("PUT", "/apis/rbac.authorization.k8s.io/v1/clusterroles/reader", {"metadata": {"name": "reader"}, "rules": rules})
            self.assertEqual(nodes.shell("lan", f"{curl}/logs/; {curl}/configz; {curl}/metrics/cadvisor"), expected)


class Configuration(unittest.TestCase):
    def test_a_file_sets_limits_and_a_soft_threshold(self):
        configure("n2", maxPods=7, podPidsLimit=50, clusterDNS=["192.0.2.53"], seccompDefault=True, readOnlyPort=10255,
                  kubeReserved={"ephemeral-storage": "1Pi"}, cgroupDriver="cgroupfs")
        node = nodes.until("/api/v1/nodes/n2", lambda node: node["status"]["allocatable"]["pods"] == "7")
        self.assertIn(node["status"]["allocatable"]["ephemeral-storage"], ("0", "0Ki"))
        self.assertEqual(nodes.until("/api/v1/nodes/n2/proxy/configz", bool)["kubeletconfig"]["maxPods"], 7)
        self.assertIn("kubelet.yaml: line 1: readOnlyPort: it has no effect", nodes.file("n2", "log").read_text())
        # It takes longer to end than a hard threshold would allow.
        script = "trap 'sleep 3; exit 7' TERM; grep -h -e nameserver -e Seccomp: /etc/resolv.conf /proc/1/status; sleep 9999 & wait"
        start("soft", container(script), nodeName="n2")
        self.assertEqual(nodes.until("pods/soft/log", lambda log: "Seccomp" in log).split(), ["nameserver", "192.0.2.53", "Seccomp:", "2"])
        self.assertEqual(values(nodes.get("/api/v1/nodes/n2/proxy/metrics/cadvisor"), "container_threads_max", pod="soft", image=""), [50])
        configure("n2", evictionSoft={"memory.available": "99.9%"}, evictionSoftGracePeriod={"memory.available": "0s"},
                  evictionMaxPodGracePeriod=60)
        status = nodes.until("pods/soft", lambda found: found["status"]["phase"] == "Failed")["status"]
        self.assertEqual((status["reason"], status["containerStatuses"][0]["state"]["terminated"]["exitCode"]), ("Evicted", 7))
        nodes.until("/api/v1/nodes/n2", lambda node: holds(node, "MemoryPressure"))
        self.assertEqual(values(nodes.get("/api/v1/nodes/n2/proxy/metrics"), "kubelet_evictions", eviction_signal="memory.available"), [1])

    def test_pods_get_their_network_from_the_standard_folders(self):
        plugins = cached("cni-plugins", lambda root: unpack("containernetworking-plugins", root)) / "usr/lib/cni"
        subnet = nodes.get("/api/v1/nodes/n1")["spec"]["podCIDR"]
        ipam = {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}], "rangeStart": subnet.replace(".0/24", ".100")}
        network = {"cniVersion": "1.0.0", "name": "other", "plugins": [{"type": "ptp", "ipam": ipam}]}
        nodes.kill("n1")
        # Only this machine sees what is written to the two folders.
        nodes.shell("n1", f"""mkdir /run/layers; mount -t tmpfs tmpfs /run/layers
            for top in etc opt; do
                mkdir /run/layers/$top /run/layers/$top.work
                mount -t overlay overlay -o lowerdir=/$top,upperdir=/run/layers/$top,workdir=/run/layers/$top.work /$top
            done
            rm -rf /etc/cni /opt/cni; mkdir -p /etc/cni/net.d /opt/cni; ln -s {plugins} /opt/cni/bin
            echo '{json.dumps(network)}' >/etc/cni/net.d/10-other.conflist""")
        nodes.kill_containerd("n1")
        nodes.restart("n1", lambda command: [*command, "--pod-network=none"])
        # The other plugin does not wait for the agent's DNS.
        script = "until nslookup kubernetes.default.svc.cluster.local | grep '10.96.0.1$'; do sleep 0.2; done; sleep 9999"
        found = start("other", container(script))
        self.assertEqual(found["status"]["podIP"], ipam["rangeStart"])
        nodes.until("pods/other/log", lambda log: "10.96.0.1\n" in log)
