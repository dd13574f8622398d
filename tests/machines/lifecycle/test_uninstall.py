"""`trireme uninstall` loses neither volumes nor the key of the backups, and installations keep tokens out of logs."""

import re

from database import BACKUPS, DatabaseCase

KEYS = "/var/lib/trireme-recovery"
VOLUMES = "/var/lib/kubelet/local-volumes"


class Uninstall(DatabaseCase):
    def test_what_stays_restores_the_cluster(self) -> None:
        self.power_on("m1")
        self.install_database()
        self.on("m1", "kubectl create secret generic kept; kubectl exec db -- redis-cli save")
        self.wait_for_backup("m1")
        self.fails("m1", "trireme uninstall", "permanently deletes", "Give --yes")
        self.check_rows()

        disk = "/var/lib/kubelet/disk"
        self.on("m1", f"mkdir /opt/disk {disk}; touch /opt/disk/file; mount --bind /opt/disk {disk}")
        said = self.on("m1", "trireme uninstall --yes; test -e /opt/disk/file")
        [key] = self.on("m1", f"find {KEYS} -type f -user root -perm 600").split()
        self.assertIn(f"The recovery key stays in {key}", said)
        self.assertIn(f"The volumes in {VOLUMES} stay", said)

        trireme = "/media/trireme/trireme"
        self.on("m1", f"{trireme} install --restore={BACKUPS} --recovery-key={key} {self.machines.install_flags}; kubectl get secret kept")
        self.check_rows()
        self.on("m1", "trireme uninstall --yes --delete-volumes --delete-recovery-key; test ! -e /var/lib/kubelet")
        self.assertEqual(self.on("m1", f"find {KEYS} -type f").split(), [key])

        said = self.on("m1", f"script --quiet --return --command '{trireme} install --no-node' /dev/null")
        self.assertEqual(len(re.findall("--token", said)), 3, "a terminal gets the tokens of two masters, and one for nodes")
