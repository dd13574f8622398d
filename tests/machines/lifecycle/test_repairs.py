"""The repairs of docs/operate as printed, on an installed cluster with a database whose rows must survive them."""

import json
import shlex

from cluster import LAN
from database import MANIFESTS, ROWS, DatabaseCase, printed
from packages import run

OTHERS = """---
{apiVersion: v1, kind: Namespace, metadata: {name: kept}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: pruned, annotations: {trireme.io/prune: 'true'}}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: owner}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: pruned}}
"""


class Repairs(DatabaseCase):
    def decline(self, machine: str, command: str, *losses: str) -> None:
        said = self.attempt(machine, f"script --quiet --command {shlex.quote(command)} /dev/null", "n\n").stdout
        for part in (*losses, "Continue? [y/N]", "nothing was changed"):
            self.assertIn(part, said)

    def test_a_master_and_a_node(self) -> None:
        self.power_on("m1", "n1")
        self.install_database()
        container = self.on("m1", "pgrep redis-server")
        self.manifests_spare_data()
        self.settings_and_names_change()
        self.destructive_commands_ask_and_can_be_repaired()
        join = f"{self.join_command('m1', 'trireme cluster add-node')} {self.machines.install_flags}"
        self.fails("n1", f"{join} --name=m1", "already has a node named m1, at 172.31.0.11")
        self.on("n1", f"test ! -e /etc/trireme; {join}")
        self.the_address_changes()
        self.assertEqual(self.on("m1", "pgrep redis-server"), container)
        self.check_rows()
        self.the_node_joins_a_cluster_with_another_ca()

    def manifests_spare_data(self) -> None:
        self.on("m1", f"cd {MANIFESTS}; mkdir more; ln -s .. more/loop; cat >more/others.YAML", OTHERS)
        self.passes("m1", "kubectl get configmap owner pruned")
        self.on("m1", "kubectl create configmap between")
        for dependent, owner in (("pvc/data", "between"), ("configmap/between", "owner")):
            uid = self.on("m1", f"kubectl get configmap {owner} -o jsonpath={{.metadata.uid}}")
            owners = {"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": owner, "uid": uid}]}}
            self.on("m1", f"kubectl patch {dependent} -p '{json.dumps(owners)}'")
        self.on("m1", f"mv {MANIFESTS}/* /tmp")
        self.passes("m1", "test $(journalctl --unit=trireme-server | grep -c 'is in no manifest') = 6")
        for kind in ("namespace", "configmap"):
            self.passes("m1", f"kubectl get {kind} pruned 2>&1 | grep NotFound")
        self.assertNotIn("deletionTimestamp", self.on("m1", "kubectl get namespace/kept configmap/owner pvc/data pod/db -o json"))

    def settings_and_names_change(self) -> None:
        files = "cd /etc/trireme; ls; cat server.yaml node.yaml installation.json tls/secrets.key tls/ca.crt"
        before = self.on("m1", f"echo '# mine' >>/etc/trireme/server.yaml; {files}")
        for flags, reason in (("--server-setting=backup-every=often", "often"), ("--server-setting=data-dir=/var/lib/x", "cannot change"),
                              ("--san=https://a.test", "DNS name"), ("--address=172.31.0.12", "not this machine's"),
                              ("--server-setting=audit-policy-file=/missing", "nothing was changed"),
                              ("--server-setting=etcd-listen=https://192.0.2.1:2379", "The earlier settings are in force again")):
            self.fails("m1", f"trireme install {flags}", reason)
        self.fails("m1", "trireme certs issue --authority=authority --admin=admin --master=m1=/etc/trireme/tls", "trireme install --san")
        self.assertEqual(self.on("m1", files), before)
        change, unset = printed("reconfigure.md", "Settings of one machine").splitlines()
        self.kill_and_repeat("m1", change)
        self.passes("m1", "kubectl get node m1 -o jsonpath={.status.capacity.pods} | grep -x 200")
        self.assertIn('# mine\ndisk-reserve: "2Gi"', self.on("m1", files))
        self.assertNotIn("disk-reserve", self.on("m1", f"{unset}; {files}"))
        self.assertNotIn("restart", self.on("m1", printed("reconfigure.md", "A further name for the API")))
        self.on("m1", "kubectl --tls-server-name=api.example.test get -n kube-system cm trireme-installation -o yaml | grep api.example")

    def destructive_commands_ask_and_can_be_repaired(self) -> None:
        self.decline("m1", "trireme uninstall --delete-volumes --delete-recovery-key", "local-volumes/pvc-", "Backups stay", "upgrade.key")
        self.decline("m1", "trireme cluster remove-node m1", "m1 (172.31.0.11) is ready")
        self.decline("m1", "trireme certs revoke --user=admin", "your own certificate")
        self.on("m1", printed("certificates.md", "Client certificates"))
        self.on("m1", "kubectl --kubeconfig=ada.kubeconfig get nodes; trireme certs revoke --yes ada.kubeconfig")
        self.passes("m1", "! kubectl --kubeconfig=ada.kubeconfig get nodes")
        self.on("m1", "trireme certs revoke --yes --user=admin --user=system:node:m1")
        self.passes("m1", "! kubectl get nodes")
        self.on("m1", "trireme install; kubectl get nodes")

    def the_address_changes(self) -> None:
        new = "172.31.0.51"
        self.on("m1", f"ip -4 address flush eth0; ip address add {new}/24 dev eth0; ip route add default via {LAN}")
        self.fails("m1", "trireme install", "give its new address with --address")
        self.kill_and_repeat("m1", printed("reconfigure.md", "A new address").replace("192.0.2.51", new))
        self.on("n1", printed("reconfigure.md", "A node that has lost its masters").replace("192.0.2.51", new))
        for listing in ("trireme cluster status", "kubectl get node m1 -o wide", "kubectl get endpoints kubernetes"):
            self.passes("m1", f"{listing} | grep -F {new}")
        self.passes("m1", "kubectl --tls-server-name=api.example.test get --raw /api/v1/nodes/n1/proxy/healthz")

    def the_node_joins_a_cluster_with_another_ca(self) -> None:
        self.on("m1", "trireme uninstall --yes; /media/trireme/trireme install --no-node")
        self.kill_and_repeat("n1", f"{self.join_command('m1', 'trireme cluster add-node')} --yes")
        self.on("m1", "kubectl get node n1 | grep -w Ready")
        self.assertEqual(self.on("n1", "cat /etc/trireme/upgrade.pub"), self.on("m1", "cat /etc/trireme/upgrade.pub"))

    def test_masters_are_replaced(self) -> None:
        self.power_on("m1", "m2", "m3", "spare")
        self.install_database()
        joins = {name: f"{self.join_command('m1', 'trireme cluster add')} --no-node" for name in ("m2", "m3")}
        for name, join in joins.items():
            self.on(name, join)
        self.wait_for_three_members("m2")
        self.assertIn("Nothing to do", self.on("m2", joins["m2"]))
        replace = printed("membership.md", "Remove or replace a master")

        self.on("m1", "systemctl stop trireme-server; rm -r /var/lib/trireme")
        self.kill_and_repeat("m1", f"{self.join_command('m2', replace)} --yes")
        self.wait_for_three_members("m1")

        self.on("m2", "trireme cluster remove m3 --yes")
        self.passes("m3", "! systemctl is-active trireme-server")
        self.on("m3", f"{self.join_command('m2', 'trireme cluster add --name m3')} --yes; ls /var/lib/trireme/before-rejoin-*/log")
        self.wait_for_three_members("m3")

        for name in ("m1", "m3", "m2"):
            self.on(name, "systemctl stop trireme-server")
        self.on("m2", printed("lost-quorum.md", "4. Make the new cluster"))
        for name in ("m1", "m3"):
            self.on(name, self.join_command("m2", f"trireme cluster add --name {name}") + " --yes")
        self.wait_for_three_members("m1")
        self.check_rows()

        volumes = self.on("m1", "tar -czC / var/lib/kubelet/local-volumes | base64")
        self.machines.cut_power("m1")
        self.on("spare", "base64 -d | tar -xzC /", volumes)
        self.on("spare", f"{self.join_command('m2', replace)} {self.machines.install_flags}")
        self.wait_for_three_members("spare")
        self.assertIn("system:node:m1", self.on("spare", "trireme certs revocations"))
        self.passes("spare", f"kubectl exec db -- redis-cli llen rows | grep -x {len(ROWS)}")

    def test_a_master_cannot_take_the_name_of_a_node(self) -> None:
        self.power_on("m1", "m2")
        self.on("m1", "trireme install --no-node")
        status = {"addresses": [{"type": "InternalIP", "address": "172.31.0.60"}]}
        self.on("m1", "kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "m2"}, "status": status}))
        self.fails("m2", f"{self.join_command('m1', 'trireme cluster add')} {self.machines.install_flags}", "already has a node named m2")
        self.on("m2", f"{self.join_command('m1', 'trireme cluster add --name other')} --no-node")
        self.passes("m1", "trireme cluster status >/tmp/members; grep ^other /tmp/members; ! grep ^m2 /tmp/members")

    def test_cloned_disks_leave_their_originals_alone(self) -> None:
        self.power_on("m1", "m2", "m3", "n1")
        self.install_database()
        self.add_masters()
        self.on("n1", f"{self.join_command('m1', 'trireme cluster add-node')} {self.machines.install_flags}")
        identities = """trireme cluster status -o json | grep -iE '"(id|.*address)"'; trireme certs revocations
            kubectl get nodes -o jsonpath='{..metadata.uid} {..addresses}'"""
        before = self.on("m2", identities)
        for original, address, refusal in (("m1", "172.31.0.21", "must not run"), ("n1", "172.31.0.22", "no link of this machine has")):
            clone = f"{original}-clone"
            self.machines.cut_power(original)
            run("cp", "--archive", self.machines.folder / original, self.machines.folder / clone)
            self.machines.boot_systemd(original)
            self.passes("m2", f"kubectl get --raw /api/v1/nodes/{original}/proxy/healthz")
            self.machines.addresses[clone] = address
            self.machines.boot_systemd(clone)
            # On these machines a unit that starts before the journal has no log.
            self.on(clone, f"systemctl restart --no-block trireme-{'server' if original == 'm1' else 'node'}")
            self.passes(clone, f"journalctl --unit='trireme-*' | grep '{refusal}'")
            self.on(clone, "! pgrep redis-server")
            if original == "m1":
                self.on("m1", "systemctl stop trireme-server")
                self.fails(clone, "systemctl restart trireme-server")
                self.on("m1", "systemctl start trireme-server")
            self.assertEqual(self.on("m2", identities), before)
            self.fails(clone, f"trireme install --address={address}", f"may be a clone of {original}")
            self.on(clone, "trireme uninstall --yes --force")
        self.assertEqual(self.on("m2", identities), before)
        self.wait_for_three_members("m1")
        self.check_rows()

    def test_rotations_and_a_reinstallation_are_killed_and_repeated(self) -> None:
        self.power_on("m1")
        self.on("m1", "hostname m1.example.test")
        self.install_database()
        old_ca = self.on("m1", "kubectl create secret generic kept --from-literal=a=b >/dev/null; cat /etc/trireme/tls/ca.crt")
        self.kill_and_repeat("m1", "trireme certs rotate-ca")
        self.decline("m1", "trireme certs retire-ca", "will stop working")
        self.kill_and_repeat("m1", "trireme certs retire-ca --yes")
        self.assertNotIn(old_ca, self.on("m1", "cat /etc/trireme/tls/ca.crt"))
        self.on("m1", "cd /var/lib/kubelet/pki; openssl verify -CAfile ca.crt m1.example.test.crt")
        for step in ("add", "promote", "reencrypt", "retire"):
            self.on("m1", f"trireme keys {step} --yes /etc/trireme/tls/secrets.key; systemctl restart trireme-server")
        self.kill_and_repeat("m1", "trireme uninstall --keep-data")
        self.kill_and_repeat("m1", f"trireme install {self.machines.install_flags}")
        self.assertEqual(self.on("m1", "kubectl get secret kept -o jsonpath={.data.a} | base64 -d"), "b")
        self.check_rows()

    def test_an_interrupted_upgrade_is_completed(self) -> None:
        self.power_on("m1")
        self.provide_release()
        self.install_database("old")
        state = "/var/lib/trireme-upgrade/state.json"
        # The master's unit ends the command before it starts the new binary.
        self.on("m1", """mkdir -p /run/systemd/system/trireme-server.service.d; cd /run/systemd/system/trireme-server.service.d
            printf '[Service]\\nExecStartPre=-+systemctl kill command\\n' >test.conf; systemctl daemon-reload
            systemd-run --unit=command /usr/local/bin/trireme upgrade /media/trireme/trireme""")
        self.passes("m1", f"grep awaitingConfirmation {state}")
        self.assertIn("awaitingConfirmation", self.on("m1", "kubectl get --raw /trireme/upgrade"))
        self.assertIn("Every machine runs the new binary", self.on("m1", "trireme upgrade /media/trireme/trireme"))
        self.passes("m1", "systemctl is-active trireme-upgrade | grep -x inactive")
        self.on("m1", f"grep done {state}; cmp /usr/local/bin/trireme /media/trireme/trireme")
        self.check_rows()
        # What a power failure leaves.
        self.on("m1", f"sed -i s/done/installing/ {state}")
        self.assertIn("its upgrade was interrupted", self.on("m1", "kubectl get --raw /trireme/upgrade"))
