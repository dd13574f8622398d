"""A lost machine's local volumes: no pod starts on an empty one, and the commands of volume-backups.md bring the data back."""

import shutil

from database import BACKUPS, ROWS, DatabaseCase, printed
from packages import cached, unpack

PAGE = "volume-backups.md"
VOLUMES = "/var/lib/kubelet/local-volumes"
HAS_ROWS = f"kubectl exec db -- redis-cli llen rows | grep -x {len(ROWS)}"
WAITS = "kubectl get events | grep 'Creating the directory releases'"


class VolumeBackups(DatabaseCase):
    def test_a_database_waits_for_its_volume_and_restic_restores_it(self) -> None:
        self.power_on("m1")
        shutil.copy(cached("restic", lambda root: unpack("restic", root)) / "usr/bin/restic", self.machines.folder / "media")
        self.install_database()
        self.on("m1", "rm /etc/trireme/manifests/db.yaml")
        self.passes("m1", "kubectl get pv -o yaml | grep 'trireme.io/mounted: .true'")
        self.on("m1", printed(PAGE, "Create a repository"))
        self.on("m1", printed(PAGE, "Back up"))
        offsite = self.on("m1", "tar -cz /mnt/offsite /etc/restic.password | base64")
        self.wait_for_backup("m1")

        self.replace_machine()
        self.on("new", f"rm -r {VOLUMES}; base64 -d | tar -xzC /", offsite)
        said = self.on("new", f"trireme install --restore {BACKUPS} --recovery-key recovery.key {self.machines.install_flags} 2>&1")
        self.assertRegex(said, rf"m1: {VOLUMES}/pvc-\S+ \(claim default/data\)")
        self.passes("new", WAITS)
        self.fails("new", f"ls -d {VOLUMES}/pvc-*")
        self.on("new", printed(PAGE, "Restore"))
        self.passes("new", HAS_ROWS)

        # A running container keeps its mount through a restart of the agent. The next one waits.
        container = self.on("new", f"pgrep redis-server; mv {VOLUMES} {VOLUMES}.away; systemctl restart trireme-node")
        self.passes("new", HAS_ROWS)
        self.assertEqual(self.on("new", "pgrep redis-server"), container)
        self.on("new", f"kubectl delete events --all; kill -9 {container}")
        self.passes("new", WAITS)
        self.on("new", f"mv -T {VOLUMES}.away {VOLUMES}")
        self.passes("new", HAS_ROWS)
