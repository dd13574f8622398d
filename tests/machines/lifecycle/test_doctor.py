"""`trireme doctor` names each fault of an installed cluster, with its remedy."""

import contextlib
import re
from collections.abc import Iterator

from cluster import wait_for
from installation import InstallationCase
from join_tokens import join_commands

NFT = "/media/runtime/bin/nft"
PKI = "/var/lib/kubelet/pki"
OPEN_PORTS = "iif lo accept; ct state established accept; ip protocol icmp accept; th dport { 6443, 2380, 10250, 10256, 8472 } accept"


class Doctor(InstallationCase):
    def says(self, machine: str, *patterns: str) -> str:
        """Waits until the doctor prints all of these."""
        said = ""

        def has_said() -> bool:
            nonlocal said
            said = self.attempt(machine, "trireme doctor").stdout
            return all(re.search(pattern, said) for pattern in patterns)
        try:
            wait_for("the doctor", has_said, 60, pause=2)
        except TimeoutError:
            self.fail(f"{[it for it in patterns if not re.search(it, said)]} not in:\n{said}")
        return said

    def finds(self, machine: str, *problems: tuple[str, str]) -> str:
        return self.says(machine, *(f"PROBLEM .*{fault}.*\n.*{remedy}" for fault, remedy in problems))

    @contextlib.contextmanager
    def fault(self, machine: str, cause: str, repair: str) -> Iterator[None]:
        self.on(machine, cause)
        with self.subTest(cause):
            yield
        self.on(machine, repair)

    def firewall(self, hook: str, rules: str) -> contextlib.AbstractContextManager[None]:
        table = f"table inet wall {{ chain c {{ type filter hook {hook} priority 0; {rules}; }}; }}"
        return self.fault("n1", f"{NFT} '{table}'", f"{NFT} delete table inet wall")

    def test_faults_of_a_master_and_a_node(self) -> None:
        self.power_on("m1", "n1")
        self.install()
        said = self.says("m1", "ok +binaries", "ok +pod network .*: 1", "ok +backups +1")
        self.assertNotRegex(said, "skipped|PROBLEM  (?!disk)")
        self.firewalls()
        self.identities()
        self.files_and_settings()
        self.on("m1", "trireme cluster remove-node n1 --yes; trireme cluster remove-node m1 --yes")
        self.finds("n1", ("node was removed", "add-node"))
        self.finds("m1", ("Node m1 was removed", "trireme install"))
        self.on("m1", "systemctl stop trireme-server; rm -r /var/lib/trireme/*; systemctl start --no-block trireme-server")
        self.finds("m1", ("lost its data", "restore a backup"))

    def firewalls(self) -> None:
        with self.firewall("input", "udp dport 8472 drop"):
            self.finds("m1", ("pods of n1 are out of reach", "UDP 8472"))
        with self.firewall("forward", "policy drop"):
            self.finds("n1", ("neither each other nor Services", "forward chain"))
        with self.firewall("input", f"policy drop; {OPEN_PORTS}"):
            self.finds("n1", ("queries do not reach", "10053"))
            self.says("m1", "ok +pod network .*: 1")

    def identities(self) -> None:
        address = f"{self.machines.addresses['n1']}/24 dev eth0"
        with self.fault("n1", "systemctl stop trireme-node", "systemctl start trireme-node"):
            self.finds("n1", ("trireme-node.service does not run", "journalctl"))
            with self.fault("n1", f"ip address delete {address}", f"ip address add {address}"):
                self.finds("n1", ("no longer has that address", "install --address"))
            other_ca = f"trireme certs issue --authority=/tmp/ca --admin=/tmp/admin; cp -b /tmp/admin/ca.crt {PKI}"
            with self.fault("n1", other_ca, f"mv {PKI}/ca.crt~ {PKI}/ca.crt"):
                self.finds("n1", ("from another CA", "add-node"))
            # What the agent of a second machine with this name writes.
            status = '{"status": {"addresses": [{"type": "InternalIP", "address": "172.31.0.99"}]}}'
            self.on("m1", f"kubectl patch node n1 --subresource=status -p '{status}'")
            self.finds("n1", ("172.31.0.99, uses the name n1", "do not remove the Node"))
            self.on("n1", "cd /usr/local/bin; cp trireme new; echo >>new; mv new trireme")
        self.finds("m1", ("different builds", "trireme upgrade"))

    def files_and_settings(self) -> None:
        files = "/etc/trireme/tls/secrets.key /var/backups/trireme /usr/local/lib/trireme/runtime/bin/runc"
        with self.fault("m1", f"for it in {files}; do mv $it $it~; done; rm -f /usr/*bin/runc", f"for it in {files}; do mv $it~ $it; done"):
            self.finds("m1", ("secrets.key cannot be read", "before the master restarts"), ("trireme is gone", "mount"),
                       ("runc is missing", "runc"))
        small_disk = "mount -t tmpfs -o size=1m none /var/lib/kubelet; fallocate -l 1m /var/lib/kubelet/full"
        with self.fault("m1", f"systemctl stop trireme-node; {small_disk}", "umount /var/lib/kubelet; systemctl start trireme-node"):
            self.finds("m1", (" 0 % are free", "free space"))
        self.on("m1", """systemctl disable trireme-node; echo 'max-pod: 5' >>/etc/trireme/node.yaml; echo '[' >/etc/trireme/manifests/a.yaml
            kubectl -n kube-system patch secret trireme-registries \
                -p '{"stringData": {"registries.yaml": "configs: {a: {auth: hidden}}"}}'""")
        said = self.finds("m1", ("is disabled", "systemctl enable"), ("max-pod", "correct the file"),
                          ("a.yaml", "manifests directory of m1"), ("trireme-registries", "registries.yaml"))
        self.assertNotIn("hidden", said)
        self.passes("m1", "kubectl -n kube-system get events | grep InvalidRegistries")

    def test_masters_that_are_off(self) -> None:
        self.power_on("m1", "m2", "m3")
        joins = join_commands(self.on, self.on("m1", "trireme install --no-node"))
        for name, join in zip(("m2", "m3"), joins, strict=False):
            self.on(name, f"{join} --no-node")
        self.wait_for_three_voters()
        self.machines.cut_power("m3")
        self.finds("m1", ("m3 does not serve", "start it"))
        self.machines.cut_power("m2")
        self.finds("m1", ("no master leads", "start or reconnect"))
