"""An installation among what machines have: firewalls, a proxy, updates, systemd's cgroups and reboots."""

import json
import os
import re
import shutil
from pathlib import Path

import images
import runtimes
from cluster import LAN, REGISTRY_PORT
from installation import ALLOW_HOST_ACCESS, REGISTRIES, InstallationCase
from node_api import container, pod
from packages import cached, run, unpack

POD_NETWORK_WORKS = "test $(trireme doctor | tee /dev/stderr | grep -cE '^ok +(DNS .* a pod|Services|pod network .*: 1)') = 3"
CNI = "/var/lib/kubelet/cni"
RUNTIME_UNIT = """[Service]
Type=notify
Environment=PATH=/media/trireme/bin:/media/runtime/bin:/usr/sbin:/usr/bin
ExecStart=env %N
KillMode=process
[Install]
WantedBy=multi-user.target
"""


def download_firewalls(directory: Path) -> None:
    plan = run("apt-get", "install", "--simulate", "--reinstall", "--no-install-recommends", "ufw", "firewalld")
    directory.mkdir()
    run("apt-get", "download", *re.findall(r"^Inst (\S+)", plan, re.MULTILINE), cwd=directory)


def containerd_setup(registry: str, cgroup_driver: str) -> str:
    return f"""mkdir -p /etc/containerd/certs.d/_default; cd /etc/containerd
echo '[host."http://{registry}"]' >certs.d/_default/hosts.toml
cat >config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
registry.config_path = "/etc/containerd/certs.d"
containerd.runtimes.runc.runtime_type = "io.containerd.runc.v2"
containerd.runtimes.runc.options.SystemdCgroup = {json.dumps(cgroup_driver == "systemd")}
END
"""


class Machines(InstallationCase):
    def test_pods_pass_ufw_and_firewalld(self) -> None:
        self.power_on("m1", "n1")
        self.install()
        shutil.copytree(cached("firewalls", download_firewalls), self.machines.folder / "media/firewalls")
        for name in ("m1", "n1"):
            self.on(name, """for package in /media/trireme/firewalls/*
                do dpkg-deb --fsys-tarfile $package | tar -xC / --keep-directory-symlink; done
                for program in iptables ip6tables iptables-restore ip6tables-restore
                do ln -sf xtables-nft-multi /usr/sbin/$program; done""")
        self.on("m1", """cp /usr/share/ufw/ufw.conf /usr/share/ufw/iptables/*.rules /etc/ufw; sed -i s/^IPV6=yes/IPV6=no/ /etc/default/ufw
            ufw default reject incoming; ufw allow from 172.31.0.0/24; ufw --force enable""")
        self.on("n1", """cd /usr/share/polkit-1/actions; ln -sf *FirewallD1.server.policy* org.fedoraproject.FirewallD1.policy
            systemctl daemon-reload; systemctl start dbus.socket firewalld; firewall-cmd --state
            firewall-cmd --permanent --zone=trusted --add-source=172.31.0.0/24; firewall-cmd --reload""")
        for name, reload in (("m1", "ufw reload"), ("n1", "firewall-cmd --reload")):
            self.passes(name, POD_NETWORK_WORKS)
            self.on(name, f"{reload}; {POD_NETWORK_WORKS}")
        self.on("n1", f"curl --fail --max-time 5 {self.web}; trireme uninstall --yes; ! /media/runtime/bin/nft list ruleset | grep trp")
        self.on("m1", "trireme uninstall --yes; ! iptables -S | grep trireme")

    def test_settings_reach_the_runtime_and_survive_a_reboot(self) -> None:
        images.build("busybox")
        self.power_on("m1")
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        self.on("m1", "cd /etc/systemd/system; mkdir trireme-node.service.d; cat >trireme-node.service.d/cpus.conf",
                "[Service]\nCPUAffinity=0")
        proxy = f'http://user:%24$x"@{LAN}:3128'
        self.on("m1", f"""https_proxy='{proxy}' NO_PROXY={LAN} trireme install {self.machines.install_flags} \
            --registries=/tmp/registries.yaml --node-setting=cgroup-driver=systemd \
            --node-setting=node-labels=node-role.kubernetes.io/worker=,disk=ssd""")
        for process in ("-x containerd", "-u trireme"):
            self.assertIn(f"HTTPS_PROXY={proxy}\0", self.on("m1", f"cat /proc/$(pgrep {process})/environ"))
        self.assertIn("control-plane,worker", self.on("m1", "kubectl get node -l disk=ssd"))
        self.assertEqual(self.on("m1", "kubectl get node m1 -o jsonpath={.status.capacity.cpu}"), str(os.cpu_count()))
        self.assertEqual(self.attempt("m1", "taskset -c 0 trireme --version").stderr, "")
        self.start_pods()
        self.containerd_restarts_only_for_a_change()
        self.a_wrong_runtime_is_refused()
        self.chain_a_plugin()
        self.reboot_with_hook()
        self.passes("m1", "kubectl exec bare -- cat /proc/sys/net/core/somaxconn | grep -x 777")
        self.passes("m1", 'test "$(kubectl get pods -l app=web -o jsonpath={..phase})" = Running')

    def test_hooks_run_on_the_machines_runtime_with_systemd(self) -> None:
        self.install_on_the_machines_runtime("systemd")
        self.reboot_with_hook()

    def test_hooks_run_on_the_machines_runtime_with_cgroupfs(self) -> None:
        self.install_on_the_machines_runtime("cgroupfs")
        self.reboot_with_hook()

    def install_on_the_machines_runtime(self, cgroup_driver: str) -> None:
        for image in ("pause", "busybox"):
            images.build(image)
        self.power_on("m1")
        name, setup = ("crio", runtimes.crio_setup) if runtimes.chosen() == "crio" else ("containerd", containerd_setup)
        (self.machines.folder / "media/bin").mkdir()
        for program in ("crio", "pinns", "conmon") if name == "crio" else ():
            shutil.copy(shutil.which(program, path=self.machines.variables["PATH"]) or program, self.machines.folder / "media/bin")
        self.on("m1", setup(f"{LAN}:{REGISTRY_PORT}", cgroup_driver))
        self.on("m1", f"""cat >/etc/systemd/system/{name}.service; systemctl add-wants sockets.target dbus.socket
            systemctl start dbus.socket; systemctl enable --now {name}""", RUNTIME_UNIT)
        endpoint = f"--node-setting=container-runtime-endpoint=unix:///run/{name}/{name}.sock"
        self.on("m1", f"trireme install {self.machines.install_flags} {endpoint}")
        self.start_pods()

    def reboot_with_hook(self) -> None:
        self.machines.reboot("m1")
        self.passes("m1", "test $(grep -c started /var/lib/seen/log) = 2")
        self.assertEqual(self.on("m1", "cat /var/lib/seen/log").split(), ["started", "hook", "TERM", "started"])

    def start_pods(self) -> None:
        hook = {"preStop": {"exec": {"command": ["sh", "-c", "sleep 3; echo hook >>/seen/log"]}}}
        script = 'trap "echo TERM >>/seen/log; exit" TERM; echo started >>/seen/log; sleep 9999 & wait'
        bare = pod("bare", container(script, lifecycle=hook, volumeMounts=[{"name": "seen", "mountPath": "/seen"}]), nodeName="m1",
                   volumes=[{"name": "seen", "hostPath": {"path": "/var/lib/seen", "type": "DirectoryOrCreate"}}])
        self.on("m1", ALLOW_HOST_ACCESS)
        self.on("m1", "kubectl create -f -; kubectl create deployment web --image=nginx:1", json.dumps(bare))
        self.on("m1", "kubectl rollout status deployment web --timeout=2m; kubectl wait --for=condition=Ready pod/bare --timeout=2m")

    def containerd_restarts_only_for_a_change(self) -> None:
        before = self.on("m1", "pgrep -x containerd")
        self.assertEqual(self.on("m1", "systemctl restart trireme-node; pgrep -x containerd"), before)
        self.on("m1", "rm /etc/systemd/system/trireme-node.service.d/proxy.env; systemctl restart trireme-node")
        self.assertNotIn("PROXY", self.on("m1", "cat /proc/$(pgrep -nx containerd)/environ"))
        self.on("m1", """cp -r /media/runtime /var/lib/newer; echo >>/var/lib/newer/bin/containerd
            trireme install --runtime-dir=/var/lib/newer
            cmp /var/lib/newer/bin/containerd /proc/$(pgrep -nx containerd)/exe""")
        self.on("m1", """echo >>/var/lib/newer/bin/containerd
            trireme install --runtime-dir=/var/lib/newer --server-setting=backup-every=7h
            cmp /var/lib/newer/bin/containerd /proc/$(pgrep -nx containerd)/exe""")
        self.on("m1", """mkdir -p /var/lib/newer/lib; echo >/var/lib/newer/lib/added
            trireme install --runtime-dir=/var/lib/newer
            test -e "$(dirname "$(readlink /proc/$(pgrep -nx containerd)/exe)")/../lib/added"
            """)

    def a_wrong_runtime_is_refused(self) -> None:
        before = self.on("m1", "pgrep -x containerd")
        self.on("m1", "cp -r /media/runtime /var/lib/cut; truncate -s 1M /var/lib/cut/bin/containerd")
        self.on("m1", "cp -r /media/runtime /var/lib/shim; truncate -s 1M /var/lib/shim/bin/containerd-shim-runc-v2")
        for directory, message in [("/nowhere", "/nowhere/bin has none of"), ("/media/runtime/bin", "/media/runtime/bin/bin has none of"),
                                   ("/var/lib/cut", "/var/lib/cut/bin/containerd --version"),
                                   ("/var/lib/shim", "/var/lib/shim/bin/containerd-shim-runc-v2 -v")]:
            refused = self.attempt("m1", f"trireme install --runtime-dir={directory}")
            self.assertNotEqual(refused.returncode, 0)
            self.assertIn(message, refused.stderr)
        self.assertEqual(self.on("m1", "pgrep -x containerd"), before)

    def chain_a_plugin(self) -> None:
        plugins = cached("cni-plugins", lambda root: unpack("containernetworking-plugins", root))
        shutil.copy(plugins / "usr/lib/cni/tuning", f"{self.machines.folder}/m1{CNI}/bin")
        network = json.loads(self.on("m1", f"cat {CNI}/net.d/10-trireme.conflist"))
        network["plugins"].append({"type": "tuning", "sysctl": {"net.core.somaxconn": "777"}})
        self.on("m1", f"cd {CNI}/net.d; cat >new; mv new 10-trireme.conflist", json.dumps(network))
