"""Machines that boot systemd, in namespaces without a way out. Each sees this machine's files below an overlay of its own."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import runtimes
from cluster import BINARY, DISK_SETTINGS, LAN, REGISTRY_PORT, TREE, Cluster, wait_for
from packages import cached, run

# Only the journal and Trireme's units start. The machine gets neither this one's devices nor a writable /sys or /proc/sys/kernel.
BOOT = r"""set -e
hostname "$0"
until ip link show eth0 >/dev/null 2>&1; do sleep 0.02; done
ip link set lo up; ip link set eth0 up; ip address add "$1/24" dev eth0; ip route add default via "$2"
if [ -e disk.img ]; then mkdir -p disk; mount -o loop,discard disk.img disk; cd disk; fi
mkdir -p root upper work var/lib var/log
# A whiteout hides the host's .kube. Removing it would fail while the host's kubectl writes its cache.
if [ ! -e upper/root ]; then mkdir -m 700 upper/root; mknod upper/root/.kube c 0 0; fi
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
for folder in var/lib var/log; do mount --bind $folder root/$folder; done
mkdir -p root/media/trireme root/media/runtime
mount -o bind,ro "$3" root/media/trireme
mount -o bind,ro "$4" root/media/runtime
cd root
mount -t proc proc proc
for folder in kernel vm fs; do mount -o bind,ro proc/sys/$folder proc/sys/$folder; done
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then mount -t cgroup2 cgroup2 sys/fs/cgroup
else
  for names in $(awk -F: '$2 != "" { print $2 }' /proc/self/cgroup); do
    mkdir "sys/fs/cgroup/${names#name=}"
    case $names in name=*) options=none,$names ;; *) options=$names ;; esac
    mount -t cgroup -o "$options" cgroup "sys/fs/cgroup/${names#name=}"
  done
fi
for folder in run dev tmp; do mount -t tmpfs -o mode=755 tmpfs $folder; done
chmod 1777 tmp
for device in null zero full random urandom tty; do cp -a /dev/$device dev; done
mkdir dev/pts dev/shm; mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
mkdir old; pivot_root . old; umount --lazy /old; rmdir /old
mount --make-rshared /
if [ ! -e /etc/has-booted ]; then
  rm -rf /etc/systemd/system/* /lib/systemd/system/*.wants /lib/systemd/system-generators /etc/fstab /etc/hostname
  tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
  touch /etc/has-booted
fi
exec env -i container=other /lib/systemd/systemd --unit=multi-user.target --log-target=journal
"""
# Moves a process into the machine's cgroups, which become the roots of its cgroup namespace.
ENTER_CGROUPS = 'for folder in $0; do echo $$ >"$folder/cgroup.procs"; done; exec "$@"'


class SystemdMachines(Cluster):
    """`lan` has the switch and the registry. The binary is /media/trireme/trireme, and containerd is in /media/runtime."""

    # What `trireme install` needs on such a machine.
    install_flags = shlex.join(["--runtime-dir=/media/runtime", *(f"--node-setting={setting}" for setting in DISK_SETTINGS)])
    # Multiplies how long tests wait.
    slowness = 1

    def __init__(self, folder: Path, names: list[str]) -> None:
        super().__init__(folder)
        self.addresses = {name: f"172.31.0.{11 + index}" for index, name in enumerate(names)}
        self.runtime = cached("node-tools", lambda folder: run(TREE / "deploy/node-tools.sh", folder))
        if runtimes.chosen() == "containerd2":
            self.runtime = runtimes.pinned()

    def power_on(self) -> None:
        (self.folder / "processes").mkdir(parents=True)
        (self.folder / "resolv.conf").write_text(f"nameserver {LAN}\n")
        self.boot("lan")
        self.shell("lan", f"ip link add br0 address 02:00:00:00:00:01 up type bridge; ip address add {LAN}/24 dev br0")
        self.define("registry", "lan", sys.executable, Path(__file__).with_name("registry.py"), LAN, REGISTRY_PORT)
        self.make_media()
        for name in self.addresses:
            self.boot_systemd(name)

    def make_media(self) -> None:
        (self.folder / "media").mkdir()
        shutil.copy(BINARY, self.folder / "media/trireme")
        shutil.copy(shutil.which("kubectl") or "kubectl", self.folder / "media")

    def cgroups(self, name: str) -> list[Path]:
        root = Path("/sys/fs/cgroup")
        found = [root] if (root / "cgroup.procs").exists() else [it.parent for it in root.glob("*/cgroup.procs")]
        return sorted({hierarchy.resolve() / f"{self.cgroup}-{name}" for hierarchy in found})

    def boot_systemd(self, name: str) -> None:
        (self.folder / name).mkdir(exist_ok=True)
        for cgroup in self.cgroups(name):
            cgroup.mkdir()
            # `nice` has no effect between cgroups, so the machine gets this process's weight. A level is a factor of 1.25.
            for file, default in (("cpu.shares", 1024), ("cpu.weight", 100)):
                if (cgroup / file).exists() and os.nice(0) < 0:
                    (cgroup / file).write_text(str(round(default / 1.25 ** os.nice(0))))
            for file in ("cpuset.cpus", "cpuset.mems"):
                if (cgroup / "tasks").exists() and (cgroup / file).exists():
                    (cgroup / file).write_text((cgroup.parent / file).read_text())
        unshare = ["unshare", "--mount", "--net", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--wd", self.folder / name]
        boot = ["sh", "-c", BOOT, name, self.addresses[name], LAN, self.folder / "media", self.runtime]
        self.spawn(f"machine-{name}", ["sh", "-c", ENTER_CGROUPS, " ".join(map(str, self.cgroups(name))), *unshare, *boot])
        run("nsenter", "--net", "--target", self.pid("machine-lan"), "ip", "link", "add", "name", name, "master", "br0", "up",
            "type", "veth", "peer", "name", "eth0", "netns", self.pid(f"machine-{name}"))

        def has_booted() -> bool:
            if not self.pid(f"machine-{name}"):
                raise RuntimeError(f"{name} does not boot: {self.file(f'machine-{name}', 'log').read_text()}")
            is_systemd = Path(f"/proc/{self.pid(f'machine-{name}')}/comm").read_text() == "systemd\n"
            return is_systemd and self.attempt(name, "systemctl start systemd-journald").returncode == 0
        wait_for(f"{name} to boot", has_booted, 60)

    def root_shell(self, script: str) -> list[str]:
        return ["env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/media/trireme", "sh", "-ec", script]

    def attempt(self, name: str, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a script as root of a machine, with that machine's own environment."""
        enter = ["nsenter", f"--target={self.pid(f'machine-{name}')}", "--all", "--root", "--wd"]
        cgroups = " ".join(str(it / "init.scope" if (it / "init.scope").exists() else it) for it in self.cgroups(name))
        command = ["sh", "-c", ENTER_CGROUPS, cgroups, *enter, *self.root_shell(script)]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)

    def on(self, name: str, script: str, stdin: str = "") -> str:
        done = self.attempt(name, script, stdin)
        if done.returncode:
            raise RuntimeError(f"{name}: {script}: {done.stdout}{done.stderr}")
        return done.stdout

    def cut_power(self, name: str) -> None:
        """The link goes first, so that no peer gets a reset."""
        with contextlib.suppress(RuntimeError):
            self.shell("lan", f"ip link delete {name}")
        if pid := self.pid(f"machine-{name}"):
            os.kill(pid, signal.SIGKILL)
        self.wait_until_off(name)

    def reboot(self, name: str) -> None:
        self.attempt(name, "systemctl reboot")
        self.wait_until_off(name)
        self.cut_power(name)
        self.boot_systemd(name)

    def wait_until_off(self, name: str) -> None:
        def remove_cgroups() -> bool:
            for cgroup in (found for root in self.cgroups(name) for found, _, _ in os.walk(root, topdown=False)):
                with contextlib.suppress(OSError):
                    os.rmdir(cgroup)
            return not any(cgroup.exists() for cgroup in self.cgroups(name))
        wait_for(f"{name} to be off", lambda: not self.pid(f"machine-{name}"), 120 * self.slowness)
        wait_for(f"the cgroups of {name} to go", remove_cgroups)

    def power_off(self) -> None:
        for name in self.addresses:
            self.cut_power(name)
        self.kill("machine-lan")
        shutil.rmtree(self.folder)
