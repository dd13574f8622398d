"""The files of a release: those in TRIREME_DIST, or else those that are made of the binary under test."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import BINARY, TREE
from installation import InstallationCase
from packages import cached, library_path, run, unpack


class Release(InstallationCase):
    @classmethod
    def setUpClass(cls):
        cls.dist = Path(os.environ.get("TRIREME_DIST") or cls.enterClassContext(tempfile.TemporaryDirectory())).resolve()
        if "TRIREME_DIST" not in os.environ:
            run(sys.executable, TREE / "deploy/release.py", BINARY, cls.dist)

    def file(self, pattern):
        return next(self.dist.glob(pattern))

    def bring(self, pattern):
        run("cp", self.file(pattern), self.machines.folder / "media")
        return f"/media/trireme/{self.file(pattern).name}"

    def test_the_package_and_the_offline_archive_run_a_cluster(self):
        run("sha256sum", "--check", "SHA256SUMS", cwd=self.dist)
        self.power_on("m1", "n1")
        (self.machines.folder / "media/trireme").unlink()
        self.on("m1", f"dpkg --install {self.bring('*_amd64.deb')}; test -s /usr/share/man/man1/trireme-install.1.gz")
        archive = self.bring("*-amd64-offline.tar.gz")
        for name in self.machines.addresses:
            self.on(name, f"mkdir /var/lib/offline; tar -xzf {archive} -C /var/lib/offline --strip-components=1")
        self.on("n1", "ln -s /var/lib/offline/trireme /usr/bin")
        self.install(runtime="/var/lib/offline/runtime")
        self.passes("n1", f"curl --fail --max-time 1 {self.web}")

        socket = self.on("m1", "find /run/trireme /var/lib/kubelet -name containerd.sock").split()[0]
        ctr = f"/var/lib/offline/runtime/bin/ctr --address={socket} --namespace=k8s.io"
        self.on("m1", f"zcat {self.bring('*-amd64-images.tar.gz')} | {ctr} images import -")
        version = self.on("m1", "trireme --version").split()[1]
        images = [("base", "", "-- --version", f"trireme {version}"), ("node", "-node", "--command -- containerd --version", "containerd")]
        # The image has no cat.
        print_notices = 'while read -r line; do echo "$line"; done </usr/share/doc/runtime/NOTICES'
        images.append(("notices", "-node", f"--command -- sh -c '{print_notices}'", "source package util-linux"))
        if "TRIREME_DIST" in os.environ:
            images.append(("chaos", "-chaos", "-- --help", "Usage: chaos"))
        for name, suffix, command, expected in images:
            pod = f"""--image=trireme:{version}{suffix} --image-pull-policy=Never --overrides='{{"spec": {{"nodeName": "m1"}}}}'"""
            self.on("m1", f"kubectl run {name} --restart=Never {pod} {command}")
            self.passes("m1", f"kubectl logs {name} | grep -F '{expected}'")

        self.on("m1", "trireme uninstall --yes; dpkg --purge trireme; test ! -e /usr/bin/trireme -a ! -e /usr/local/bin/trireme")

    def test_the_binary_serves_on_a_plain_x86_64(self):
        qemu = cached("qemu", lambda root: unpack("qemu-user libcapstone4 liburing2", root))
        script = f"""ip link set lo up
            LD_LIBRARY_PATH={library_path(qemu)} {qemu}/usr/bin/qemu-x86_64 -cpu qemu64 "$0" dev --dir=cluster >log 2>&1 &
            until kubectl create deployment web --image=nginx 2>/dev/null; do kill -0 $! || {{ cat log; exit 1; }}; sleep 1; done
            kubectl create secret generic key --from-literal=a=b
            kubectl rollout status deployment web"""
        with tempfile.TemporaryDirectory() as folder:
            command = ["timeout", "--signal=KILL", "300", "unshare", "--net", "--pid", "--kill-child", "sh", "-ec", script]
            done = subprocess.run([*command, self.file("*-linux-amd64")], cwd=folder, capture_output=True, text=True, check=False,
                                  env={"PATH": os.environ["PATH"], "HOME": folder, "KUBECONFIG": "cluster/kubeconfig"})
        self.assertIn("successfully rolled out", done.stdout, done.stderr)
