"""`trireme install --restore` and joins where something is in the way: a policy, another network, or another cluster's keys."""

from database import BACKUPS, DatabaseCase
from installation import VIRTUAL

RESTORE = f"trireme install --restore={BACKUPS}"
STOP = "systemctl disable --now trireme-server"
REFUSING_POLICY = """---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: frozen}, spec: {
 matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: ['*'], resources: [configmaps, secrets]}]},
 validations: [{expression: "request.namespace != 'kube-system'"}]}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: frozen},
 spec: {policyName: frozen, validationActions: [Deny]}}
"""


class RestoreObstacles(DatabaseCase):
    def test_a_policy_and_another_network_stop_no_restore(self) -> None:
        self.power_on("m1", "m2", "m3")
        self.on("m1", "echo secret,jane,1 >/etc/tokens.csv")
        self.on("m1", f"trireme install --no-node --virtual-address={VIRTUAL} --server-setting=token-auth-file=/etc/tokens.csv")
        self.on("m1", "kubectl apply -f -", REFUSING_POLICY)
        self.on("m2", "cat >recovery.key", self.on("m1", "trireme snapshot recovery-key"))
        self.on("m2", "base64 -d | tar -xzC /", self.on("m1", f"trireme uninstall --yes >&2; tar -cz {BACKUPS} | base64"))
        for number in (2, 3):
            self.on(f"m{number}", f"ip -4 address flush eth0; ip address add 172.30.0.1{number}/24 dev eth0")

        restore = f"{RESTORE} --recovery-key=recovery.key --no-node"
        self.fails("m2", f"{restore} --unset token-auth-file", "--unset virtual-address")
        self.fails("m2", f"{restore} --unset virtual-address --dry-run", "/etc/tokens.csv")
        self.assertIn("'frozen'", self.on("m2", f"{restore} --unset virtual-address,token-auth-file"))
        self.on("m2", "kubectl delete validatingadmissionpolicybinding frozen")
        self.passes("m2", "trireme install")
        self.on("m3", f"{self.join_command('m2', 'trireme cluster add')} --no-node")
        self.on("m3", "kubectl get validatingadmissionpolicy frozen; ! grep virtual-address /etc/trireme/server.yaml")

    def test_old_masters_change_to_a_new_ca_with_their_volumes(self) -> None:
        self.power_on("m1", "m2", "m3")
        self.install_database()
        self.add_masters()
        self.wait_for_backup("m2")
        self.assertIn("written by m2; restorable", self.attempt("m2", "trireme doctor").stdout)
        old_key = self.on("m1", f"{STOP}; cat /etc/trireme/tls/ca.key")

        self.on("m2", f"{STOP}; mv /var/lib/trireme /var/lib/trireme.old; {RESTORE} --new-ca --dry-run; {RESTORE} --new-ca --yes")
        self.assertNotEqual(self.on("m2", "cat /etc/trireme/tls/ca.key"), old_key)
        join = self.join_command("m2", "trireme cluster add")
        self.fails("m3", join, STOP)
        self.on("m3", f"{STOP}; {join} --yes; kubectl get pod db")
        self.on("m1", self.join_command("m2", "trireme cluster add-node") + " --yes")
        self.on("m1", "kill -9 $(pgrep redis-server)")
        self.check_rows("m2")
        for name in ("m1", "m2", "m3"):
            self.assertEqual(self.on(name, "cat /etc/trireme/set-aside-*/tls/ca.key"), old_key)
            self.assertEqual(self.on(name, "cat /etc/trireme/upgrade.pub"), self.on("m2", "cat /etc/trireme/upgrade.pub"))

    def test_backups_outlast_an_uninstallation_and_a_new_cluster(self) -> None:
        self.power_on("m1")
        location = "/var/lib/trireme/backups"
        self.on("m1", f"trireme install --no-node --server-setting=backup-to={location}; kubectl create secret generic kept")
        self.on("m1", "echo kept,jane,1 >/opt/tokens; trireme config set token-auth-file=/opt/tokens")
        self.on("m1", "trireme snapshot recovery-key >recovery.key; trireme uninstall --yes --force")
        self.on("m1", f"trireme install --no-node --server-setting=data-dir=/var/lib/trireme/data; cp -r {location}/. {BACKUPS}")
        self.on("m1", "echo other,joe,2 >/opt/tokens; trireme config set token-auth-file=/opt/tokens")
        self.fails("m1", f"{RESTORE} --recovery-key=recovery.key", STOP)
        self.on("m1", f"{STOP}; mv /var/lib/trireme/data /var/lib/old; {RESTORE} --recovery-key=recovery.key --yes; "
                      "kubectl get secret kept")
        self.on("m1", "cd /etc/trireme; grep jane token-auth-file; grep joe token-auth-file.replaced-*")
        self.fails("m1", "trireme snapshot list /var/mistyped", "No such file")
