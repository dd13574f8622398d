"""The base of tests of docs/operate: an installed cluster with a database on a claim, whose rows must survive."""

import os
import re
import shutil

import images
from cluster import TREE
from installation import REGISTRIES, InstallationCase
from packages import run

MANIFESTS = "/etc/trireme/manifests"
DATABASE = """---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: db, annotations: {trireme.io/prune: 'false'}}, spec: {
 volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
 containers: [{name: db, image: 'a.example.test/redis:1', args: [--appendonly, 'yes', --appendfsync, always],
               volumeMounts: [{name: data, mountPath: /data}]}]}}
"""
ROWS = [str(number) for number in range(100)]
# The status of a shell whose child got SIGKILL.
KILLED = 137


def printed(page: str, heading: str) -> str:
    """The first block for an installed machine below a heading."""
    section = (TREE / "docs/operate" / page).read_text().split(f"## {heading}\n")[1]
    return section.split("```sh systemd\n")[1].split("```")[0].strip()


class DatabaseCase(InstallationCase):
    def install_database(self, program: str = "trireme") -> None:
        images.build("redis")
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        self.on("m1", f"{program} install {self.machines.install_flags} --registries=/tmp/registries.yaml")
        self.on("m1", f"cat >{MANIFESTS}/db.yaml", DATABASE)
        self.passes("m1", "kubectl exec db -- redis-cli ping")
        self.on("m1", f"kubectl exec db -- redis-cli rpush rows {' '.join(ROWS)}")

    def check_rows(self, machine: str = "m1") -> None:
        """Has the database read them from its volume."""
        self.on(machine, "kill -9 $(pgrep redis-server) || true")
        self.passes(machine, "kubectl exec db -- redis-cli ping | grep PONG")
        self.assertEqual(self.on(machine, "kubectl exec db -- redis-cli lrange rows 0 -1").split(), ROWS)

    def join_command(self, master: str, command: str) -> str:
        return str(re.findall(r"trireme install .*", self.on(master, command))[0])

    def kill_and_repeat(self, machine: str, command: str, success: str | None = None) -> None:
        """Kills a command after its first line of output, the next run after its second, and so on, until one ends or prints `success`."""
        for lines in range(1, 30):
            done = self.attempt(machine, f"""rm -f /tmp/steps; mkfifo /tmp/steps; {command} >/tmp/steps &
                n=0; while read -r line; do echo "$line"; n=$((n + 1)); if [ $n = {lines} ]; then kill -9 $! || true; fi; done </tmp/steps
                wait $!""")
            if success and success in done.stdout:
                return
            if done.returncode != KILLED:
                break
        self.assertEqual(done.returncode, 0, done.stderr)

    def wait_for_three_members(self, master: str) -> None:
        roles = "trireme cluster status -o json | grep '\"role\"' | cut -d'\"' -f4 | sort | xargs"
        self.passes(master, f"{roles} | grep -x 'leader voter voter'")

    def provide_last_release(self) -> None:
        """Makes version 0.2.0 the machines' program `old`."""
        given = [path for path in os.environ.get("TRIREME_RELEASES", "").split(":") if "41ced11" in path]
        archive = TREE / "../shared/released/41ced11/trireme.zst"
        old = self.machines.folder / "media/old"
        if given:
            shutil.copy(given[0], old)
        elif archive.exists():
            run("zstd", "--decompress", archive, "-o", old)
        else:
            self.skipTest("TRIREME_RELEASES does not have 41ced11")
        old.chmod(0o755)
