"""Commands of several steps on three masters and a node: each is killed at every step, and run again."""

from database import DatabaseCase

NEW = "/media/trireme/trireme"
STATE = "/var/lib/trireme-upgrade/state.json"
HAS_ORDER = f"grep -qE 'installing|awaiting' {STATE}"


class Interruptions(DatabaseCase):
    def test_an_upgrade_from_the_previous_release(self) -> None:
        self.power_on("m1", "m2", "m3", "n1")
        self.provide_release()
        self.install_database("old")
        self.add_masters("old")
        self.on("n1", f"{self.join_command('m1', 'trireme cluster add-node', 'old')} {self.machines.install_flags}")
        container = self.on("m1", "trireme cluster transfer m1 >/dev/null; pgrep redis-server")
        upgrade = f"{NEW} upgrade {NEW}"
        self.kill_and_repeat("m1", upgrade, "upgrade m2")
        for name in ("m2", "m3", "m1", "n1"):
            # The binary arrives, and then the order; the machine waits for a confirmation that does not come.
            for has_begun in (f"test -e /var/lib/trireme-upgrade/inbox/binary || {HAS_ORDER}", HAS_ORDER):
                self.on("m1", f"{upgrade} >/tmp/said 2>&1 & echo $! >/tmp/pid")
                waited = self.attempt(name, "timeout 300 sh", f"until {has_begun}; do sleep 0.05; done")
                self.assertEqual(waited.returncode, 0, self.on("m1", "cat /tmp/said"))
                self.on("m1", "kill -9 $(cat /tmp/pid) || { cat /tmp/said; false; }")
            self.passes(name, f"grep awaitingConfirmation {STATE}")
        self.assertIn("Every machine runs the new binary", self.on("m1", upgrade))
        for name in self.machines.addresses:
            self.passes(name, "systemctl is-active trireme-upgrade | grep -x inactive")
            self.on(name, f"grep done {STATE}; for pid in $(pgrep -f '^/usr/local/bin/trireme [sa]'); do cmp /proc/$pid/exe {NEW}; done")
        self.on("m1", "cmp /usr/local/lib/trireme/before-upgrade /media/trireme/old")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def test_joins_rotations_and_removals(self) -> None:
        self.power_on("m1", "m2", "m3", "n1")
        self.install_database(is_interrupted=True)
        container = self.on("m1", "pgrep redis-server")
        for name, command, flags in (("m2", "add", self.machines.install_flags), ("m3", "add", "--no-node"),
                                     ("n1", "add-node", self.machines.install_flags)):
            self.kill_and_repeat(name, f"{self.join_command('m1', f'trireme cluster {command}')} {flags}")
        self.wait_for_three_members("m1")
        for step in ("rotate-ca", "retire-ca --yes"):
            self.kill_and_repeat("m2", f"trireme certs {step}")
        self.on("m1", "test $(grep -c BEGIN /etc/trireme/tls/ca.crt) = 1; kubectl get --raw /api/v1/nodes/n1/proxy/healthz")
        with self.subTest("a unit gets its new files"):
            self.kill_and_repeat("m3", "HTTPS_PROXY=http://127.0.0.1:3128 NO_PROXY='*' trireme install")
            self.on("m3", "grep -z :3128 /proc/$(systemctl show --property=MainPID --value trireme-server)/environ")

        self.on("m2", "cp /etc/trireme/installation.json /tmp")
        self.kill_and_repeat("m2", "trireme uninstall --yes", "systemctl disable")
        # As if it had been killed between leaving the cluster and recording that.
        self.on("m2", "cp /tmp/installation.json /etc/trireme; systemctl stop trireme-server")
        for name in ("m2", "m3", "n1"):
            self.kill_and_repeat(name, "trireme uninstall --yes --delete-volumes", "remove /etc/trireme")
            self.on(name, "test ! -e /etc/trireme/installation.json || trireme uninstall --yes; ! pgrep 'trireme|containerd'")
            self.assertEqual(self.attempt(name, "find /etc/trireme /var/lib/trireme /var/lib/kubelet -mindepth 1").stdout, "")
        self.assertEqual(self.on("m1", "kubectl get nodes -o name").split(), ["node/m1", "node/n1"])
        self.on("m1", "kubectl create configmap alone")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()
