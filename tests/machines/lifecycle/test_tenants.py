"""What the start page's new user, who has the role `edit` in one namespace, can reach."""

import json

import images
from installation import REGISTRIES, InstallationCase
from test_start_pages import printed

JANE = "kubectl --kubeconfig=/root/jane.kubeconfig"
BANK = "kubectl --namespace=bank"
REFUSED = 'violates PodSecurity "baseline:latest"'
KEYS = {"volumes": [{"name": "keys", "hostPath": {"path": "/etc/trireme"}}]}


def pod(name: str, spec: dict[str, object], **fields: object) -> str:
    container = {"name": "c", "image": "busybox:1", "command": ["sleep", "9999"], **fields}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container], **spec}})


def server(kubectl: str, name: str) -> str:
    """Starts a pod that answers with its name on port 8080."""
    script = f"mkdir /w; echo {name} >/w/index.html; exec httpd -f -p 8080 -h /w"
    return f"{kubectl} run {name} --image=busybox:1 -- sh -c '{script}'; {kubectl} wait --for=condition=Ready pod/{name} --timeout=2m"


class Tenant(InstallationCase):
    def test_the_new_user_reaches_no_key_and_no_other_traffic(self) -> None:
        images.build("busybox")
        self.power_on("m1")
        self.on("m1", "mkdir -p /etc/rancher/k3s; cat >/etc/rancher/k3s/registries.yaml; ln -s /media/trireme/trireme /root", REGISTRIES)
        for line in printed("one-machine.md"):
            if line.startswith("./trireme install"):
                self.on("m1", f"cd; {line} {self.machines.install_flags}")
            elif "--user=jane" in line or "--group=shop" in line:
                self.on("m1", f"cd; {line}")
        self.on("m1", server(JANE, "janes"))

        for check in (self.check_keys, self.check_traffic, self.check_the_label):
            with self.subTest(check.__name__):
                check()

    def refuses(self, arguments: str, *parts: str) -> None:
        self.fails("m1", f"{JANE} {arguments}", *parts)

    def check_keys(self) -> None:
        for manifest in (pod("p", KEYS), pod("p", {"hostPID": True}), pod("p", {"hostNetwork": True}),
                         pod("p", {}, securityContext={"privileged": True})):
            self.refuses(f"create -f - <<'END'\n{manifest}\nEND", REFUSED)
        debug = "debug janes --image=busybox:1 --profile=sysadmin"
        self.refuses(debug, "cannot patch")
        self.fails("m1", f"kubectl {debug}", REFUSED)

        labels = {"app": "keys"}
        template = {"metadata": {"labels": labels}, "spec": json.loads(pod("p", KEYS))["spec"]}
        daemons = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "keys"},
                   "spec": {"selector": {"matchLabels": labels}, "template": template}}
        self.on("m1", f"{JANE} create -f -", json.dumps(daemons))
        self.passes("m1", "kubectl events --for=daemonset/keys | grep 'violates PodSecurity'")
        self.on("m1", "systemctl restart trireme-server")
        self.passes("m1", "kubectl get pod janes")
        self.assertEqual(self.on("m1", "kubectl get pods --selector=app=keys -o name"), "")

        volume = "{capacity: {storage: 1}, accessModes: [ReadWriteOnce], hostPath: {path: /etc/trireme}}"
        for arguments in (
            "label namespace default pod-security.kubernetes.io/enforce=privileged",
            "annotate namespace kube-system trireme.io/pod-security-enforced-",
            "--namespace=kube-system run p --image=busybox:1",
            f"create -f - <<'END'\n---\n{{apiVersion: v1, kind: PersistentVolume, metadata: {{name: v}}, spec: {volume}}}\nEND",
        ):
            self.refuses(arguments, "forbidden")

    def check_traffic(self) -> None:
        self.on("m1", "kubectl create namespace bank")
        self.passes("m1", f"{BANK} get serviceaccount default")
        self.on("m1", f"{server(BANK, 'banks')}; {BANK} expose pod banks --type=LoadBalancer --port=81 --target-port=8080")
        machine = self.machines.addresses["m1"]
        cluster_ip = self.on("m1", f"{BANK} get service banks -o jsonpath={{.spec.clusterIP}}")
        self.passes("m1", f"curl --max-time 1 {machine}:81 | grep banks")

        expose = "expose pod janes --port=81 --target-port=8080"
        for address in (cluster_ip, machine):
            self.refuses(f"{expose} --external-ip={address}", "may write services in all namespaces")
        self.refuses(f"{expose} --cluster-ip={cluster_ip}", "already allocated")

        self.refuses("""patch service kubernetes -p '{"spec": {"selector": {"run": "janes"}}}'""", "how all pods reach the API")
        self.on("m1", f"{BANK} create ingress banks --rule='bank.example/*=banks:81'")
        self.refuses("create ingress janes --rule='bank.example/login=janes:81'", "the host bank.example would take requests")
        self.on("m1", f"{JANE} create ingress janes --rule='shop.example/*=janes:81'")

        # One load balancer asks for the other namespace's port, and one that has the machine's address moves there.
        self.on("m1", f"{JANE} {expose} --name=a --type=LoadBalancer")
        self.passes("m1", "kubectl events --for=service/a | grep 'belongs to the Service bank/banks'")
        self.on("m1", f"{JANE} expose pod janes --name=b --type=LoadBalancer --port=82 --target-port=8080")
        self.passes("m1", f"curl --max-time 1 {machine}:82 | grep janes")
        self.refuses("""patch service b --type=json -p '[{"op": "replace", "path": "/spec/ports/0/port", "value": 81}]'""", "take port 81")
        for address in (cluster_ip, machine):
            self.assertEqual(self.on("m1", f"curl --max-time 5 {address}:81"), "banks\n")

    def check_the_label(self) -> None:
        self.assertNotIn("Group shop", self.attempt("m1", "trireme doctor").stdout)
        refusal = self.attempt("m1", f"{JANE} create -f - <<'END'\n{pod('p', KEYS)}\nEND").stderr
        self.on("m1", refusal.partition("an administrator runs: ")[2])
        self.on("m1", f"{JANE} create -f -", pod("p", KEYS))
        self.assertIn("Group shop can control every machine, through pods in default", self.attempt("m1", "trireme doctor").stdout)
