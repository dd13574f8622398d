"""`trireme install` and the life of an installation, on machines that run systemd."""

import contextlib
import json
import shutil
import tempfile
import time
import unittest
from collections.abc import Iterator
from pathlib import Path

import images
from cluster import LAN, wait_for
from installation import DISCARD_BACKUPS, REGISTRIES, TRACES, VIRTUAL
from join_tokens import join_commands
from systemd_machines import SystemdMachines

RUNTIME = SystemdMachines.install_flags


def config_map(name):
    return json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})


class Install(unittest.TestCase):
    def setUp(self):
        if not (shutil.which("systemctl") and shutil.which("kubectl")):
            self.skipTest("systemd or kubectl is not installed")
        images.build("nginx")
        folder = self.enterContext(tempfile.TemporaryDirectory(prefix="machines-"))
        self.machines = SystemdMachines(Path(folder) / "cluster", ["m1", "m2", "m3", "n1"])
        self.addCleanup(self.machines.power_off)
        self.machines.power_on()
        self.on, self.attempt = self.machines.on, self.machines.attempt

    @contextlib.contextmanager
    def timed(self, what) -> Iterator[None]:
        begun = time.monotonic()
        yield
        print(f"\n  {what}: {time.monotonic() - begun:.1f} s", end=" ", flush=True)

    def passes(self, machine, script, seconds=120):
        try:
            wait_for(script, lambda: self.attempt(machine, script).returncode == 0, seconds, pause=0.2)
        except TimeoutError:
            self.fail(f"{script}: {self.attempt(machine, script).stderr}\n{self.on(machine, 'journalctl --lines=60 --no-pager')}")

    def members(self, machine):
        """Their roles by their names; none while the machine cannot tell."""
        status = self.attempt(machine, "trireme cluster status -o json")
        return {} if status.returncode else {it["name"]: it["role"] for it in json.loads(status.stdout)["members"]}

    def test_from_the_binary_to_three_masters_and_back(self):
        untouched = {name: self.on(name, TRACES) for name in self.machines.addresses}
        self.bad_choices_and_dry_runs_change_nothing()
        self.assertEqual(self.on("m1", TRACES), untouched["m1"])
        joins = self.one_command_makes_a_cluster()
        self.a_second_run_changes_nothing()
        self.root_trusts_no_file_of_the_masters_user()
        self.another_build_replaces_the_binary_and_keeps_the_pods()
        self.manifests_are_applied_and_pruned()
        self.a_person_gets_rights_from_rbac()
        self.the_printed_commands_add_machines(joins)
        self.the_doctor_finds_a_wrong_mtu(joins[2].split()[-1])
        self.the_cluster_survives_a_power_cut()
        self.a_reboot_and_an_expired_certificate_need_no_care()
        self.on("m3", "trireme uninstall --yes")
        wait_for("m1 and m2 to be the members", lambda: sorted(self.members("m1")) == ["m1", "m2"], pause=0.3)
        for name in ("n1", "m2"):
            self.on(name, "trireme uninstall --yes")
        self.kept_data_are_taken_up_again()
        self.on("m1", "systemctl stop trireme-server")
        self.assertIn("still a member", self.attempt("m1", "trireme uninstall --yes").stderr)
        self.on("m1", "test -e /etc/trireme/tls/ca.key; trireme uninstall --yes --force")
        for name in ("m1", "m2", "m3"):
            self.on(name, DISCARD_BACKUPS)
        self.assertEqual({name: self.on(name, TRACES) for name in untouched}, untouched)

    def bad_choices_and_dry_runs_change_nothing(self):
        wrong = ["--name=No_name", "--virtual-address=192.0.2.1", "--server-setting=backup-every=often", "--cluster-cidr=172.16.0.0/12"]
        said = self.attempt("m1", f"trireme install {' '.join(wrong)} --runtime-dir=/tmp").stderr
        for part in ("No_name", "192.0.2.1", "backup-every", "172.16.0.0/12"):
            self.assertIn(part, said)
        self.assertIn(f"{LAN} is in use", self.attempt("m1", f"trireme install --no-node --virtual-address={LAN}").stderr)
        self.assertIn("would run systemctl restart trireme-node.service", self.on("m1", f"trireme install {RUNTIME} --dry-run"))

    def one_command_makes_a_cluster(self):
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        with self.timed("install"):
            said = self.on("m1", f"trireme install {RUNTIME} --virtual-address={VIRTUAL} --registries=/tmp/registries.yaml")
        with self.timed("a pod that answers"):
            self.on("m1", "kubectl create deployment web --image=a.example.test/nginx:1; kubectl expose deployment web --port=80")
            self.web = self.on("m1", "kubectl get service web -o jsonpath={.spec.clusterIP}")
            self.passes("m1", f"curl --fail --max-time 1 {self.web}")
        return join_commands(self.on, said)

    def a_second_run_changes_nothing(self):
        state = "pgrep 'trireme|nginx'; find /etc/trireme /etc/systemd/system /usr/local/bin/trireme -type f -printf '%p %i %T@\\n'"
        before = self.on("m1", state)
        self.assertIn("Nothing to do", self.on("m1", "trireme install"))
        self.assertIn("--name differs", self.attempt("m1", "trireme install --name=other").stderr)
        self.assertEqual(self.on("m1", state), before)

    def root_trusts_no_file_of_the_masters_user(self):
        user = "setpriv --reuid=trireme --regid=trireme --clear-groups"
        self.on("m1", "chmod 644 /etc/trireme/upgrade.key; trireme install")
        self.assertIn("Permission denied", self.attempt("m1", f"{user} cat /etc/trireme/upgrade.key").stderr)
        self.assertEqual(self.on("m1", "realpath /root/.kube/config"), "/etc/trireme/kubeconfig\n")
        places = "/etc/trireme /etc/systemd/system /usr/local/bin/trireme /var/lib/trireme-upgrade"
        writable = f"find {places} ! -type l '(' -user trireme -o -group trireme -perm /020 -o -perm /002 ')' -prune -print"
        self.assertEqual(self.on("m1", writable).split(), ["/etc/trireme/tls", "/var/lib/trireme-upgrade/inbox"])
        self.on("m1", f"cd /etc/trireme/tls; {user} ln -s ../upgrade.key link.key; cp admin.crt link.crt")
        ask = "trireme cluster status --server=127.0.0.1:6443 --ca=/etc/trireme/tls/ca.crt --identity=/etc/trireme/tls/link"
        self.assertIn("to another user's file", self.attempt("m1", ask).stderr)

    def another_build_replaces_the_binary_and_keeps_the_pods(self):
        before = [self.on("m1", f"pgrep {name}") for name in ("nginx", "trireme")]
        self.on("m1", "cp /media/trireme/trireme /var/lib/new; echo >>/var/lib/new; /var/lib/new install")
        self.on("m1", "cmp /var/lib/new /usr/local/bin/trireme; trireme snapshot inspect /var/backups/trireme/before-upgrade-*")
        self.on("m1", "rm /var/backups/trireme/before-upgrade-*; trireme upgrade /media/trireme/trireme")
        self.on("m1", "cmp /media/trireme/trireme /usr/local/bin/trireme; cmp /var/lib/new /usr/local/lib/trireme/before-upgrade")
        self.assertEqual(self.on("m1", "pgrep nginx"), before[0])
        self.assertFalse(set(self.on("m1", "pgrep trireme").split()) & set(before[1].split()))

    def kept_data_are_taken_up_again(self):
        self.on("m1", "trireme uninstall --keep-data; ! pgrep 'trireme|containerd'")
        self.on("m1", f"trireme install {RUNTIME}")
        self.passes("m1", "kubectl get deployment web")

    def manifests_are_applied_and_pruned(self):
        self.on("m1", "cd /etc/trireme/manifests; cat >.new; mv .new a.yaml", f"{config_map('a')}\n---\n{config_map('b')}")
        self.passes("m1", "kubectl get configmap a b")
        self.on("m1", "cd /etc/trireme/manifests; echo '[' >.new; mv .new a.yaml")
        self.passes("m1", "kubectl get -n kube-system configmap trireme-manifests-m1 -o jsonpath={.data.errors} | grep a.yaml")
        self.on("m1", "kubectl get configmap a b; cd /etc/trireme/manifests; cat >b.json; rm a.yaml", config_map("b"))
        self.passes("m1", "kubectl get configmap a 2>&1 | grep NotFound")
        self.on("m1", "kubectl get configmap b")

    def a_person_gets_rights_from_rbac(self):
        self.on("m1", "trireme kubeconfig --user=jane --group=shop >/tmp/jane")
        self.assertIn('User "jane" cannot list', self.attempt("m1", "kubectl --kubeconfig=/tmp/jane get pods").stderr)
        self.on("m1", "kubectl create rolebinding shop --clusterrole=view --group=shop; kubectl --kubeconfig=/tmp/jane get pods")

    def the_printed_commands_add_machines(self, joins):
        # The node first: it is told of one master, and must learn of the others.
        self.on("n1", f"{joins[2]} {RUNTIME}")
        self.on("m2", f"{joins[0]} {RUNTIME}")
        self.assertIn("the token has been used", self.attempt("m3", f"{joins[0]} --no-node").stderr)
        self.on("m3", f"{joins[1]} --no-node")
        wait_for("three voters", lambda: sorted(self.members("m3").values()) == ["leader", "voter", "voter"], pause=0.3)
        self.passes("n1", f"curl --fail --max-time 1 {self.web}")
        self.passes("n1", f"cd /var/lib/kubelet/pki; grep {VIRTUAL} masters; test $(grep -c . masters) = 4")

    def the_doctor_finds_a_wrong_mtu(self, token):
        def doctor(machine, expected):
            self.passes(machine, f"trireme doctor --bundle=/tmp/bundle.tgz | grep '{expected}'")
        for topic in ("pod network .*: 2", "units", "quorum", "certificates", "backups", "ports", "clocks", "nodes", "DNS"):
            doctor("m1", f"^ok  *{topic}")
        self.on("m2", "ip link set eth0 mtu 1300")
        doctor("n1", "^PROBLEM .*small packets reach the pods of m2")
        self.on("m2", "ip link set eth0 mtu 1500")
        bundle = self.on("n1", "tar -xzOf /tmp/bundle.tgz")
        self.assertIn('"token": "redacted"', bundle)
        self.assertNotIn(token.split(".")[1], bundle)

    def the_cluster_survives_a_power_cut(self):
        self.on("m2", "trireme cluster transfer m1")
        self.passes("m1", f"ip address | grep {VIRTUAL}")
        ask = f"curl --fail --max-time 0.5 --cacert /var/lib/kubelet/pki/ca.crt https://{VIRTUAL}:6443/readyz"
        self.passes("n1", ask)
        with self.timed("the virtual address moves"):
            self.machines.cut_power("m1")
            self.passes("n1", ask)
        self.on("n1", "systemctl restart trireme-node")
        self.on("m2", """kubectl run late --image=a.example.test/nginx:1 --overrides='{"spec": {"nodeName": "n1"}}'""")
        self.passes("m2", "kubectl get pod late | grep Running")
        self.machines.boot_systemd("m1")
        self.passes("n1", f"curl --fail --max-time 1 {self.web}")

    def a_reboot_and_an_expired_certificate_need_no_care(self):
        issue = "trireme certs issue --authority=/etc/trireme/tls --admin=/tmp/old --node=n1=/tmp/old --master=m2=/tmp/old --valid-days=0s"
        self.on("m2", f"{issue} --san={self.machines.addresses['m2']} --san={VIRTUAL}")
        self.on("m2", "systemctl stop trireme-server; cp /tmp/old/apiserver.* /etc/trireme/tls")
        self.on("n1", "systemctl stop trireme-node; sed -i /^token/d /etc/trireme/node.yaml")
        for file in ("n1.crt", "n1.key"):
            self.on("n1", f"cat >/var/lib/kubelet/pki/{file}", self.on("m2", f"cat /tmp/old/{file}"))
        # A certificate is valid throughout its last second.
        end = self.on("n1", "openssl x509 -noout -enddate -in /var/lib/kubelet/pki/n1.crt").strip().split("=")[1]
        self.passes("n1", f"test $(date +%s) -gt $(date -d '{end}' +%s)")
        self.on("m2", "systemctl start trireme-server; openssl x509 -checkend 3600 -in /etc/trireme/tls/apiserver.crt")
        self.on("n1", "systemctl start trireme-node")
        self.passes("n1", "openssl x509 -checkend 86400 -in /var/lib/kubelet/pki/n1.crt")

        with self.timed("a reboot of master and node"):
            self.machines.reboot("m1")
            self.passes("m1", "systemctl is-active trireme-server && systemctl is-active trireme-node")
        for master in ("m1", "m2", "m3"):
            self.passes("n1", f"curl --fail --max-time 5 --cacert /var/lib/kubelet/pki/ca.crt https://{self.machines.addresses[master]}:6443/readyz")
        self.passes("n1", f"curl --fail --max-time 1 {self.web}")
