"""The commands of the start pages as printed, and what happens to such machines afterwards. `./x vm test` runs this under QEMU."""

import contextlib
import re

import images
from cluster import TREE
from installation import DISCARD_BACKUPS, REGISTRIES, TRACES, VIRTUAL, InstallationCase
from join_tokens import master_tokens


def printed(page):
    return "".join(re.findall(r"```sh systemd\n(.*?)```", (TREE / "docs/start" / page).read_text(), re.DOTALL)).splitlines()


class StartPages(InstallationCase):
    def type(self, machine, line, flags=""):
        """Runs a line of a page in root's home directory, where the binary is."""
        if line.startswith("./trireme install"):
            self.on(machine, "ln -s /media/trireme/trireme /root")
            line = f"{line} {self.machines.install_flags} {flags}"
        if line.startswith("trireme doctor"):
            # The disk's space and speed are the host's, and each emulated clock counts its own machine's instructions.
            others = "grep ^PROBLEM /tmp/said | grep -v disk" + (" | grep -vE 'clock of|is dated'" if self.machines.slowness > 1 else "")
            return self.passes(machine, f"({line}\n) | tee /tmp/said; grep -q '^ok' /tmp/said; ! {others}")
        return self.on(machine, f"cd; {line}")

    def install_the_first(self, flags=""):
        """Returns what it has printed."""
        self.untouched = {name: self.on(name, TRACES) for name in self.machines.addresses}
        self.on("m1", "mkdir -p /etc/rancher/k3s; cat >/etc/rancher/k3s/registries.yaml", REGISTRIES)
        images.build("traefik")
        self.on("m1", "cat >/root/ingress.yaml", (TREE / "deploy/ingress.yaml").read_text())
        said = [self.type("m1", line, flags) for line in printed("one-machine.md")]
        self.web = self.on("m1", "kubectl get service web -o jsonpath={.spec.clusterIP}")
        self.serves("m1")
        self.on("m1", "kubectl --kubeconfig=/root/jane.kubeconfig get pods")
        return said[0]

    def serves(self, machine):
        self.passes(machine, f"curl --fail --max-time 1 {self.web}")

    def uninstall(self):
        for name in reversed(self.machines.addresses):
            self.on(name, "trireme uninstall --yes")
            if name.startswith("m"):
                self.on(name, DISCARD_BACKUPS)
            self.assertEqual(self.on(name, TRACES), self.untouched[name])

    def test_one_machine(self):
        self.power_on("m1")
        self.install_the_first()
        self.machines.reboot("m1")
        self.serves("m1")
        self.on("m1", "kubectl create configmap acknowledged")
        self.machines.cut_power("m1")
        self.machines.boot_systemd("m1")
        self.serves("m1")
        self.on("m1", "kubectl get configmap acknowledged")
        self.uninstall()

    def test_traefik_gets_no_requests_before_it_has_its_routes(self) -> None:
        self.power_on("m1")
        self.install_the_first()
        traefik = "kubectl --namespace=ingress"
        # The first pod keeps its watches. The second one answers its ping, but cannot read the Ingresses.
        self.on("m1", f"kubectl delete clusterrolebinding ingress-traefik; {traefik} scale deployment/traefik --replicas=2")
        pod = f"$({traefik} get pods --sort-by=.metadata.creationTimestamp -o name | tail -n 1)"
        ready = f"{traefik} get deployment/traefik -o jsonpath={{.status.readyReplicas}}"
        self.passes("m1", f"{traefik} logs {pod} | grep forbidden")
        self.passes("m1", f"test $({ready}) = 2 || {traefik} events --for={pod} | grep -E '\\(x[0-9]+ .*statuscode: 404'")
        self.assertEqual(self.on("m1", ready), "1")

        self.on("m1", "kubectl apply -f /root/ingress.yaml")
        self.passes("m1", f"test $({ready}) = 2")

    def test_three_machines(self):
        self.power_on("m1", "m2", "m3")
        said = self.install_the_first(f"--virtual-address={VIRTUAL}")
        self.assertEqual(len(re.findall("--token", said)), 1, "without a terminal, only the nodes' token is printed")
        tokens = master_tokens(self.on)
        join, *checks = printed("three-machines.md")
        for name, token in zip(("m2", "m3"), tokens, strict=False):
            self.type(name, join.replace("192.0.2.11", self.machines.addresses["m1"]).replace("TOKEN", token))
        self.wait_for_three_voters()
        for line in checks:
            self.type("m1", line)

        # The other build is this one with a further byte.
        # Emulated clocks drift apart by minutes, so one master would refuse the token of another.
        with self.undisturbed() if self.machines.slowness == 1 else contextlib.nullcontext():
            self.on("m1", "cp /media/trireme/trireme /var/lib/new; echo >>/var/lib/new; trireme upgrade /var/lib/new")
        self.on("m1", "cmp /var/lib/new /usr/local/bin/trireme; trireme cluster transfer m2")
        self.passes("m2", f"ip address | grep -F {VIRTUAL}")
        self.machines.cut_power("m2")
        self.passes("m3", f"kubectl --server=https://{VIRTUAL}:6443 --request-timeout=2s get deployment web")
        self.machines.boot_systemd("m2")
        self.serves("m2")
        self.machines.reboot("m1")
        self.serves("m1")
        self.wait_for_three_voters()
        self.uninstall()
