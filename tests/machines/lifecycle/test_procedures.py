"""The routine procedures of docs/operate as printed, on an installed cluster."""

import json
import re

from cluster import TREE
from database import DatabaseCase


def blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)```", (TREE / "docs/operate" / page).read_text(), re.DOTALL | re.MULTILINE)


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
        for procedure in (self.turn_on_the_audit_log, self.add_a_runtime_setting, self.replace_the_upgrade_key, self.remove_the_node):
            with self.subTest(procedure.__name__):
                procedure()
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()

    def turn_on_the_audit_log(self) -> None:
        policy, log = "/etc/trireme/audit.yaml", "/var/log/trireme/audit.log"
        self.on("m1", f"cat >{policy}; install -d -o trireme -m 700 /var/log/trireme", blocks("audit.md", "yaml")[0])
        self.on("m1", f"trireme install --server-setting audit-policy-file={policy} --server-setting audit-log-path={log}")
        self.on("m1", "kubectl create secret generic audited --from-literal=a=b")
        self.passes("m1", f"grep audited {log}")
        self.assertEqual(json.loads(self.on("m1", f"grep audited {log}"))["level"], "Metadata")

    def add_a_runtime_setting(self) -> None:
        self.on("m1", """ln -s /media/runtime/bin/runc /usr/local/bin/nvidia-container-runtime; cd /var/lib/kubelet
            mkdir -p containerd.conf.d; cat >containerd.conf.d/nvidia.toml; systemctl restart trireme-node""",
                blocks("devices.md", "toml")[0])
        self.assertIn('default_runtime_name = "nvidia"', self.on("m1", "cat /run/trireme/containerd.toml"))

    def replace_the_upgrade_key(self) -> None:
        public = self.on("m1", "; ".join([*steps("upgrade.md", "Who may upgrade"), "cat upgrade.pub"]))
        for name in ("m1", "n1"):
            self.on(name, "cat >/etc/trireme/upgrade.pub", public)
        self.on("m1", "cp /media/trireme/trireme /var/lib/new; echo >>/var/lib/new")
        self.fails("m1", "trireme upgrade /var/lib/new", "does not have this upgrade key")
        self.assertIn("Every machine runs the new binary", self.on("m1", "trireme upgrade --key upgrade.key /var/lib/new"))

    def remove_the_node(self) -> None:
        for machine, command in zip(("m1", "n1", "m1"), steps("nodes.md", "Add and remove nodes"), strict=True):
            self.on(machine, command.replace("NAME", "n1"))
        self.assertEqual(self.on("m1", "kubectl get nodes -o name"), "node/m1\n")

    def test_a_downgrade_and_an_upgrade_keep_the_database_running(self) -> None:
        self.power_on("m1")
        self.provide_last_release()
        self.install_database()
        container = self.on("m1", "pgrep redis-server")
        level = re.findall(r"level\D*(\d+)", self.on("m1", "old version"))[0]
        self.on("m1", f"trireme snapshot save before.backup; trireme install --server-setting level={level}")
        self.passes("m1", f"trireme cluster status | grep -w 'level {level}'")
        self.on("m1", "trireme upgrade /media/trireme/old; cmp /usr/local/bin/trireme /media/trireme/old; kubectl create configmap kept")
        self.on("m1", "/media/trireme/trireme install; trireme install --unset level; kubectl get configmap kept")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()
