"""`trireme upgrade` on three masters and a node."""

from installation import InstallationCase

NEW = "/var/lib/new"
# The master does not start with the new binary.
OBSTACLE = """mkdir -p /run/systemd/system/trireme-server.service.d; cd /run/systemd/system/trireme-server.service.d
printf '[Service]\\nExecStartPre=cmp --silent /usr/local/bin/trireme /media/trireme/trireme\\n' >test.conf; systemctl daemon-reload"""
REFUSING_NFT = f"""#!/bin/sh
if [ "$*" = "-f -" ] && [ "$(stat -c %s /usr/local/bin/trireme)" = "$(stat -c %s {NEW})" ]; then exit 1; fi
exec "$0.real" "$@"
"""
RUNNING = "for pid in $(pgrep -f '^/usr/local/bin/trireme (server|agent)'); do stat -Lc %s /proc/$pid/exe; done"


class Upgrade(InstallationCase):
    def upgraded(self):
        """The machines whose processes all run the new binary, which is the longer one."""
        size = self.on("m1", f"stat -c %s {NEW}").strip()
        return [name for name in self.machines.addresses if set(self.on(name, RUNNING).split()) == {size}]

    def test_an_upgrade_stops_goes_on_and_goes_back(self):
        self.power_on("m1", "m2", "m3", "n1")
        self.install()
        self.on("m1", f"cp /media/trireme/trireme {NEW}; echo >>{NEW}")
        with self.undisturbed():
            self.what_is_wrong_changes_nothing()
            self.on("m1", "trireme cluster transfer m1")
            self.on("m3", OBSTACLE)
            self.fails("m1", f"trireme upgrade {NEW}", "m3: ", "It runs its previous binary again", "It has upgraded: m2.", "To go back")
            self.assertEqual(self.upgraded(), ["m2"])
            self.on("m3", "rm -r /run/systemd/system/trireme-server.service.d; systemctl daemon-reload")
            self.assertIn("upgrade n1 (3 of 3)", self.on("m1", f"trireme upgrade {NEW}"))
            self.assertEqual(self.upgraded(), ["m1", "m2", "m3", "n1"])
            self.assertIn("Nothing to do", self.on("m1", f"trireme upgrade {NEW}"))
            self.on("m1", "for file in /var/backups/trireme/before-upgrade-*; do trireme snapshot inspect $file; done")

            self.on("n1", "rm /etc/trireme/upgrade.pub")
            self.fails("m1", "trireme upgrade /usr/local/lib/trireme/before-upgrade", "left out", "n1: its /etc/trireme/upgrade.pub")
            self.assertEqual(self.upgraded(), ["n1"])

    def what_is_wrong_changes_nothing(self):
        masters = [self.on(name, "pgrep trireme") for name in self.machines.addresses]
        self.fails("m1", "trireme upgrade /etc/passwd", "not a binary")
        self.fails("m2", "trireme upgrade /bin/true", "the first master has it")
        self.on("m1", "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out /tmp/other.key")
        self.fails("m1", f"trireme upgrade --key=/tmp/other.key {NEW}", "nothing was changed", "does not have this upgrade key")
        self.fails("m1", "trireme upgrade /bin/true", "no build of Trireme", "Its binary was not replaced")
        self.assertIn("would upgrade n1 (4 of 4)", self.on("m1", f"trireme upgrade --dry-run {NEW}"))
        # Root checks the signature itself, whoever has filled the inbox.
        order = """'{"order": "{}", "signature": ""}'"""
        self.on("m3", f"echo {order} >/tmp/order; mv /tmp/order /var/lib/trireme-upgrade/inbox/order")
        self.passes("m3", "journalctl --unit=trireme-upgrade | grep 'no key in /etc/trireme/upgrade.pub has signed'")
        self.fails("m1", "kubectl --kubeconfig=/dev/null --server=https://127.0.0.1:6443 --certificate-authority=/var/lib/client/ca.crt"
                   " --token=$(cat /var/lib/client/token) get --raw /trireme/upgrade", "needs a certificate of system:masters")
        self.assertEqual([self.on(name, "pgrep trireme") for name in self.machines.addresses], masters)

    def test_a_machine_goes_back_when_the_command_is_interrupted(self):
        self.power_on("m1")
        self.install()
        self.on("m1", f"cp /media/trireme/trireme {NEW}; echo >>{NEW}")
        # The master's unit ends the command before it starts the new binary.
        self.on("m1", """mkdir -p /run/systemd/system/trireme-server.service.d; cd /run/systemd/system/trireme-server.service.d
            printf '[Service]\\nExecStartPre=-+systemctl kill command\\n' >test.conf; systemctl daemon-reload""")
        self.on("m1", f"systemd-run --unit=command /usr/local/bin/trireme upgrade --timeout=20s {NEW}")
        self.passes("m1", "grep 'has not confirmed.*It runs its previous binary again' /var/lib/trireme-upgrade/state.json")
        self.on("m1", "cmp /usr/local/bin/trireme /media/trireme/trireme; kubectl get pod web")
        self.assertEqual(self.upgraded(), [])

    def test_a_machine_goes_back_when_its_new_rules_are_refused(self) -> None:
        self.power_on("m1")
        self.install()
        self.on("m1", f"cp /media/trireme/trireme {NEW}; echo >>{NEW}")
        self.on("m1", "cd /usr/local/lib/trireme/runtime/bin; cp nft nft.real; cat >new; chmod +x new; mv new nft", REFUSING_NFT)
        self.fails("m1", f"trireme upgrade --timeout=30s {NEW}", "network does not work", "It runs its previous binary again")
        self.assertEqual(self.upgraded(), [])
