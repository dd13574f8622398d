"""The routine procedures of docs/operate as printed, on an installed cluster."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import images
from cluster import DISK_SETTINGS, LAN, TREE
from database import DATABASE, DatabaseCase, blocks, printed
from installation import REGISTRIES

MASTERS = ("m1", "m2", "m3")


def steps(page: str, heading: str) -> list[str]:
    """The first command of each numbered step below a heading."""
    section = (TREE / "docs/operate" / page).read_text().split(f"## {heading}\n")[1].split("\n#")[0]
    return re.findall(r"^\d\. .*?`(.*?)`", section, re.MULTILINE)


class Procedures(DatabaseCase):
    def test_routine_procedures_keep_the_database_running(self) -> None:
        self.power_on("m1", "n1")
        self.install_database()
        container = self.on("m1", "pgrep redis-server")
        self.on("n1", f"{self.join_command('m1', 'trireme cluster add-node')} {self.machines.install_flags}")
        for page in ("authentication.md", "authorization.md", "backups.md", "certificates.md", "history.md", "monitoring.md"):
            with self.subTest(page):
                script = "".join(blocks(page, "sh")).replace(".trireme/pki", "/etc/trireme/tls")
                self.assertTrue(script)
                self.on("m1", f"cd; set -x\n{script}")
        for procedure in (self.add_a_runtime_setting, self.replace_the_upgrade_key, self.remove_the_node):
            with self.subTest(procedure.__name__):
                procedure()
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def add_a_runtime_setting(self) -> None:
        self.on("m1", """ln -s /media/runtime/bin/runc /usr/local/bin/nvidia-container-runtime; cd /var/lib/kubelet
            mkdir -p containerd.conf.d; cat >containerd.conf.d/nvidia.toml; systemctl restart trireme-node""",
                blocks("devices.md", "toml")[0])
        self.assertIn('default_runtime_name = "nvidia"', self.on("m1", "cat /run/trireme/containerd.toml"))

    def replace_the_upgrade_key(self) -> None:
        public = self.on("m1", "; ".join([*steps("upgrade.md", "Replace the upgrade key"), "cat upgrade.pub"]))
        for name in ("m1", "n1"):
            self.on(name, "cat >/etc/trireme/upgrade.pub", public)
        self.on("m1", "cp /media/trireme/trireme /var/lib/new; echo >>/var/lib/new")
        self.fails("m1", "trireme upgrade /var/lib/new", "does not have this upgrade key")
        self.assertIn("Every machine runs the new binary", self.on("m1", "trireme upgrade --key upgrade.key /var/lib/new"))

    def remove_the_node(self) -> None:
        for machine, command in zip(("m1", "n1", "m1"), steps("nodes.md", "Remove a node"), strict=True):
            self.on(machine, command.replace("NAME", "n1") + (" --yes" if command.startswith("trireme") else ""))
        self.assertEqual(self.on("m1", "kubectl get nodes -o name"), "node/m1\n")

    def test_a_downgrade_and_an_upgrade_keep_the_database_running(self) -> None:
        self.power_on("m1")
        self.provide_release()
        self.install_database()
        container = self.on("m1", "pgrep redis-server")
        level = re.findall(r"level\D*(\d+)", self.on("m1", "old version"))[0]
        self.fails("m1", "trireme upgrade --dry-run /media/trireme/old", "nothing was changed", f"--server-setting level={level}")
        self.on("m1", f"trireme snapshot save before.backup; trireme install --server-setting level={level}")
        self.passes("m1", f"trireme cluster status | grep -w 'level {level}'")
        self.assertIn(f"`level` of m1 holds the cluster at feature level {level}", self.attempt("m1", "trireme doctor").stdout)
        self.on("m1", "trireme upgrade /media/trireme/old; cmp /usr/local/bin/trireme /media/trireme/old; kubectl create configmap kept")
        self.on("m1", "/media/trireme/trireme install; trireme install --unset level; kubectl get configmap kept")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def test_procedures_of_three_masters(self) -> None:
        self.power_on(*MASTERS)
        self.install_database()
        self.add_masters()
        container = self.on("m1", "pgrep redis-server")
        self.make_the_third_master_distant()
        self.lose_the_first_data_directory()
        self.rotate_the_keys()
        self.move_all_masters()
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def make_the_third_master_distant(self) -> None:
        for name in MASTERS:
            self.on(name, "trireme install --server-setting election-timeout=1s")
        self.on("m3", "trireme install --server-setting leader-priority=0; trireme cluster transfer m3")
        self.passes("m1", "trireme cluster status | grep '^m[12] .*leader'")
        self.machines.cut_power("m2")
        self.passes("m1", "kubectl annotate pod db --overwrite written=with-the-third; trireme cluster status | grep '^m1 .*leader'")
        self.machines.boot_systemd("m2")
        self.passes("m2", "kubectl get pod db -o yaml | grep with-the-third")

    def lose_the_first_data_directory(self) -> None:
        for name in MASTERS:
            self.on(name, "systemctl stop trireme-server")
        self.on("m1", "rm -r /var/lib/trireme/*; systemctl start trireme-server; ! kubectl get --raw /readyz --request-timeout=2s")
        for name in MASTERS[1:]:
            self.on(name, "systemctl start --no-block trireme-server")
        self.wait_for_three_members("m1")
        self.on("m1", "kubectl get pod db -o yaml | grep with-the-third")

    def rotate_the_keys(self) -> None:
        file = "/etc/trireme/tls/secrets.key"
        token = self.on("m1", "kubectl create secret generic kept --from-literal=a=b >/dev/null; kubectl create token default").strip()
        for command in re.findall(r"^\| `(trireme keys \w+) FILE`", (TREE / "docs/operate/secrets.md").read_text(), re.MULTILINE):
            keys = self.on("m1", f"{command} {file} --yes >/dev/null; cat {file}")
            for name in MASTERS:
                self.on(name, f"cat >{file}; systemctl restart trireme-server", keys)
        self.assertEqual(self.on("m3", "kubectl get secret kept -o jsonpath={.data.a} | base64 -d"), "b")
        self.fails("m3", f"curl --fail --cacert /etc/trireme/tls/ca.crt --oauth2-bearer {token} https://127.0.0.1:6443/api", "401")

    def move_all_masters(self) -> None:
        commands = []
        for index, name in enumerate(MASTERS):
            new = f"172.31.0.{51 + index}"
            self.on(name, f"ip -4 address flush eth0; ip address add {new}/24 dev eth0; ip route add default via {LAN}")
            command = printed("reconfigure.md", "A new address").replace("192.0.2.51", new)
            commands.append(f"{command} --server-setting peer=172.31.0.{51 + (index + 1) % 3}:2380")
        with ThreadPoolExecutor(len(MASTERS)) as pool:
            list(pool.map(self.on, MASTERS, commands))
        self.passes("m1", "test $(trireme cluster status | grep -cF 172.31.0.5) = 3")

    def test_an_installation_by_hand(self) -> None:
        self.power_on(*MASTERS)
        images.build("redis")
        units = TREE / "deploy/systemd"
        issue = blocks("manual-install.md", "sh")[0].replace("10.0.0.", "172.31.0.")
        self.on("m1", f"cd; {issue}mkdir .kube; cp admin/kubeconfig .kube/config")
        for name in MASTERS:
            self.on(name, "mkdir /etc/trireme; base64 -d | tar -xC /etc/trireme", self.on("m1", f"tar -cC ~/{name} tls | base64"))
            settings = (units / "server.yaml").read_text().replace("10.0.0.", "172.31.0.").replace("name: m1", f"name: {name}")
            self.on(name, "cp /media/trireme/trireme /usr/local/bin; cat >/etc/trireme/server.yaml", settings)
            start = blocks("manual-install.md", "text")[0]
            self.on(name, f"cat >trireme-server.service; {start}", (units / "trireme-server.service").read_text())
        self.passes("m1", "kubectl get serviceaccount default")
        self.on("m1", "kubectl -n kube-system create secret generic trireme-registries --from-file=registries.yaml=/dev/stdin", REGISTRIES)
        node = {"api": [f"{address}:6443" for address in self.machines.addresses.values()], "tls-dir": "/var/lib/kubelet/pki"}
        self.on("m1", "cat >/etc/trireme/node.yaml", json.dumps(node | dict(setting.split("=") for setting in DISK_SETTINGS)))
        self.on("m1", """cd; trireme certs issue --authority=authority --admin=admin --node m1=/var/lib/kubelet/pki
            cp -r /media/runtime/bin /media/runtime/lib /usr/local; cat >/etc/systemd/system/trireme-node.service
            systemctl enable --now trireme-node""", (units / "trireme-node.service").read_text())
        self.on("m1", "kubectl apply -f -", DATABASE)
        self.write_rows()
        backup, restart, _ = steps("upgrade.md", "Upgrade one machine at a time")
        self.on("m1", f"KUBECONFIG=~/.kube/config {backup}")
        for name in MASTERS:
            self.on(name, f"cp --remove-destination /media/trireme/trireme /usr/local/bin; {restart}")
        self.on("m1", "systemctl restart trireme-node")
        self.check_rows()
