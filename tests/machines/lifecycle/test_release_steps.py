"""The steps between releases: one is rolled, there and back. A larger one is refused, and works with all masters stopped."""

import re

import test_procedures
from database import DatabaseCase

MASTERS = ("m1", "m2", "m3")
NEW = "/media/trireme/trireme"
OLD = "/media/trireme/old"
PROCESSES = "pgrep -f '^/usr/local/bin/trireme (server|agent)'"
# What a refused command must leave as it is.
STATE = f"""{PROCESSES} || true; ls /usr/local/lib/trireme /var/backups/trireme/before-upgrade-* 2>&1 || true
md5sum /usr/local/bin/trireme /etc/trireme/*.yaml /etc/trireme/installation.json /etc/systemd/system/trireme-*.service"""
BOTH_WAYS = ("release by release", "trireme snapshot save", "stop all masters")


class ReleaseSteps(DatabaseCase):
    def install_old(self) -> None:
        self.power_on(*MASTERS, "n1")
        self.provide_release()
        # The command that `install` prints runs the first `trireme` in PATH.
        for name in self.machines.addresses:
            self.on(name, f"ln -s {OLD} /usr/sbin/trireme")
        self.install()
        for name in self.machines.addresses:
            self.on(name, "rm /usr/sbin/trireme")
        self.check_all_run(OLD)

    def check_all_run(self, binary: str) -> None:
        for name in self.machines.addresses:
            self.on(name, f"pids=$({PROCESSES}); for pid in $pids; do cmp /proc/$pid/exe {binary}; done")

    def level_of(self, binary: str) -> str:
        return str(re.findall(r"feature level (\d+)", self.on("m1", f"{binary} version"))[0])

    def wait_for_level(self, level: str) -> None:
        self.passes("m1", f"trireme cluster status | grep -w 'level {level}'")

    def test_a_rolling_upgrade_and_its_downgrade_fail_no_request(self) -> None:
        self.install_old()
        level = self.level_of(OLD)
        with self.undisturbed():
            self.on("m1", f"trireme upgrade {NEW}")
            self.check_all_run(NEW)
            self.wait_for_level(self.level_of(NEW))

            self.on("m2", f"trireme install --server-setting level={level}")
            self.wait_for_level(level)
            self.on("m1", f"trireme upgrade {OLD}")
            self.check_all_run(OLD)

    def test_a_low_level_is_refused_until_all_masters_are_stopped(self) -> None:
        self.install_old()
        self.on("m2", "trireme install --server-setting level=9")
        self.wait_for_level("9")
        self.check_refusals("feature level 9,", "m2 has the setting level=9")
        self.upgrade_with_all_stopped()

        self.assertIn("the setting `level` of m2", self.attempt("m1", "trireme doctor").stdout)
        self.on("m2", "trireme install --unset level")
        self.wait_for_level(self.level_of(NEW))

    def check_refusals(self, *causes: str) -> None:
        before = [self.on(name, STATE) for name in MASTERS]
        for name, command in (("m1", f"upgrade --dry-run {NEW}"), ("m1", f"upgrade {NEW}"), ("m1", "install"), ("m3", "install")):
            self.fails(name, f"{NEW} {command}", "nothing was changed", *causes, *BOTH_WAYS)
        self.assertEqual([self.on(name, STATE) for name in MASTERS], before)

        self.on("m3", "systemctl stop trireme-server")
        self.fails("m3", f"{NEW} install", "nothing was changed", *causes)
        self.on("m3", "systemctl start trireme-server")

        self.fails("m1", f"trireme upgrade {NEW}", *causes, *BOTH_WAYS, "It runs its previous binary again", "upgraded: no machine")
        self.check_all_run(OLD)

    def upgrade_with_all_stopped(self) -> None:
        self.on("m1", """kubectl create secret generic kept --from-literal=a=b
            kubectl run other --image=a.example.test/nginx:1 --overrides='{"spec": {"nodeName": "n1"}}'
            kubectl wait --for=condition=Ready pod/other --timeout=120s""")
        objects = "kubectl get pods,services,nodes,serviceaccounts -o jsonpath={..metadata.uid}; "
        objects += "kubectl get secret kept -o jsonpath={.data}"
        containers = [self.on(name, "pgrep nginx") for name in ("m1", "n1")]
        before = self.on("m1", objects)

        steps = test_procedures.steps("upgrade.md", "Upgrade with all masters stopped")
        backup, stop, install, install_again, upgrade_nodes = (re.sub(r"(\./)?FILE", NEW, step) for step in steps)
        self.on("m1", backup)
        for name in MASTERS:
            self.on(name, stop)
        for _ in range(2):
            said = self.on("m1", f"timeout 100 {install}")
            self.assertIn("waits for a quorum: 1 of 3 voters run, and 2 are needed.\nNext, run this command on m2, m3.\nThen run", said)
        for name in ("m2", "m3"):
            self.assertIn(f"{name} serves.", self.on(name, install))
        self.assertIn("m1 serves.", self.on("m1", install_again))
        self.assertIn("upgrade n1 (1 of 1)", self.on("m1", upgrade_nodes))

        self.check_all_run(NEW)
        self.assertEqual(self.on("m1", objects), before)
        self.assertEqual([self.on(name, "pgrep nginx") for name in ("m1", "n1")], containers)
        self.on("m1", f"curl --fail --max-time 5 {self.web}; kubectl exec other -- true")

    def test_a_file_that_only_the_old_build_takes_stops_no_master(self) -> None:
        self.power_on("m1")
        self.provide_release()
        self.on("m1", f"""echo secret,jane,1,a,b >/etc/tokens.csv
            {OLD} install --no-node --server-setting=token-auth-file=/etc/tokens.csv
            cp /etc/trireme/server.yaml /tmp; printf -- '---\\nanonymous-auth: false\\n' >>/etc/trireme/server.yaml""")
        before = self.on("m1", STATE)
        self.fails("m1", f"{NEW} install", "nothing was changed", "server.yaml", "a second document")
        self.assertEqual(self.on("m1", STATE), before)
        self.fails("m1", f"trireme upgrade {NEW}", "a second document", "It runs its previous binary again")
        self.on("m1", f"cmp /proc/$({PROCESSES})/exe {OLD}; kubectl get namespaces")

        self.on("m1", "iconv -t UTF-16 /tmp/server.yaml >/etc/trireme/server.yaml")
        self.fails("m1", f"{NEW} install", "nothing was changed", "/etc/tokens.csv: line 1 has more than 4 columns")
        self.on("m1", f"{NEW} install --unset token-auth-file")
        self.on("m1", f"cmp /proc/$({PROCESSES})/exe {NEW}; kubectl get namespaces")

    def test_a_downgrade_by_two_releases_is_refused(self) -> None:
        self.power_on("m1")
        self.on("m1", "trireme install --no-node")
        # A program that answers like a release before the previous one. It need not be executable.
        source = r"""int puts(const char *); int main() { puts("{\"featureLevel\": 11}"); }"""
        self.on("m1", "cc -x c -o /tmp/older -; chmod -x /tmp/older", source)
        before = self.on("m1", STATE)
        for flags in ("--dry-run", ""):
            self.fails("m1", f"trireme upgrade {flags} /tmp/older",
                       "nothing was changed", "level 11", "release by release", "restore a backup")
        self.assertEqual(self.on("m1", STATE), before)

    def test_a_master_does_not_start_in_a_cluster_at_a_low_level(self) -> None:
        self.power_on("m1", "m2")
        self.provide_release()
        self.on("m1", "old install --no-node --server-setting level=9")
        join = f"{self.join_command('m1', 'trireme cluster add', NEW)} --no-node"
        self.fails("m2", join, "was added, but not started", "`trireme cluster remove m2`", "m1 has the setting level=9")
        self.fails("m2", join, "nothing was changed", "m1 has the setting level=9")
        self.on("m2", "! systemctl is-active trireme-server")

        self.on("m1", "trireme cluster remove m2; trireme install --unset level")
        self.on("m2", "trireme uninstall --yes")
        self.wait_for_level(self.level_of(OLD))
        self.assertIn("m2 serves.", self.on("m2", f"{self.join_command('m1', 'trireme cluster add', NEW)} --no-node"))
