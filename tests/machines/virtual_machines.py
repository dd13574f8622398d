"""Debian machines under QEMU, with their own kernel and cgroup v2. They are emulated, and need no KVM."""

import base64
import os
import shlex
import shutil
import subprocess
import zlib
from pathlib import Path

from cluster import LAN, wait_for
from packages import cached, run
from runtimes import pinned
from systemd_machines import SystemdMachines

RECIPE = Path(__file__).with_name("vm-disk.sh")
# With -icount a busy machine's clock counts instructions, so nothing in it times out on a slow host. A reboot ends QEMU.
QEMU = """nice qemu-system-x86_64 -nodefaults -display none -no-reboot -machine q35 -accel tcg,tb-size=1024 -icount shift=0 -m 2048
    -device virtio-rng-pci"""
KERNEL = "root=/dev/vda ro console=ttyS0 mitigations=off cryptomgr.notests loglevel=5 net.ifnames=0"
# In /media/peers, from TRIREME_PEERS or else those of releases: user namespaces need containerd 2 and runc 1.2.
PEERS = ("containerd", "containerd-shim-runc-v2", "ctr", "runc")


class VirtualMachines(SystemdMachines):
    """`trireme install` takes its runtime from Debian's packages. A machine's console is in processes/machine-NAME.log."""

    install_flags = ""
    slowness = 20

    def __init__(self, folder: Path, names: list[str]) -> None:
        super().__init__(folder, names)
        self.system = cached(f"vm-{zlib.crc32(RECIPE.read_bytes()):x}", lambda folder: run("unshare", "--mount", RECIPE, folder))

    def make_media(self) -> None:
        super().make_media()
        shutil.copytree(self.folder / "media", self.folder / "disk/trireme")
        shutil.copytree(self.runtime, self.folder / "disk/runtime", symlinks=True)
        (self.folder / "disk/peers").mkdir()
        for name in PEERS:
            given = shutil.which(name, path=os.environ.get("TRIREME_PEERS", ""))
            shutil.copy(given or pinned() / "bin" / name, self.folder / "disk/peers")
        run("mke2fs", "-q", "-t", "ext4", "-d", self.folder / "disk", self.folder / "media.img", "4G")
        shutil.rmtree(self.folder / "disk")

    def cgroups(self, name: str) -> list[Path]:
        return []

    def boot_systemd(self, name: str) -> None:
        disk, address = self.folder / f"{name}.img", self.addresses[name]
        if not disk.exists():
            run("cp", "--sparse=always", self.system / "disk.img", disk)
        network = base64.b64encode(f"[Match]\nName=eth0\n[Network]\nAddress={address}/24\nGateway={LAN}\n".encode()).decode()
        self.shell("lan", f"ip tuntap add {name} mode tap; ip link set dev {name} master br0 up")
        self.spawn(f"machine-{name}", self.inside(
            "lan", *QEMU.split(), "-serial", "stdio", "-kernel", self.system / "vmlinuz", "-initrd", self.system / "initrd.img",
            "-append", f"{KERNEL} systemd.hostname={name} systemd.set_credential_binary=network.network.eth0:{network}",
            # A power cut loses the machine's page cache. This one's is as good as a disk.
            "-drive", f"file={disk},format=raw,if=virtio,cache=unsafe",
            "-drive", f"file={self.folder}/media.img,format=raw,if=virtio,readonly=on",
            "-netdev", f"tap,id=lan,ifname={name},script=no,downscript=no",
            "-device", f"virtio-net-pci,netdev=lan,mac=52:54:00:00:00:{address.rpartition('.')[2]},romfile="))

        def has_booted() -> bool:
            if not self.pid(f"machine-{name}"):
                raise RuntimeError(f"{name} does not boot: {self.file(f'machine-{name}', 'log').read_text()}")
            return self.attempt(name, "true").returncode == 0
        wait_for(f"{name} to boot", has_booted, 120 * self.slowness, pause=2)

    def attempt(self, name: str, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        # One connection for each boot: an emulated key exchange takes seconds.
        options = [f"ControlPath={self.folder}/ssh-{self.pid(f'machine-{name}')}", "ControlMaster=auto", "ControlPersist=yes",
                   "BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=error"]
        ssh = ["ssh", "-Fnone", f"-i{self.system}/key", *(f"-o{it}" for it in options), f"root@{self.addresses[name]}"]
        command = self.inside("lan", *ssh, shlex.join(self.root_shell(script)))
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
