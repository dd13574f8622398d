"""`trireme install --restore`: all masters are lost under load, and one command on a new machine brings the cluster back."""

import os
import re
import shutil
import time
from pathlib import Path

from cluster import LAN
from database import BACKUPS, DatabaseCase
from installation import REGISTRIES, TRACES, VIRTUAL
from join_tokens import join_commands
from packages import cached, run, unpack

# What a restore may take and lose. SLOW=3 triples the former on an overloaded machine.
SERVING_LIMIT_S = 30 * int(os.environ.get("SLOW", "1"))
LOSS_LIMIT_S = 10
S3_KEYS = ["AWS_ACCESS_KEY_ID=trireme", "AWS_SECRET_ACCESS_KEY=trireme-secret"]
S3_URL = f"http://{LAN}:8333"
# A client with a ServiceAccount's token.
CURL = 'curl --fail --silent --max-time 5 --cacert /var/lib/kubelet/pki/ca.crt --oauth2-bearer "$(cat /var/lib/token)"'
DEFAULT = f"https://{VIRTUAL}:6443/api/v1/namespaces/default"
# Logs the number and the time of each acknowledged write.
WRITER = f"""for number in $(seq 100000); do
  if {CURL} -o /dev/null --json '{{"metadata": {{"name": "load-'$number'"}}}}' {DEFAULT}/configmaps; then echo $number $(date +%s.%N); fi
  sleep 0.1
done >/var/lib/acknowledged
"""


def seaweedfs() -> str:
    def install(folder: Path) -> None:
        run("micromamba", "create", "--yes", "--prefix", folder / "prefix", "--channel", "conda-forge", "--no-deps", "seaweedfs=4.18")
    return shutil.which("weed") or str(cached("seaweedfs", install) / "prefix/bin/weed")


def start_s3(case: DatabaseCase) -> None:
    store = case.machines.folder / "store"
    store.mkdir()
    case.machines.define("s3", "lan", "env", *S3_KEYS, seaweedfs(), "server", "-s3", f"-ip={LAN}", f"-dir={store}",
                         "-master.volumeSizeLimitMB=64", "-volume.max=32")
    case.passes("m1", f"curl --fail -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user trireme:trireme-secret"
                f" -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {S3_URL}/backups")


class Restore(DatabaseCase):
    def test_three_lost_masters_return_from_a_directory(self) -> None:
        self.power_on("m1", "m2", "m3", "n1")
        key = self.install_cluster("trireme install")
        self.lose_masters(new_address=self.machines.addresses["m2"])
        # This master has never led.
        shutil.copytree(self.machines.folder / f"m3/upper{BACKUPS}", self.machines.folder / "new/var/lib/saved")
        self.restore("trireme install --restore=/var/lib/saved", key)

    def test_three_lost_masters_return_from_s3(self) -> None:
        self.power_on("m1", "m2", "m3", "n1")
        start_s3(self)
        install = "trireme install --server-setting=backup-to=s3://backups/shop"
        self.fails("m1", f"{install} --no-node", "AWS_ACCESS_KEY_ID")
        variables = " ".join([*S3_KEYS, f"AWS_ENDPOINT_URL={S3_URL}"])
        key = self.install_cluster(f"{variables} {install}")
        # The node knows only the virtual address of this machine.
        self.lose_masters(new_address="172.31.0.20")
        self.restore(f"{variables} trireme install --restore=s3://backups/shop", key)
        self.passes("new", f"test $({variables} trireme snapshot list s3://backups/shop 2>&1 | grep -c ^continuous) = 2")

    def test_pulls_backups_and_a_restore_pass_a_proxy(self) -> None:
        self.power_on("m1")
        start_s3(self)
        settings = self.machines.folder / "tinyproxy.conf"
        settings.write_text(f"Listen {LAN}\nPort 3128\nBasicAuth jane secret\n")
        tinyproxy = cached("tinyproxy", lambda root: unpack("tinyproxy-bin", root)) / "usr/bin/tinyproxy"
        self.machines.define("proxy", "lan", tinyproxy, "-d", "-c", settings)
        self.passes("m1", f"curl {LAN}:3128")
        rule = f"ip daddr {LAN} tcp dport != 3128 reject"
        self.on("m1", f"/media/runtime/bin/nft 'table ip wall {{ chain c {{ type filter hook output priority 0; {rule}; }}; }}'")
        self.fails("m1", f"curl {S3_URL}", "connect")
        proxy = f"http://jane:secret@{LAN}:3128"
        trireme = " ".join([*S3_KEYS, f"AWS_ENDPOINT_URL={S3_URL} HTTP_PROXY={proxy} HTTPS_PROXY={proxy} trireme"])
        self.install_database(trireme)
        self.on("m1", f"{trireme} install --server-setting backup-to=s3://backups/shop")
        self.wait_for_backup("m1", f"{trireme} snapshot list s3://backups/shop")
        self.on("m1", "systemctl stop trireme-server; mv /var/lib/trireme /var/lib/trireme.old")
        self.on("m1", f"{trireme} install --restore s3://backups/shop")
        self.check_rows()

    def test_a_lost_machine_returns_with_its_database(self) -> None:
        """`./x test --all` runs this one, so it limits no duration."""
        self.power_on("m1")
        self.install_database()
        # Only the backup may bring the database back.
        self.on("m1", "rm /etc/trireme/manifests/db.yaml")
        self.wait_for_backup("m1")

        self.replace_machine()
        self.on("new", f"trireme install --restore {BACKUPS} --recovery-key recovery.key {self.machines.install_flags}")
        self.passes("new", "kubectl exec db -- redis-cli ping | grep PONG")
        self.check_rows("new")

    def test_a_master_with_pods_is_restored_and_gets_more_masters(self) -> None:
        self.power_on("m1", "m2", "m3")
        self.install_database()
        restore, success = f"trireme install --restore {BACKUPS}", "The cluster is restored"
        # Only the backup may bring the database back.
        container = self.on("m1", "rm /etc/trireme/manifests/db.yaml; pgrep redis-server")
        self.wait_for_backup("m1")
        self.on("m1", "systemctl stop trireme-server; mv /var/lib/trireme /var/lib/trireme.old")
        self.kill_and_repeat("m1", restore, success)
        self.on("m1", "kubectl run later --image=a.example.test/nginx:1; kubectl wait pod later --for=condition=Ready --timeout=2m")
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.wait_for_backup("m1")

        self.replace_machine()
        self.kill_and_repeat("new", f"{restore} --recovery-key recovery.key {self.machines.install_flags}", success)
        for name in ("m2", "m3"):
            self.on(name, f"{self.join_command('new', 'trireme cluster add')} --no-node")
        self.wait_for_three_members("m3")
        self.check_rows("new")
        self.machines.cut_power("new")
        self.passes("m2", "kubectl annotate pod later --overwrite written=without-the-first")

    def install_cluster(self, command: str) -> str:
        """Installs three masters, and a node with a pod and a writer. Returns the recovery key."""
        self.on("m1", "cat >/tmp/registries.yaml", REGISTRIES)
        said = self.on("m1", f"{command} --no-node --registries=/tmp/registries.yaml --virtual-address={VIRTUAL}"
                       " --service-cluster-ip-range=10.77.0.0/16 --server-setting=backup-keep=9")
        self.assertIn("trireme snapshot recovery-key", said)
        joins = join_commands(self.on, said)
        for name, join in zip(("m2", "m3", "n1"), joins, strict=True):
            self.on(name, f"{join} {self.machines.install_flags if name == 'n1' else '--no-node'}")
        self.wait_for_three_voters()
        self.on("m1", """kubectl run web --image=a.example.test/nginx:1; kubectl create secret generic db --from-literal=password=horse
            kubectl create rolebinding edit --clusterrole=edit --serviceaccount=default:default --user=jane
            kubectl wait pod web --for=condition=Ready --timeout=2m""")
        self.on("n1", "cat >/var/lib/token", self.on("m1", "kubectl create token default"))
        self.on("n1", "cat >/var/lib/jane", self.on("m1", "trireme kubeconfig --user=jane"))
        self.on("n1", "cat >/var/lib/writer.sh; systemd-run --unit=writer sh /var/lib/writer.sh", WRITER)
        return self.on("m1", "trireme snapshot recovery-key")

    def lose_masters(self, new_address: str) -> None:
        """After a failover, and more writes than a restore may lose."""
        self.passes("n1", "test -s /var/lib/acknowledged")
        self.on("m1", "trireme cluster transfer m2")
        self.passes("n1", f"awk '$2 > {time.time() + LOSS_LIMIT_S + 2}' /var/lib/acknowledged | grep .")
        self.processes = self.on("n1", "pgrep 'nginx|pause'; systemctl show --property=MainPID trireme-node")
        self.lost_at = time.time()
        for name in ("m2", "m1", "m3"):
            self.machines.cut_power(name)
        self.on("n1", "systemctl stop writer")
        self.machines.addresses["new"] = new_address
        self.machines.boot_systemd("new")

    def restore(self, command: str, key: str) -> None:
        command += " --no-node --recovery-key=/var/lib/recovery.key"
        untouched = self.on("new", TRACES)
        self.fails("new", f"echo 1 $(openssl rand -base64 32) >/var/lib/recovery.key; {command}", "wrong key")
        self.on("new", f"cat >/var/lib/recovery.key; {command} --dry-run", key)
        self.assertEqual(self.on("new", TRACES), untouched)

        begun = time.monotonic()
        self.on("new", command)
        self.passes("n1", f"{CURL} {DEFAULT}/secrets/db | grep aG9yc2U=")
        took = time.monotonic() - begun
        restored = set(re.findall(r"load-(\d+)", self.on("n1", "kubectl --kubeconfig=/var/lib/jane get configmaps -o name")))
        acknowledged = dict(line.split() for line in self.on("n1", "cat /var/lib/acknowledged").splitlines())
        lost = max((self.lost_at - float(at) for number, at in acknowledged.items() if number not in restored), default=0)
        print(f"\n  served after {took:.1f} s, with {lost:.1f} s of {len(acknowledged)} writes lost", end=" ", flush=True)
        self.assertLess(lost, LOSS_LIMIT_S)
        self.assertLess(took, SERVING_LIMIT_S)

        # The node has read the restored pods once it starts a new one.
        self.on("new", "kubectl run later --image=a.example.test/nginx:1; kubectl wait pod web later --for=condition=Ready --timeout=2m")
        now = self.on("n1", "pgrep 'nginx|pause'; systemctl show --property=MainPID trireme-node")
        self.assertLess(set(self.processes.split()), set(now.split()))
        self.on("new", "grep 'backup-keep.*9' /etc/trireme/server.yaml; grep 10.77.0.0 /etc/trireme/server.yaml")
        self.assertEqual(self.on("new", "trireme snapshot recovery-key"), key)
        self.fails("new", command, "never overwrites")

    def test_an_upgraded_machine_goes_back_in_time_and_then_loses_its_key(self) -> None:
        self.power_on("m1", "m2", "m3")
        self.provide_release()
        self.on("m1", "old install --no-node --service-cluster-ip-range=10.77.0.0/16; /media/trireme/trireme install")
        self.on("m1", "kubectl create secret generic db --from-literal=a=b; kubectl create configmap kept")
        self.passes("m1", f"trireme snapshot restore {BACKUPS} --at=0s --nearest --recovery-key=/etc/trireme/tls --dir=/tmp/trial")
        before = self.on("m1", "date --utc +%FT%T.%NZ; kubectl delete configmap kept >/dev/null").strip()
        self.wait_for_backup("m1")
        self.on("m1", "systemctl stop trireme-server; mv /var/lib/trireme /var/lib/trireme.old")
        self.on("m1", f"trireme install --restore={BACKUPS} --at={before}; kubectl get configmap/kept secret/db")
        self.wait_for_backup("m1")

        ca, secrets_key = (self.on("m1", f"cat /etc/trireme/tls/{name}") for name in ("ca.crt", "secrets.key"))
        self.machines.cut_power("m1")
        shutil.copytree(self.machines.folder / f"m1/upper{BACKUPS}", self.machines.folder / "media/saved")
        restore = "trireme install --no-node --restore=/media/trireme/saved"
        # The first attempt fails halfway.
        self.on("m2", "cat >/tmp/key; ln -s /bin/false /usr/local/bin/mv", secrets_key)
        self.fails("m2", f"{restore} --recovery-key=/tmp/key", "mv ")
        self.fails("m2", "rm /usr/local/bin/mv; trireme install --no-node", "a restore was interrupted")
        self.on("m2", f"{restore} --recovery-key=/tmp/key; kubectl get configmap/kept secret/db")
        self.assertEqual(self.on("m2", "cat /etc/trireme/tls/ca.crt"), ca)

        self.fails("m3", restore, "--without-secrets")
        self.on("m3", f"{restore} --without-secrets; kubectl get configmap kept; grep 10.77.0.0 /etc/trireme/server.yaml")
        self.fails("m3", "kubectl get secret db", "NotFound")
