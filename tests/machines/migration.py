"""A cluster of kubeadm moves in, grows to three masters, is changed, and moves out, under load: docs/operate/migrate.md."""

import base64
import contextlib
import http.client
import itertools
import json
import re
import ssl
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import images
from cluster import LAN, TREE, wait_for
from kubeadm_machines import KubeadmMachines
from traffic import Host

PAGE = TREE / "docs/operate/migrate.md"
WORKLOADS = Path(__file__).with_name("migration.yaml")
# Of the Service `web`.
WEB = "10.112.0.80"
# What changes without anybody's order, what says who the masters are, and the defaults that each version brings.
VOLATILE = re.compile(
    r"(events|leases|certificatesigningrequests|clustertrustbundles|apiservices|flowschemas|prioritylevelconfigurations)/"
    r"|configmaps/writes/|(endpoints|endpointslices|servicecidrs)/(default)?/kubernetes$|pods/kube-system/.*-cp$"
    r"|(cluster)?role(binding)?s/[^/]*/(system:|admin$|edit$|view$)|configmaps/kube-system/extension-apiserver-authentication$"
)
# What the controllers of 1.37 write, and those of 1.34 do not. A claim gets the condition `Unused`.
NEW_IN_STATUS = {"deployments": "terminatingReplicas", "replicasets": "terminatingReplicas", "persistentvolumeclaims": "conditions"}
# A slow machine needs minutes for what takes seconds.
LIMIT_S = 300
Objects = dict[str, Any]


def check(holds: object, failure: str) -> None:
    if not holds:
        raise RuntimeError(failure)


def differences(before: Any, after: Any, path: str = "") -> Iterator[str]:
    if isinstance(before, dict) and isinstance(after, dict):
        for key in sorted(before.keys() | after.keys()):
            yield from differences(before.get(key), after.get(key), f"{path}.{key}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for index, pair in enumerate(zip(before, after, strict=True)):
            yield from differences(*pair, f"{path}[{index}]")
    elif before != after:
        yield f"{path}: {before!r:.300} became {after!r:.300}"


def comparable(resource: str, item: Objects) -> Objects:
    """An object without what differs between Kubernetes 1.34 and 1.37, or between two passes of a controller."""
    metadata = item["metadata"]
    del metadata["resourceVersion"]
    item.pop("kind", None), item.pop("apiVersion", None)
    if resource == "nodes":
        return {"uid": metadata["uid"], "spec": item["spec"], "labels": metadata["labels"]}
    if resource == "endpoints":
        subsets = [{**subset, "ports": sorted(subset["ports"], key=str)} for subset in item.get("subsets", [])]
        return {"uid": metadata["uid"], "subsets": subsets}
    if resource == "endpointslices":
        return {"uid": metadata["uid"], "endpoints": item["endpoints"], "ports": sorted(item["ports"] or [], key=str)}
    if resource == "statefulsets":
        item["spec"]["updateStrategy"]["rollingUpdate"].setdefault("maxUnavailable", 1)
    if resource == "csinodes":
        item.pop("status", None)
    if field := NEW_IN_STATUS.get(resource):
        item["status"].pop(field, None)
        for entry in (it for it in metadata["managedFields"] if it.get("subresource") == "status"):
            entry["fieldsV1"]["f:status"].pop(f"f:{field}", None), entry.pop("time")
        metadata["managedFields"].sort(key=lambda entry: (entry["manager"], entry.get("subresource", "")))
    return item


class Migration:
    def __init__(self, machines: KubeadmMachines) -> None:
        self.machines, self.on = machines, machines.on
        self.commands = re.findall(r"```sh systemd\n(.*?)```", PAGE.read_text(), re.DOTALL)
        # The administrator that kubeadm has made.
        config = json.loads(self.on("cp", "kubectl config view --raw -o json"))
        user, pair = config["users"][0]["user"], machines.folder / "admin.pem"
        pair.write_bytes(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
        self.tls = ssl.create_default_context(cadata=self.on("cp", "cat /etc/kubernetes/pki/ca.crt"))
        self.tls.load_cert_chain(pair)
        # Of objects. They are reported at the end, for the later steps can still run.
        self.changes: list[str] = []
        self.numbers = itertools.count(time.time_ns())

    def host(self, name: str) -> Any:
        return Host(name, f"/proc/{self.machines.pid(f'machine-{name}')}/ns/net", [LAN])

    def request(self, path: str, body: object = None, master: str = "cp", token: str = "") -> tuple[int, Any]:
        """The status is 0 when nothing answers."""
        connection, tls = http.client.HTTPConnection("api.example.test"), self.tls
        headers = {"Content-Type": "application/json"}
        if token:
            tls = ssl.create_default_context(cadata=b"".join(self.tls.get_ca_certs(binary_form=True)))
            headers["Authorization"] = f"Bearer {token}"
        try:
            socket = self.host("lan").connect(self.machines.addresses[master], 6443, seconds=60)
            connection.sock = tls.wrap_socket(socket, server_hostname="api.example.test")
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        except (OSError, ValueError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            connection.close()

    def get(self, path: str) -> Any:
        status, body = self.request(path)
        check(status == 200, f"{path}: {status} {body}")
        return body

    def passes(self, script: str) -> None:
        try:
            wait_for(script, lambda: self.machines.attempt("cp", script).returncode == 0, LIMIT_S, pause=2)
        except TimeoutError:
            self.on("cp", script)

    def objects(self) -> Objects:
        found = {}
        for root in ["/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in self.get("/apis")["groups"])]:
            for resource in (it["name"] for it in self.get(root)["resources"] if "watch" in it["verbs"]):
                for item in self.get(f"{root}/{resource}")["items"] or [] if not VOLATILE.match(f"{resource}/") else []:
                    name = f"{resource}/{item['metadata'].get('namespace', '')}/{item['metadata']['name']}"
                    found[name] = comparable(resource, item)
        return {name: item for name, item in found.items() if not VOLATILE.match(name)}

    def processes(self) -> list[str]:
        """Those of the workloads, as their machines see them."""
        return [self.on(name, "pgrep -x 'nginx|coredns|kube-proxy|agnhost|tail'") for name in ("cp", "w1")]

    @contextlib.contextmanager
    def unnoticed(self, what: str) -> Iterator[None]:
        """Runs a step under load, and checks that no object, process, request or acknowledged write has suffered."""
        print(f"{what}:", flush=True)
        objects, processes, done = self.objects(), self.processes(), threading.Event()
        token = self.on("cp", "kubectl -n shop create token default").strip()
        answers: list[str] = []
        written: list[tuple[float, str, int]] = []

        def ask() -> None:
            try:
                with self.host("w1").connect(WEB, 80, seconds=30) as connection:
                    connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                    answers.append(connection.makefile().readline().strip())
            except OSError as error:
                answers.append(repr(error))

        def write() -> None:
            name = str(next(self.numbers))
            status, body = self.request("/api/v1/namespaces/writes/configmaps", {"metadata": {"name": name}})
            if status == 201:
                written.append((time.monotonic(), name, int(body["metadata"]["resourceVersion"])))

        def repeat(action: Callable[[], None]) -> None:
            while not done.wait(0.2):
                action()

        threads = [threading.Thread(target=repeat, args=[action]) for action in (ask, write)]
        for thread in threads:
            thread.start()
        try:
            wait_for("a write", lambda: written, LIMIT_S)
            yield
            count = len(written)
            wait_for("a write", lambda: len(written) > count, LIMIT_S)
            self.everything_works(token)
        finally:
            done.set()
            for thread in threads:
                thread.join()
        times, names, revisions = zip(*written, strict=True)
        stored = {item["metadata"]["name"] for item in self.get("/api/v1/namespaces/writes/configmaps")["items"]}
        check(stored >= set(names), f"acknowledged writes are lost: {set(names) - stored}")
        check(list(revisions) == sorted(set(revisions)), f"revisions went back: {revisions}")
        check(set(answers) == {"HTTP/1.1 200 OK"}, f"the Service has answered {set(answers)}")
        check(self.processes() == processes, f"the processes {processes} became {self.processes()}")
        now = self.objects()
        changes = list(differences(objects, {name: now.get(name) for name in objects}))
        self.changes += [f"{what}: {change}" for change in changes]
        added = sorted(now.keys() - objects.keys())
        check(not [name for name in added if "/shop/" in name or name.startswith("pods/")], f"new objects: {added}")
        pause = max(later - earlier for earlier, later in itertools.pairwise(times))
        print(f"  {len(changes)} changes in {len(objects)} objects, {len(answers)} requests answered, {len(names)} writes kept")
        print(f"  the longest pause of the API: {pause:.1f} s; new objects: {', '.join(added) or 'nothing'}", flush=True)

    def everything_works(self, token: str) -> None:
        """Ends when kubelets, kube-proxy, CoreDNS, the scheduler and the controllers have all acted on a new object."""
        check(self.request("/api/v1/namespaces/shop/configmaps", token=token)[0] == 200, "an earlier token is refused")
        name, begun = f"probe-{next(self.numbers)}", time.monotonic()
        self.on("cp", f"kubectl create deployment {name} --image=a.example.test/nginx:1")
        self.on("cp", f"kubectl expose deployment {name} --port=80")
        self.passes(f"kubectl -n shop exec client -- curl --silent --max-time 2 {name}.default.svc.cluster.local")
        print(f"  a new Service answers after {time.monotonic() - begun:.0f} s")
        self.on("cp", f"kubectl delete service,deployment {name}")
        self.passes('test -z "$(kubectl get pods,replicasets -o name)"')
        self.on("cp", "kubectl -n shop exec client -- sh /scripts/call-api")
        check("kept" in self.on("cp", "kubectl -n shop logs db-0"), "the volume's content is missing")
        self.webhook_is_asked("cp")

    def webhook_is_asked(self, master: str) -> None:
        widget = {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "bad"},
                  "data": {"webhook-e2e-test": "webhook-disallow"}}
        _, answer = self.request("/apis/example.test/v1/namespaces/shop/widgets", widget, master)
        check("unwanted data" in str(answer), f"the webhook was not asked: {answer}")

    def start_workloads(self) -> None:
        for image in ("busybox", "nginx", "glibc-dns-testing", "webhook"):
            images.build(image)
        self.on("cp", """cd /root; kubectl create namespace shop; kubectl create namespace writes
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=hook -addext subjectAltName=DNS:hook.shop.svc -keyout hook.key -out hook.crt
            kubectl -n shop create secret tls hook --cert=hook.crt --key=hook.key""")
        self.passes("kubectl -n shop get serviceaccount default")
        self.on("cp", 'sed "s/CA_BUNDLE/$(base64 -w0 /root/hook.crt)/" | kubectl -n shop apply --server-side -f -', WORKLOADS.read_text())
        self.machines.write("cp", "/root/chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
        self.machines.write("cp", "/root/chart/templates/a.yaml",
                            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: of-helm}\ndata: {revision: '{{ .Release.Revision }}'}\n")
        self.on("cp", "helm -n shop install release /root/chart")
        self.passes("""echo '{apiVersion: example.test/v1, kind: Widget, metadata: {name: good}, data: {a: b}}' |
            sed '1i---' | kubectl -n shop apply -f -""")
        self.settle()

    def settle(self) -> None:
        self.passes("""for it in deployment/web deployment/hook statefulset/db daemonset/logs; do kubectl -n shop rollout status $it; done
            test -z "$(kubectl get pods -A | grep Terminating)"
            kubectl wait --for=condition=Ready pod --all -A; kubectl -n shop exec client -- sh /scripts/call-api""")

    def a_dry_run_and_a_refusal_change_nothing(self) -> None:
        traces = "ls /etc /var/lib /usr/local/bin /etc/kubernetes/*; pgrep -x 'etcd|kube-apiserver'"
        before = self.on("cp", traces)
        check("would stop kube-apiserver" in self.on("cp", self.commands[0]), "the dry run names no step")
        etcd = "cd /etc/kubernetes/pki/etcd; etcdutl --cacert=ca.crt --cert=peer.crt --key=peer.key member"
        member = self.on("cp", f"{etcd} add second --learner --peer-urls=https://{self.machines.addresses['m2']}:2380").split()[1]
        said = self.machines.attempt("cp", "trireme install --take-over --server-setting=backup-every=often --server-setting=name=x").stderr
        check(all(part in said for part in ("backup-every", "setting name", "two stores must never take writes")), said)
        self.on("cp", f"{etcd} remove {member}")
        check(self.on("cp", traces) == before, "the machine has changed")

    def a_step_fails(self) -> None:
        files = "cd /etc/kubernetes; find . -type f | sort | xargs sha256sum; ls /etc /usr/local/bin /var/lib"
        before = self.on("cp", files)
        self.machines.write("cp", "/etc/systemd/system/trireme-server.service.d/broken.conf", "[Service]\nExecStartPre=/bin/false\n")
        with self.unnoticed("the last step fails"):
            said = self.machines.attempt("cp", "trireme install --take-over").stderr
            check("does not start" in said and "serves as before" in said, said)
        self.on("cp", """cd /var/lib/trireme-undone-* && test -s tls/secrets.key && test -n "$(ls data)" && rm -r $PWD""")
        changed = set(self.on("cp", files).split("\n")) ^ set(before.split("\n"))
        # useradd keeps copies of what it edits.
        check(all(name.endswith("-") for name in changed), f"the machine has changed: {changed}")

    def move_in(self) -> list[str]:
        """Returns the tokens of two more masters."""
        with self.unnoticed("moving in"):
            said = self.on("cp", self.commands[1])
        check("trireme" in self.on("cp", "ss -Hltnp sport 6443"), "another program serves")
        return re.findall(r"--token (\S+)", said)

    def grow(self, tokens: list[str]) -> None:
        with self.unnoticed("growing to three masters"):
            for name, token in zip(("m2", "m3"), tokens, strict=True):
                self.on(name, self.commands[2].replace("192.0.2.11", self.machines.addresses["cp"]).replace("TOKEN", token))
            self.passes("test $(trireme cluster status -o json | grep -cE '\"role\": *\"(voter|leader)') = 3")
            token = self.on("cp", "kubectl -n shop exec client -- cat /tmp/first-token")
            for name in ("m2", "m3"):
                check(self.request("/api/v1/namespaces/shop/configmaps", master=name, token=token)[0] == 200, f"{name} refuses a token")
                self.webhook_is_asked(name)

    def change(self) -> None:
        self.on("cp", """kubectl -n shop set env deployment/web A=b; kubectl -n shop create secret generic later --from-literal=a=b
            kubectl -n shop label widget good a=b; helm -n shop upgrade release /root/chart""")
        self.settle()

    def move_out(self) -> None:
        said = self.machines.attempt("cp", self.commands[4]).stderr
        check("the others would go on taking writes" in said, said)
        with self.unnoticed("moving out"):
            for name in ("m3", "m2"):
                self.on(name, self.commands[3])
            self.on("cp", self.commands[4])
        self.on("cp", "trireme uninstall; helm -n shop rollback release 1; ! grep -r helm.sh/release.v1 /var/lib/etcd")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        machines = KubeadmMachines(Path(folder) / "cluster")
        try:
            machines.power_on()
            machines.make_cluster()
            test = Migration(machines)
            test.start_workloads()
            test.a_dry_run_and_a_refusal_change_nothing()
            test.a_step_fails()
            test.grow(test.move_in())
            test.change()
            test.move_out()
            check(not test.changes, "objects have changed:\n" + "\n".join(test.changes))
        finally:
            machines.power_off()
    print("passed")
