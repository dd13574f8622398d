"""Small machines' faults: a clock that starts in 1970 or next year, and a disk whose syncs take ten seconds.

Needs a binary that is not static.
"""

import time
from pathlib import Path

from cluster import wait_for
from installation import InstallationCase
from packages import run

FAKETIME = "FAKETIME_TIMESTAMP_FILE=/etc/clock FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1"
FAKETIME += " FAKETIME_FORCE_MONOTONIC_FIX=0 FAKETIME_DISABLE_SHM=1"
STATE = "kubectl get pod web -o jsonpath='{.metadata.uid} {.metadata.deletionTimestamp} {.status.containerStatuses[0].restartCount}'"


class Faults(InstallationCase):
    def preload(self, machine, library, variables=""):
        for unit in ("server", "node"):
            folder = f"/etc/systemd/system/trireme-{unit}.service.d"
            self.on(machine, f"mkdir -p {folder}; cat >{folder}/fault.conf", f"[Service]\nEnvironment=LD_PRELOAD={library} {variables}\n")
        self.on(machine, "systemctl daemon-reload")

    def slow_down(self, machine):
        run("gcc", "-shared", "-fPIC", "-o", self.machines.folder / "media/slow_sync.so", Path(__file__).with_name("slow_sync.c"))
        self.preload(machine, "/media/trireme/slow_sync.so")
        self.on(machine, "systemctl try-restart trireme-server 'trireme-node*'")

    def test_a_machine_that_boots_in_1970_serves_when_its_clock_is_set(self):
        self.power_on("m1")
        self.install()
        files = f"cat /etc/trireme/tls/*.crt /var/lib/kubelet/pki/*.crt; {STATE} | cut -d' ' -f1,2"
        before = self.on("m1", files)
        self.preload("m1", next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), FAKETIME)
        self.on("m1", f"echo -{int(time.time()) - 10} >/etc/clock")
        self.machines.cut_power("m1")
        self.machines.boot_systemd("m1")
        self.passes("m1", "systemctl show --property=StatusText trireme-server | grep 'm1 serves'")
        self.fails("m1", "kubectl get --raw /api", "logged in")
        # Past the time after which the leader takes a silent node for dead.
        self.passes("m1", "test $(($(date +%s) - $(stat -c %Y /etc/clock))) -gt 60")
        self.on("m1", "echo +0 >/etc/clock")
        self.passes("m1", f"curl --fail --max-time 1 {self.web}")
        self.passes("m1", "kubectl wait node m1 --for=condition=Ready --timeout=0; kubectl logs web")
        self.assertEqual(self.on("m1", files), before)

    def test_a_machine_that_started_a_year_ahead_serves_when_its_clock_is_set(self) -> None:
        self.power_on("m1")
        self.install()
        self.preload("m1", next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), FAKETIME)
        self.on("m1", "echo +400d >/etc/clock; systemctl restart trireme-server; systemctl restart trireme-node")
        for certificate in ("/etc/trireme/tls/apiserver.crt", "/var/lib/kubelet/pki/m1.crt"):
            self.passes("m1", f"openssl x509 -in {certificate} -noout -checkend {401 * 86400}")
        self.on("m1", "echo +0 >/etc/clock")
        self.passes("m1", "kubectl run after --image=a.example.test/nginx:1")
        self.passes("m1", "kubectl wait pod after --for=condition=Ready --timeout=0; kubectl logs after")

    def test_a_machine_that_was_installed_a_year_ahead_serves_when_its_clock_is_set(self) -> None:
        self.power_on("m1")
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        self.preload("m1", library, FAKETIME)
        flags = "--runtime-dir=/media/runtime --node-setting=rotate-server-certificates=true"
        self.on("m1", f"echo +400d >/etc/clock; LD_PRELOAD={library} {FAKETIME} trireme install {flags}")
        # kubectl has the real time, which `kubectl certificate approve` would write.
        kubectl = "kubectl --insecure-skip-tls-verify"
        approval = '{"status": {"conditions": [{"type": "Approved", "status": "True"}]}}'
        approve = f"{kubectl} get csr -o name | xargs -rn1 {kubectl} patch --subresource=approval --type=merge -p '{approval}'"
        self.passes("m1", f"{approve}; ls /var/lib/kubelet/pki/kubelet-serving.crt")
        self.on("m1", "echo +0 >/etc/clock")
        self.passes("m1", "kubectl wait node m1 --for=condition=Ready --timeout=0")
        self.passes("m1", f"{approve}; openssl verify -CAfile /etc/trireme/tls/ca.crt /var/lib/kubelet/pki/*.crt")

    def test_a_single_master_outlasts_slow_syncs(self):
        self.power_on("m1")
        self.install()
        self.slow_down("m1")
        processes = f"systemctl show --property=MainPID trireme-server trireme-node; {STATE}"
        before = self.on("m1", processes)
        self.on("m1", "touch /run/slow-disk")
        begun = time.monotonic()
        self.on("m1", "kubectl create configmap slow")
        self.assertGreater(time.monotonic() - begun, 9)
        # This one queues behind the cluster's own writes, and may time out.
        self.attempt("m1", "kubectl create configmap slower")
        self.on("m1", "rm /run/slow-disk; kubectl create deployment after --image=a.example.test/nginx:1")
        self.passes("m1", f"kubectl wait deployment after --for=condition=Available --timeout=0; curl --fail --max-time 1 {self.web}")
        self.assertEqual(self.on("m1", processes), before)

    def test_three_masters_go_on_with_a_leader_whose_syncs_are_slow(self):
        self.power_on("m1", "m2", "m3")
        self.install()
        self.slow_down("m3")
        self.passes("m1", "trireme cluster transfer m3")
        with self.undisturbed():
            self.on("m3", "touch /run/slow-disk")
            answers = lambda: int(self.on("m1", "wc -l </var/lib/client/log"))  # noqa: E731
            # With ten seconds a write, these would take more than eight minutes.
            enough = answers() + 100
            wait_for("fifty writes", lambda: answers() >= enough, pause=1)
