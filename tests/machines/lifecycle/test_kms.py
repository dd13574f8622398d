"""An installed master with a KMS plugin as AWS, Azure and Vault document theirs: a static pod whose socket is root's."""

import sys

from cluster import TREE
from database import BACKUPS, DatabaseCase
from installation import REGISTRIES

PROGRAM = TREE / "tests/e2e/fixtures/kms/kms_plugin.py"
CONFIG = """---
{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [
 {resources: [secrets], providers: [{kms: {apiVersion: v2, name: k, endpoint: 'unix:///opt/kms/plugin.sock'}}]}]}
"""
PLUGIN = """---
{apiVersion: v1, kind: Pod, metadata: {name: kms, namespace: kube-system}, spec: {
 hostNetwork: true, terminationGracePeriodSeconds: 1, volumes: [{name: host, hostPath: {path: /}}],
 containers: [{name: kms, image: 'a.example.test/busybox:1', volumeMounts: [{name: host, mountPath: /host}],
               command: [chroot, /host, PYTHON, /opt/kms/plugin.py, /opt/kms/plugin.sock, first-key]}]}}
""".replace("PYTHON", sys.executable)
SERVES = "kubectl get secret kept --request-timeout=5s; kubectl get --raw /healthz/kms-providers"


class Kms(DatabaseCase):
    def test_a_plugin_outlasts_restarts_a_reboot_and_its_key(self) -> None:
        self.power_on("m1")
        self.on("m1", "mkdir -m 700 /opt/kms /etc/static; cat >/opt/kms/plugin.py", PROGRAM.read_text())
        self.on("m1", "cat >/etc/encryption.yaml", CONFIG)
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        settings = "--node-setting pod-manifest-path=/etc/static --server-setting encryption-provider-config=/etc/encryption.yaml"
        said = self.on("m1", f"trireme install {self.machines.install_flags} --registries=/tmp/registries.yaml {settings}")
        self.assertRegex(said, "cannot use its KMS plugin.*/opt/kms/plugin.sock")
        self.on("m1", "cat >/etc/static/kms.yaml; kubectl create secret generic kept", PLUGIN)
        self.passes("m1", "grep first-key /etc/trireme/tls/secrets.key")
        self.assertRegex(self.on("m1", "trireme install"), '(?s)Nothing to do.*The KMS plugin "k" works')

        self.on("m1", "kill -9 $(pgrep -f 'plugin[.]py'); systemctl restart trireme-server")
        self.passes("m1", SERVES)
        self.machines.reboot("m1")
        self.passes("m1", SERVES)
        self.assertEqual(self.on("m1", "systemctl show --property=NRestarts --value trireme-server"), "0\n")

        self.on("m1", "trireme snapshot recovery-key >recovery.key")
        self.wait_for_backup("m1")
        self.on("m1", "systemctl stop trireme-server; mv /var/lib/trireme /var/lib/trireme.old")
        self.on("m1", "sed -i s/first-key/next-key/ /etc/static/kms.yaml")
        self.passes("m1", "pgrep -f 'next[-]key'")
        self.on("m1", f"trireme install --restore {BACKUPS} --recovery-key recovery.key")
        self.passes("m1", f"{SERVES}; grep next-key /etc/trireme/tls/secrets.key")

        self.on("m1", "trireme uninstall --yes")
        self.assertEqual(self.on("m1", "find /etc/systemd/system -name 'trireme-kms*'"), "")
        self.passes("m1", "! pgrep -f 'socket[-]proxyd'")
