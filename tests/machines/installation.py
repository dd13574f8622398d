"""The base of tests that need an installed cluster, on machines that run systemd."""

import contextlib
import os
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path

import images
from cluster import LAN, REGISTRY_PORT, wait_for
from join_tokens import join_commands
from systemd_machines import SystemdMachines
from virtual_machines import VirtualMachines

VIRTUAL = "172.31.0.100"
REGISTRIES = f"mirrors: {{'*': {{endpoint: ['http://{LAN}:{REGISTRY_PORT}']}}}}"
# Everything that an installation may have touched.
TRACES = """find /etc/trireme /etc/systemd/system /root/.kube/config /usr/local/bin/*trireme /usr/local/lib/trireme \
  /var/backups/trireme /run/trireme /var/lib/trireme /var/lib/kubelet /var/log/pods /var/log/containers /var/lib/trireme-upgrade \
  /var/lib/trireme-recovery ! -type d -o -name '*trireme*' -o -name kubelet 2>/dev/null || true
grep trireme /etc/passwd /etc/group || true
ip -brief link | grep -o '^[^ @]*'; /media/runtime/bin/nft list tables; pgrep -l 'trireme|containerd|pause|nginx' || true"""
# Checks that `trireme uninstall` has left a master's backups, their owner and their key, and removes them.
DISCARD_BACKUPS = """ls /var/backups/trireme/continuous/*.backup /var/lib/trireme-recovery/*.key
rm -r /var/backups/trireme /var/lib/trireme-recovery; /usr/sbin/userdel trireme"""
ALLOW_HOST_ACCESS = "kubectl label --overwrite namespace default pod-security.kubernetes.io/enforce=privileged"
# A client as in a pod: it has a token, and the CA of its start. It asks the next master only when it cannot connect (7, 35).
CLIENT = """
while [ ! -e /var/lib/client/stop ]; do
  for master in $MASTERS; do
    curl --fail-with-body --silent --show-error --max-time 30 --cacert /var/lib/client/ca.crt -o /var/lib/client/answer \\
      --oauth2-bearer "$(cat /var/lib/client/token)" --json '{"metadata": {"generateName": "client-"}}' \\
      "https://$master:6443/api/v1/namespaces/default/configmaps" 2>/var/lib/client/error
    code=$?
    case $code in 7 | 35) ;; *) break ;; esac
  done
  if [ $code = 0 ]; then echo ok; else echo "$(date +%T) $master: $(cat /var/lib/client/error /var/lib/client/answer)"; fi
  if curl --fail --silent --max-time 30 -o /dev/null "$WEB"; then echo ok; else echo "$(date +%T) the Service does not answer"; fi
  sleep 0.3
done >/var/lib/client/log
"""


class InstallationCase(unittest.TestCase):
    """Machines whose names begin with m are masters. m3 runs no pods."""

    def power_on(self, *names: str) -> None:
        images.build("nginx")
        folder = self.enterContext(tempfile.TemporaryDirectory(prefix="machines-"))
        kind = VirtualMachines if os.environ.get("TRIREME_TEST_VM") else SystemdMachines
        self.machines = kind(Path(folder) / "cluster", list(names))
        self.addCleanup(self.machines.power_off)
        self.machines.power_on()
        self.on, self.attempt = self.machines.on, self.machines.attempt

    def install(self, program: str = "trireme", runtime: str = "/media/runtime") -> None:
        """Installs all machines, and a pod on m1 behind the Service at `self.web`."""
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        said = self.on("m1", f"{program} install --runtime-dir={runtime} --registries=/tmp/registries.yaml")
        *masters, node = join_commands(self.on, said)
        pod = """--image=a.example.test/nginx:1 --overrides='{"spec": {"nodeName": "m1"}}'"""
        self.on("m1", f"kubectl run web {pod}; kubectl expose pod web --port=80")
        self.web = self.on("m1", "kubectl get service web -o jsonpath={.spec.clusterIP}")
        for name in list(self.machines.addresses)[1:]:
            flag = "--no-node" if name == "m3" else f"--runtime-dir={runtime}"
            self.on(name, f"{masters.pop() if name.startswith('m') else node} {flag}")
        if "m3" in self.machines.addresses:
            self.wait_for_three_voters()
        self.passes("m1", f"curl --fail --max-time 1 {self.web}")

    def wait_for_three_voters(self) -> None:
        self.passes("m1", "test $(trireme cluster status -o json | grep -cE '\"role\": \"(leader|voter)') = 3")

    def passes(self, machine: str, script: str, seconds: int = 120) -> None:
        slowness = self.machines.slowness
        try:
            wait_for(script, lambda: self.attempt(machine, script).returncode == 0, seconds * slowness, pause=0.5 * slowness)
        except TimeoutError:
            logs = self.on(machine, "for unit in server node upgrade; do journalctl --unit=trireme-$unit --lines=15 --no-pager; done")
            done = self.attempt(machine, script)
            self.fail(f"{script}: {done.stdout}{done.stderr}\n{logs}")

    def fails(self, machine: str, script: str, *parts: str) -> None:
        done = self.attempt(machine, script)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        for part in parts:
            self.assertIn(part, done.stderr)

    @contextlib.contextmanager
    def undisturbed(self) -> Iterator[None]:
        """Within it, no write and no request to the Service fails, and the pod's container stays."""
        self.on("m1", """rm -rf /var/lib/client; mkdir /var/lib/client; cd /var/lib/client; cat >client.sh; cp /etc/trireme/tls/ca.crt .
            kubectl create rolebinding client --clusterrole=edit --serviceaccount=default:default || true
            kubectl create token default >token""", CLIENT)
        masters = " ".join(address for name, address in self.machines.addresses.items() if name.startswith("m"))
        self.on("m1", f"systemd-run --unit=client --setenv='MASTERS={masters}' --setenv=WEB={self.web} sh /var/lib/client/client.sh")
        self.passes("m1", "grep ok /var/lib/client/log")
        containers = self.on("m1", "pgrep nginx")
        yield
        self.on("m1", "touch /var/lib/client/stop")
        self.passes("m1", "! systemctl is-active client")
        self.assertEqual(set(self.on("m1", "cat /var/lib/client/log").splitlines()), {"ok"})
        self.assertEqual(self.on("m1", "pgrep nginx"), containers)
