"""The base of tests of docs/operate: an installed cluster with a database on a claim, whose rows must survive."""

import os
import re
import shutil
import textwrap
from pathlib import Path

import images
from cluster import TREE
from installation import REGISTRIES, InstallationCase

BACKUPS = "/var/backups/trireme"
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
ENCRYPTION_CONFIG = """---
{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [
 {resources: [secrets], providers: [{aescbc: {keys: [{name: old, secret: AAAAAAAAAAAAAAAAAAAAAA==}]}}]}]}
"""
ROWS = [str(number) for number in range(100)]
# The status of a shell whose child got SIGKILL.
KILLED = 137
# A take-over prints about 60 lines, and needs a further run to undo each attempt.
STEPS_MAX = 200


def blocks(page: str, language: str) -> list[str]:
    text = (TREE / "docs/operate" / page).read_text()
    return [textwrap.dedent(block) for block in re.findall(rf"^ *```{language}\n(.*?)^ *```", text, re.DOTALL | re.MULTILINE)]


def printed(page: str, heading: str) -> str:
    """The first block for an installed machine below a heading."""
    section = (TREE / "docs/operate" / page).read_text().split(f"## {heading}\n")[1]
    return section.split("```sh systemd\n")[1].split("```")[0].strip()


def copy_release(program: Path) -> bool:
    """Whether the previous release can be had."""
    if not (previous := os.environ.get("TRIREME_PREVIOUS")):
        return False
    shutil.copy(previous, program)
    program.chmod(0o755)
    return True


class DatabaseCase(InstallationCase):
    def install_database(self, program: str = "trireme", is_interrupted: bool = False) -> None:
        images.build("redis")
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        install = self.kill_and_repeat if is_interrupted else self.on
        install("m1", f"{program} install {self.machines.install_flags} --registries=/tmp/registries.yaml")
        self.on("m1", f"cat >{MANIFESTS}/db.yaml", DATABASE)
        self.write_rows()

    def write_rows(self, machine: str = "m1") -> None:
        self.passes(machine, "kubectl exec db -- redis-cli ping")
        self.on(machine, f"kubectl exec db -- redis-cli rpush rows {' '.join(ROWS)}")

    def check_rows(self, machine: str = "m1") -> None:
        """Has the database read them from its volume."""
        self.on(machine, "kill -9 $(pgrep redis-server) || true")
        self.passes(machine, "kubectl exec db -- redis-cli ping | grep PONG")
        self.assertEqual(self.on(machine, "kubectl exec db -- redis-cli lrange rows 0 -1").split(), ROWS)

    def join_command(self, master: str, command: str, program: str = "trireme") -> str:
        return program + str(re.findall(r"trireme( install .*)", self.on(master, command))[0])

    def add_masters(self, program: str = "trireme") -> None:
        for name in ("m2", "m3"):
            self.on(name, f"{self.join_command('m1', 'trireme cluster add', program)} --no-node")
        self.wait_for_three_members("m1")

    def wait_for_backup(self, name: str, listing: str = f"trireme snapshot list {BACKUPS}") -> None:
        write = """echo '{"metadata": {"generateName": "mark-"}}' | kubectl create --raw /api/v1/namespaces/default/configmaps -f -"""
        revision = re.findall(r'"resourceVersion":"(\d+)"', self.on(name, write))[0]
        self.passes(name, f"{listing} 2>&1 | awk '/^continuous/ && $NF >= {revision}' | grep .")

    def replace_machine(self) -> None:
        """m1 is lost. The machine `new` gets its name, address, backups and volumes, and recovery.key."""
        key = self.on("m1", "trireme snapshot recovery-key")
        saved = self.on("m1", f"systemctl stop trireme-server; tar -cz {BACKUPS} /var/lib/kubelet/local-volumes | base64")
        self.machines.cut_power("m1")
        self.machines.addresses["new"] = self.machines.addresses["m1"]
        self.machines.boot_systemd("new")
        self.on("new", "hostname m1; base64 -d | tar -xzC /", saved)
        self.on("new", "cat >recovery.key", key)

    def kill_and_repeat(self, machine: str, command: str, success: str | None = None) -> None:
        """Kills each run of a command at the first line that no run was killed at, until one ends or prints `success`."""
        self.on(machine, "echo '<>' >/tmp/seen")
        for _ in range(STEPS_MAX):
            # A line counts up to its first process id or long number, which may be a time, a count or the address before a token.
            done = self.attempt(machine, f"""rm -f /tmp/steps; mkfifo /tmp/steps; seen=$(cat /tmp/seen); {command} >/tmp/steps &
                exec </tmp/steps
                while read -r line; do
                  echo "$line"; step=${{line%%[0-9][0-9][0-9]*}}; step="<${{step%%/proc/*}}>"
                  case $seen in *"$step"*) ;; *) kill -9 $! || true; echo "$step" >>/tmp/seen; cat ;; esac
                done
                wait $!""")
            if success and success in done.stdout:
                return
            if "run this command again when kube-apiserver answers" in done.stderr:
                self.passes(machine, "kubectl get --raw /readyz")
            elif done.returncode != KILLED:
                break
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def wait_for_three_members(self, master: str) -> None:
        roles = "trireme cluster status -o json | grep '\"role\"' | cut -d'\"' -f4 | sort | xargs"
        self.passes(master, f"{roles} | grep -x 'leader voter voter'")

    def provide_release(self) -> None:
        """Makes the previous release the machines' program `old`."""
        if not copy_release(self.machines.folder / "media/old"):
            self.skipTest("TRIREME_PREVIOUS does not name the previous release")
