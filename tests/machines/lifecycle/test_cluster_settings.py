"""The cluster's settings, taken from their declarations: each arrives through a join, a change and a restore."""

import json
import sys
import time

import test_kms
from database import BACKUPS, DatabaseCase, printed
from declared_settings import CERTIFICATE, FILES, FIXED, Settings, valid_values
from test_restore import S3_KEYS, S3_URL, start_s3

MASTERS = ("m1", "m2", "m3")
TLS = "/etc/trireme/tls"


def words(settings: Settings, prefix: str = "") -> str:
    return " ".join(f"'{prefix}{key}={value}'" for key, value in settings.items())


class ClusterSettings(DatabaseCase):
    def declared(self) -> Settings:
        """A value for each setting of the cluster that an installation can have. Writes their files on m1."""
        certificate = self.on("m1", f"mkdir -p /etc/trireme; {CERTIFICATE} | tee /etc/trireme/other.crt")
        settings = valid_values(self.on("m1", "trireme server -h"), "/opt")
        for key, value in settings.items():
            if value.startswith("/opt/"):
                self.on("m1", f"cat >{value}", FILES.get(key, certificate))
        return settings

    def running(self, name: str) -> Settings:
        """The settings that a master's process was given, with each file's text in place of its path."""
        request = f"curl --fail --cacert {TLS}/ca.crt --cert {TLS}/peer.crt --key {TLS}/peer.key https://127.0.0.1:6443/trireme/settings"
        bundle = json.loads(self.on(name, request))
        return {key: ",".join(bundle["files"].get(it, it) for it in values) for key, values in bundle["values"].items()}

    def processes(self) -> list[str]:
        return [self.on(name, "systemctl show --property=MainPID trireme-server") for name in MASTERS]

    def restore(self, name: str, location: str) -> None:
        self.wait_for_backup("m1", f"trireme snapshot list {location}")
        saved = self.on("m1", f"trireme snapshot recovery-key >key; systemctl stop trireme-server; tar -cz key {BACKUPS} | base64")
        for lost in MASTERS:
            self.machines.cut_power(lost)
        self.on(name, "base64 -d | tar -xzC /", saved)
        self.on(name, f"trireme install --no-node --restore {location} --recovery-key /key")

    def check_arrival(self, settings: Settings) -> None:
        """m2 gets the settings by a change, m3 by a join, and `new` by a restore."""
        self.maxDiff = None
        expected = {key: self.on("m1", f"cat {value}") if value.startswith("/opt/") else value for key, value in settings.items()}
        expected = {"backup-to": BACKUPS, **expected, **FIXED}
        self.on("m1", f"trireme install --no-node {words(FIXED, '--')}")
        self.on("m2", f"{self.join_command('m1', 'trireme cluster add')} --no-node")
        for name in MASTERS:
            self.on(name, f"install --directory --mode=777 {expected['backup-to']}")
        self.on("m1", f"trireme config set --yes {words(settings)}")
        self.on("m3", f"{self.join_command('m1', 'trireme cluster add')} --no-node")
        for name in MASTERS:
            self.assertEqual(self.running(name), expected, name)
        self.passes("m1", "trireme doctor | grep 'the same on m1, m2, m3'")
        self.restore("new", expected["backup-to"])
        self.assertEqual(self.running("new"), expected)

    def test_each_declared_setting_arrives(self) -> None:
        self.power_on(*MASTERS, "new")
        settings = self.declared()
        del settings["authorization-config"]
        settings["api-audiences"] = settings["service-account-issuer"]
        self.check_arrival(settings)

    def test_the_setting_that_excludes_others_arrives(self) -> None:
        self.power_on(*MASTERS, "new")
        self.check_arrival({"authorization-config": self.declared()["authorization-config"]})

    def test_a_change_reaches_all_masters_or_none(self) -> None:
        self.power_on(*MASTERS)
        self.on("m1", "tee /opt/tokens >/opt/policy", FILES["token-auth-file"])
        self.on("m1", "trireme install --no-node --server-setting token-auth-file=/opt/tokens --server-setting leader-priority=2")
        self.add_masters()
        self.assertNotIn("leader-priority", self.on("m2", "cat /etc/trireme/server.yaml"))
        self.assertEqual(self.running("m2"), self.running("m1"))
        self.fails("m2", "kubectl get --raw /trireme/settings", "needs a master's certificate")
        self.fails("m2", "trireme config set backup-keep=3", "the upgrade key")

        def files() -> list[str]:
            return [self.on(name, "cd /etc/trireme; ls; cat server.yaml installation.json") for name in MASTERS]

        before = files()
        # Only the last master cannot open this log.
        self.on("m1", "mkdir /var/log/audit-of-root; cat >/opt/good", FILES["audit-policy-file"])
        for change, reason in (
            *((f"{key}={value}", "fixed at the installation") for key, value in {**FIXED, "store-only": "true"}.items()),
            ("data-dir=/a/b", "not a setting of the cluster"),
            ("backup-every=soon", "expected a duration"),
            ("service-account-issuer=https://a.test", "each other's tokens"),
            ("audit-policy-file=/opt/policy", "nothing was changed"),
            ("backup-evry=1h", "did you mean backup-every?"),
            ("enable-admission-plugins=AlwaysPulImages --dry-run", "AlwaysPulImages"),
            ("history-bytes=4", "at least 1Mi"),
            ("history-bytes=0", "Give --yes"),
            ("backup-to=/var/log", "the settings that they had before"),
            ("audit-policy-file=/opt/good audit-log-path=/var/log/audit-of-root/log", "m1: "),
        ):
            self.fails("m1", f"trireme config set {change}", reason)
            self.assertEqual(files(), before, change)
        self.on("m3", "cp /etc/trireme/server.yaml /opt; echo 'backup-evry: 1h' >>/etc/trireme/server.yaml")
        processes = self.processes()
        self.fails("m1", "trireme config set backup-keep=30", "nothing was changed", "m3", "backup-evry")
        self.fails("m1", "trireme keys rotate", "nothing was changed", "m3", "backup-evry")
        self.on("m3", "cp /opt/server.yaml /etc/trireme")
        self.on("m1", "trireme config set backup-every=360m")
        self.assertEqual(self.processes(), processes)
        self.on("m3", "systemctl stop trireme-server")
        self.fails("m1", "trireme config set backup-keep=3 --timeout=3s", "nothing was changed", "m3 does not serve")

        self.fails("m3", "trireme install --server-setting backup-every=2h", "an unknown amount of the backups")
        self.assertIn("only this master gets", self.on("m3", "trireme install --server-setting backup-every=2h --yes"))
        shown = self.on("m2", "trireme config show")
        self.assertIn('backup-every:  # differs\n  m1, m2: null  # the default\n  m3: "2h"', shown)
        self.assertIn("token-auth-file:  # the same content", shown)
        self.assertNotIn("password", self.on("m2", "trireme config show; trireme config show server"))
        for command in ("cluster status", "doctor"):
            self.passes("m1", f"trireme {command} | grep 'backup-every differs: one value on m1, m2; another on m3'")
        self.passes("m2", """kubectl get --raw /metrics | grep -F 'trireme_setting_differs{setting="backup-every"} 1'""")

        change, unset, show = printed("reconfigure.md", "Settings of the cluster").splitlines()
        self.on("m1", f"systemd-run --unit=change {change}")
        self.passes("m2", "grep -E 'installing|awaiting' /var/lib/trireme-upgrade/state.json")
        self.on("m1", f"systemctl stop change; {change}")
        self.assertEqual([self.running(name)["backup-every"] for name in MASTERS], ["1h"] * 3)
        self.assertIn('\nbackup-every: "1h"\n', self.on("m1", show))

        # A master that was no member during a change gets it when it joins again.
        self.on("m1", f"trireme cluster remove m3 --yes; {unset}")
        self.assertIn("replace this master's backup-every", self.on("m3", self.join_command("m1", "trireme cluster add") + " --yes"))
        self.on("m3", "grep backup-every /etc/trireme/server.yaml.replaced-*")
        self.assertNotIn("backup-every", self.running("m3"))
        self.assertNotIn("differs", self.on("m1", "trireme cluster status"))

    def test_a_buckets_keys_and_a_kms_reach_all_masters(self) -> None:
        self.power_on(*MASTERS)
        for name in MASTERS:
            self.on(name, "mkdir -m 700 /opt/kms; cat >/opt/kms/plugin.py", test_kms.PROGRAM.read_text())
            self.on(name, f"systemd-run {sys.executable} /opt/kms/plugin.py /opt/kms/plugin.sock first-key")
        self.on("m1", "cat >encryption.yaml; trireme install --no-node; kubectl create secret generic kept", test_kms.CONFIG)
        self.on("m2", f"{self.join_command('m1', 'trireme cluster add')} --no-node")
        variables = " ".join([*S3_KEYS, f"AWS_ENDPOINT_URL={S3_URL}"])
        start_s3(self)
        self.fails("m1", f"{variables} trireme config set backup-to=s3://bakcups", "fail with the new settings")
        self.on("m2", "test ! -e /etc/trireme/s3.env")
        said = self.on("m1", f"{variables} trireme config set backup-to=s3://backups encryption-provider-config=encryption.yaml")
        self.assertNotIn("warning", said)
        self.on("m1", "trireme install --server-setting backup-every=6h")
        self.on("m3", f"{self.join_command('m1', 'trireme cluster add')} --no-node")
        self.on("m1", f"trireme config set s3-endpoint={S3_URL}/ --unset backup-to; trireme keys rotate")
        for name in MASTERS:
            self.on(name, f"{test_kms.SERVES}; grep first-key {TLS}/secrets.key; grep trireme-secret /etc/trireme/s3.env")
            self.assertEqual(self.running(name)["s3-endpoint"], f"{S3_URL}/")

    def test_a_rotation_and_a_join_need_a_masters_certificate_and_no_object(self) -> None:
        self.power_on("m1", "m2")
        self.on("m1", """trireme install --no-node
            kubectl -n kube-system patch configmap trireme-installation -p '{"data": {"settings": ""}}'
            trireme keys rotate""")
        join = self.join_command("m1", "trireme cluster add")
        self.on("m1", f"""cd {TLS}
            openssl req -x509 -key apiserver.key -CA ca.crt -CAkey ca.key -subj /CN=system:node:m1 -days 365 -out apiserver.crt \\
              -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{self.machines.addresses['m1']}
            systemctl restart trireme-server""")
        self.fails("m1", "trireme keys rotate", "nothing was changed", "kubernetes.default.svc")
        self.fails("m2", f"{join} --no-node", "lacks the name kubernetes.default.svc", "add that name")
        self.on("m2", f"test ! -e {TLS}/ca.key")

    def test_pods_have_new_tokens_before_keys_are_retired(self) -> None:
        self.power_on("m1", "n1")
        self.install()
        self.on("m1", """kubectl run other --image=a.example.test/nginx:1 --overrides='{"spec": {"nodeName": "n1"}}'
            kubectl wait --for=condition=Ready pod/other --timeout=60s""")
        self.on("n1", "systemctl stop trireme-node")
        self.on("m1", "trireme keys rotate")
        self.fails("m1", "trireme keys retire", "Give --yes")
        said = self.attempt("m1", "script --quiet --command 'trireme keys retire' /dev/null", "y\nn\n").stdout
        self.assertRegex(said, r"(?s)new tokens: n1\..*nothing was changed")
        self.on("n1", "systemctl start trireme-node")
        begun = time.monotonic()
        self.assertNotIn("have not shown", self.on("m1", "trireme keys retire --yes"))
        self.assertGreater(time.monotonic() - begun, 60, "client-go reads its token once a minute")
        for pod in ("web", "other"):
            token = self.on("m1", f"kubectl exec {pod} -- cat /var/run/secrets/kubernetes.io/serviceaccount/token")
            self.on("m1", f"curl --fail --cacert {TLS}/ca.crt --oauth2-bearer {token} https://127.0.0.1:6443/api")

        self.on("m1", """systemctl disable --now trireme-node
            trireme config set backup-keep=30; trireme keys rotate
            for run in 1 2; do trireme install --server-setting leader-priority=2; done
            if systemctl is-active trireme-node || systemctl is-enabled trireme-node; then exit 1; fi""")

    def test_a_repeated_change_is_compared_and_a_repair_is_never_blocked(self) -> None:
        self.power_on("m1")
        self.install()
        self.on("m1", """: >said; trireme config set authorization-mode=RBAC >said &
            until grep 'renew their Leases' said; do kill -0 $!; sleep 0.1; done; kill -9 $!""")
        self.fails("m1", "trireme config set authorization-mode=RBAC", "no node has renewed")
        self.assertNotIn("authorization-mode", self.running("m1"))

        self.on("m1", "trireme install --server-setting runtime-config=coordination.k8s.io/v1=false")
        self.on("m1", "trireme config set --unset runtime-config")
        self.on("m1", "echo 'history-keep: 720h' >>/etc/trireme/server.yaml; trireme install --server-setting history-keep=30d")
        self.assertEqual(self.running("m1")["history-keep"], "30d")

    def test_masters_of_two_releases_pass_settings_on_to_each_other(self) -> None:
        self.power_on(*MASTERS)
        self.provide_release()
        self.on("m1", "old install --no-node --server-setting backup-keep=9")
        self.on("m2", f"{self.join_command('m1', 'trireme cluster add')} --no-node")
        self.on("m3", f"{self.join_command('m2', 'trireme cluster add', 'old')} --no-node")
        self.wait_for_three_members("m2")
        self.assertEqual([self.running(name)["backup-keep"] for name in MASTERS], ["9"] * 3)
        for program, count in (("/media/trireme/trireme", "3"), ("old", "4")):
            self.on("m1", f"{program} config set --yes backup-keep={count}")
            self.assertEqual([self.running(name)["backup-keep"] for name in MASTERS], [count] * 3)
