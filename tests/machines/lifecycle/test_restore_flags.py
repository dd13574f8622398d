"""`trireme install --restore` with --drill and --new-ca, and with flags that change after an interruption."""

from database import BACKUPS, DatabaseCase

RESTORE = "trireme install --no-node --recovery-key=recovery.key --restore=/var/lib/saved"
KEYS = "cd /etc/trireme; sha256sum tls/ca.key tls/secrets.key upgrade.key upgrade.pub"
SAVED = "find /var/lib/saved -printf '%p %s %U %m\n' | sort"


class RestoreFlags(DatabaseCase):
    def setUp(self) -> None:
        self.power_on("m1", "m2")
        self.on("m1", "trireme install --no-node --server-setting=disk-reserve=1000000 --server-setting=log-json=true")
        self.revision = self.on("m1", "kubectl create secret generic early -o jsonpath={.metadata.resourceVersion}")
        self.on("m1", "kubectl create secret generic late")
        self.wait_for_backup("m1")
        saved = self.on("m1", f"systemctl stop trireme-server; tar -czC {BACKUPS} . | base64")
        self.on("m2", "mkdir /var/lib/saved; base64 -d | tar -xzC /var/lib/saved", saved)
        self.on("m2", "cat >recovery.key", self.on("m1", "trireme snapshot recovery-key"))

    def interrupt(self, command: str, program: str, argument: str) -> None:
        """Has the command fail where it runs a program with an argument."""
        script = f'#!/bin/sh\ncase " $* " in *" {argument} "*) exit 1 ;; esac\nexec /usr/bin/{program} "$@"\n'
        self.on("m2", f"install /dev/stdin /usr/local/bin/{program}", script)
        self.fails("m2", command, program)
        self.on("m2", f"rm /usr/local/bin/{program}")

    def check_new_keys(self) -> None:
        self.assertFalse(set(self.on("m1", KEYS).splitlines()) & set(self.on("m2", KEYS).splitlines()))

    def test_a_drill_leaves_its_source_alone(self) -> None:
        before = self.on("m2", SAVED)
        with_node = RESTORE.replace("--no-node", self.machines.install_flags)
        self.assertIn("restorable up to", self.on("m2", f"{with_node} --drill; kubectl get secret early late"))
        self.on("m2", "test ! -e /etc/systemd/system/trireme-node.service; grep isolated /etc/trireme/server.yaml")
        with self.subTest("keys"):
            self.check_new_keys()
        self.on("m2", "trireme uninstall --yes")
        self.assertEqual(self.on("m2", SAVED), before)

        # The spare machine then replaces the lost one.
        self.on("m2", f"cp -r /var/lib/saved/. {BACKUPS}; {RESTORE.replace('/var/lib/saved', BACKUPS)}; kubectl get secret late")
        self.on("m2", "cd /etc/trireme; grep disk-reserve server.yaml; grep log-json server.yaml")

    def test_an_interrupted_restore_keeps_its_new_ca(self) -> None:
        self.interrupt(f"{RESTORE} --new-ca", "chown", BACKUPS)
        self.on("m2", f"{RESTORE} --new-ca; kubectl get secret early late")
        self.check_new_keys()

    def test_flags_that_are_added_later_are_not_ignored(self) -> None:
        self.interrupt(RESTORE, "systemctl", "enable")
        with self.subTest("--new-ca"):
            self.fails("m2", f"{RESTORE} --new-ca --dry-run", "an interrupted restore")
        self.on("m2", f"{RESTORE} --at={self.revision}; kubectl get secret early")
        self.fails("m2", "kubectl get secret late", "NotFound")
