"""A rotation of the CA on three masters and two nodes, one of which is off."""

import json

from installation import InstallationCase

TLS, PKI = "/etc/trireme/tls", "/var/lib/kubelet/pki"


class CaRotation(InstallationCase):
    def test_the_ca_is_replaced_while_the_cluster_serves(self):
        self.power_on("m1", "m2", "m3", "n1", "n2")
        self.install()
        self.on("m1", f"trireme kubeconfig --user=jane --group=system:authenticated >/tmp/jane; cp -r {TLS} /tmp/old")
        self.passes("m1", "kubectl get node n2 -o yaml | grep trireme.io/credentials")
        keys = {name: f"cat {TLS}/peer.key" if name.startswith("m") else f"cat {PKI}/{name}.key" for name in self.machines.addresses}
        old_keys = {self.on(name, read) for name, read in keys.items()}
        self.machines.cut_power("n2")
        self.fails("m2", "trireme certs retire-ca", "rotate-ca")
        with self.undisturbed():
            self.on("m2", "trireme certs rotate-ca")
            self.on("m1", "kubectl --kubeconfig=/tmp/jane auth whoami")
            earlier_token = json.loads(self.on("m1", "trireme cluster add -o json"))["token"]
            self.assertIn("n2 is not ready. It gets the new CA when it is back", self.on("m1", "trireme certs retire-ca --yes"))
            self.fails("m1", "kubectl --kubeconfig=/tmp/jane auth whoami", "Unauthorized")
        new = self.on("m1", f"cat {TLS}/ca.crt")
        self.assertEqual(new.count("BEGIN"), 1)
        self.assertNotEqual(new, self.on("m1", "cat /tmp/old/ca.crt"))
        for name in ("m1", "m2", "m3"):
            self.on(name, f"cd {TLS}; openssl verify -CAfile ca.crt apiserver.crt peer.crt admin.crt; kubectl get pod web")
        for namespace, name, key in (("default", "kube-root-ca.crt", "ca.crt"),
                                     ("kube-system", "extension-apiserver-authentication", "client-ca-file")):
            self.assertEqual(json.loads(self.on("m1", f"kubectl get -n {namespace} configmap {name} -o json"))["data"][key], new)
        self.the_old_ca_makes_no_node()
        self.a_master_that_joins_is_trusted_by_clients_of_the_old_ca(earlier_token)

        self.machines.boot_systemd("n2")
        for name in ("m1", "m2", "n1", "n2"):
            self.passes(name, f"cd {PKI}; openssl verify -CAfile ca.crt {name}.crt; openssl x509 -checkend 86400 -in {name}.crt")
            self.assertEqual(self.on(name, f"cat {PKI}/ca.crt"), new)
            self.passes("m3", f"kubectl get --raw /api/v1/nodes/{name}/proxy/healthz")
        self.on("m1", "kubectl wait node n2 --for=condition=Ready --timeout=1m")
        self.assertFalse(old_keys & {self.on(name, read) for name, read in keys.items()})
        # Every connection is made again, with the files alone.
        for name in ("m1", "m2", "m3"):
            self.on(name, "systemctl restart trireme-server; kubectl create configmap after-$(hostname)")

    def a_master_that_joins_is_trusted_by_clients_of_the_old_ca(self, earlier_token):
        self.machines.addresses["m4"] = "172.31.0.20"
        self.machines.boot_systemd("m4")
        token = json.loads(self.on("m1", "trireme cluster add -o json"))["token"]
        join = f"trireme install --no-node --join={self.machines.addresses['m1']} --token="
        # A token's last part is the hash of the CA, which anybody can replace.
        self.fails("m4", join + earlier_token[:-64] + token[-64:], "the token is unknown")
        self.on("m4", join + token)
        self.passes("m1", "curl --fail --cacert /tmp/old/ca.crt https://172.31.0.20:6443/readyz")

    def the_old_ca_makes_no_node(self):
        self.on("m1", "trireme certs issue --authority=/tmp/old --admin=/tmp/made --node=n2=/tmp/made")
        ask = f"curl --cacert {TLS}/ca.crt --cert /tmp/made/n2.crt --key /tmp/made/n2.key https://127.0.0.1:6443"
        self.assertIn("the CA of n2 is retired", self.on("m1", f"""{ask}/trireme/node-certificate --json '""'"""))
        self.assertIn("Unauthorized", self.on("m1", f"{ask}/api/v1/nodes/n2"))
