"""A cluster of kubeadm moves in, is changed, and moves out, under load: the commands of docs/operate/migrate.md."""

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
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import images
from cluster import LAN, TREE, wait_for
from join_tokens import master_tokens
from kubeadm_machines import KubeadmMachines
from traffic import Host

PAGE = TREE / "docs/operate/migrate.md"
WORKLOADS = Path(__file__).with_name("migration.yaml")
# Of the Service `web`.
WEB = "10.112.0.80"
FLUNDERS = "/apis/wardle.example.com/v1alpha1/namespaces/shop/flunders"
# On the machine `cp`.
CHART = "/srv/chart"
ETCDCTL = "cd /etc/kubernetes/pki/etcd; etcdutl --cacert=ca.crt --cert=peer.crt --key=peer.key"
# What changes without anybody's order, what says who the masters are, and the defaults that each version brings.
VOLATILE = re.compile(
    r"(events|leases|certificatesigningrequests|clustertrustbundles|apiservices|flowschemas|prioritylevelconfigurations)/"
    r"|configmaps/writes/|(endpoints|endpointslices|servicecidrs)/(default)?/kubernetes$|pods/kube-system/.*-(cp|m2|m3)$"
    r"|(jobs|pods)/shop/report-"
    r"|(cluster)?role(binding)?s/[^/]*/(system:|admin$|edit$|view$)|configmaps/kube-system/extension-apiserver-authentication$"
)
# What Trireme's controllers write, and those of Kubernetes 1.34 do not. A claim gets the condition `Unused`.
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
    """An object without what differs between Kubernetes 1.34 and Trireme, or between two passes of a controller."""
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
    if resource == "cronjobs":
        return {"uid": metadata["uid"], "spec": item["spec"], "generation": metadata["generation"]}
    if resource == "csinodes":
        item.pop("status", None)
    if field := NEW_IN_STATUS.get(resource):
        item["status"].pop(field, None)
        for entry in (it for it in metadata["managedFields"] if it.get("subresource") == "status"):
            entry["fieldsV1"]["f:status"].pop(f"f:{field}", None), entry.pop("time")
        metadata["managedFields"].sort(key=lambda entry: (entry["manager"], entry.get("subresource", "")))
    return item


def is_settled(resource: str, item: Objects) -> bool:
    """Whether nothing is left to do for a pod or a workload."""
    metadata, status = item["metadata"], item["status"]
    if resource == "pods":
        is_ready = any(it["type"] == "Ready" and it["status"] == "True" for it in status.get("conditions", []))
        return metadata["name"].startswith("report-") or (is_ready and "deletionTimestamp" not in metadata)
    if resource == "daemonsets":
        counts = [status.get(key, 0) for key in ("desiredNumberScheduled", "updatedNumberScheduled", "numberAvailable")]
    else:
        counts = [item["spec"]["replicas"], *(status.get(key, 0) for key in ("replicas", "updatedReplicas", "availableReplicas"))]
    return status.get("observedGeneration") == metadata["generation"] and len(set(counts)) == 1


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

    def command(self, part: str) -> str:
        """The first block of the page that has this text."""
        return next(str(block) for block in self.commands if part in block)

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
        return [self.on(name, "pgrep -x 'nginx|coredns|kube-proxy|agnhost|tail|sample-apiserve'") for name in self.machines.kubelets]

    def settle(self) -> Objects:
        """Waits until all pods and workloads of all namespaces are ready and no object changes, and returns the objects."""
        lists = {"pods": "/api/v1", **dict.fromkeys(("deployments", "statefulsets", "daemonsets"), "/apis/apps/v1")}
        deadline = time.monotonic() + LIMIT_S
        earlier: Objects = {}
        while True:
            busy = [f"{resource}/{item['metadata']['name']}" for resource, root in lists.items()
                    for item in self.get(f"{root}/{resource}")["items"] if not is_settled(resource, item)]
            busy += [FLUNDERS] if self.request(FLUNDERS)[0] != 200 else []
            present = {} if busy else self.objects()
            if present and present == earlier:
                return present
            check(time.monotonic() < deadline, f"the cluster does not settle: {busy or list(differences(earlier, present))}")
            earlier = present
            time.sleep(2)

    def runs(self) -> dict[str, str]:
        """The UIDs of the CronJob's Jobs, by their names."""
        return {it["metadata"]["name"]: it["metadata"]["uid"] for it in self.get("/apis/batch/v1/namespaces/shop/jobs")["items"]}

    def the_cron_job_fires(self, since: float) -> None:
        """The name of a Job ends in the minute for which it was due."""
        def has_run() -> bool:
            jobs = self.get("/apis/batch/v1/namespaces/shop/jobs")["items"]
            return any(it["status"].get("succeeded") and int(it["metadata"]["name"].split("-")[1]) * 60 > since for it in jobs)
        wait_for("a run of the CronJob", has_run, LIMIT_S, pause=2)

    @contextlib.contextmanager
    def unnoticed(self, what: str) -> Iterator[None]:
        """Runs a step under load, and checks that no object, process, request or acknowledged write has suffered."""
        print(f"{what}:", flush=True)
        objects, processes, runs, done = self.settle(), self.processes(), self.runs(), threading.Event()
        masters = itertools.cycle(self.machines.control_planes)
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
            status, body = self.request("/api/v1/namespaces/writes/configmaps", {"metadata": {"name": name}}, next(masters))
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
            count, ended = len(written), time.time()
            wait_for("a write", lambda: len(written) > count, LIMIT_S)
            self.everything_works(token)
            self.the_cron_job_fires(ended)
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
        check(runs.items() <= self.runs().items(), f"the Jobs {runs} became {self.runs()}")
        pods = self.get("/api/v1/namespaces/shop/pods?labelSelector=job-name")["items"]
        jobs = sorted(it["metadata"]["labels"]["job-name"] for it in pods)
        check(len(set(jobs)) == len(jobs), f"a Job has run twice: {jobs}")
        now = self.settle()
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

        def probe(node: str) -> str:
            labels, container = {"app": f"{name}-{node}"}, {"name": "a", "image": "a.example.test/nginx:1"}
            pod = {"metadata": {"labels": labels}, "spec": {"containers": [container], "nodeSelector": {"kubernetes.io/hostname": node}}}
            metadata = {"name": labels["app"], "labels": {"probe": name}}
            self.create("/apis/apps/v1/namespaces/default/deployments",
                        {"metadata": metadata, "spec": {"selector": {"matchLabels": labels}, "template": pod}})
            service = self.create("/api/v1/namespaces/default/services",
                                  {"metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}})

            def answers() -> bool:
                with contextlib.suppress(OSError), self.host(node).connect(service["spec"]["clusterIP"], 80, seconds=1):
                    return True
                return False
            wait_for(f"a new Service on {node}", answers, LIMIT_S, pause=0.5)
            return f"{time.monotonic() - begun:.0f} s on {node}"

        with ThreadPoolExecutor() as pool:
            print(f"  a new Service answers after {', '.join(pool.map(probe, ('w1', 'cp')))}", flush=True)
        self.passes(f"kubectl -n shop exec client-0 -- curl --silent --max-time 2 {name}-w1.default.svc.cluster.local")
        self.on("cp", f"kubectl delete service,deployment -l probe={name}")
        self.passes('test -z "$(kubectl get pods,replicasets -o name)"')
        self.on("cp", "kubectl -n shop exec client-0 -- sh /scripts/call-api")
        check("kept" in self.on("cp", "kubectl -n shop logs db-0"), "the volume's content is missing")
        self.extensions_are_asked("cp", token)

    def create(self, path: str, body: object) -> Any:
        status, answer = self.request(path, body)
        check(status == 201, f"{path}: {status} {answer}")
        return answer

    def extensions_are_asked(self, master: str, token: str) -> None:
        wait_for(f"the aggregated API at {master}", lambda: self.request(FLUNDERS, master=master)[0] == 200, LIMIT_S, pause=1)
        # The aggregated server authorizes the user that the front proxy names.
        status, answer = self.request(FLUNDERS, master=master, token=token)
        check(status == 200, f"the aggregated API refuses a ServiceAccount: {answer}")
        widget = {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": "bad"},
                  "data": {"webhook-e2e-test": "webhook-disallow"}}
        _, answer = self.request("/apis/example.test/v1/namespaces/shop/widgets", widget, master)
        check("unwanted data" in str(answer), f"the webhook was not asked: {answer}")

    def start_workloads(self) -> None:
        for image in ("busybox", "nginx", "glibc-dns-testing", "webhook", "sample-apiserver"):
            images.build(image)
        begun = time.time()
        authority = self.on("cp", """cd /srv; { kubectl create namespace shop; kubectl create namespace writes
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=hook -keyout hook.key -out hook.crt \\
                -addext subjectAltName=DNS:hook.shop.svc,DNS:wardle.shop.svc
            kubectl -n shop create secret tls hook --cert=hook.crt --key=hook.key; } >&2; base64 -w0 hook.crt""")
        self.passes("kubectl -n shop get serviceaccount default")
        self.machines.write("cp", f"{CHART}/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
        self.machines.write("cp", f"{CHART}/templates/a.yaml",
                            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: of-helm}\ndata: {revision: '{{ .Release.Revision }}'}\n")
        self.on("cp", f"helm -n shop install release {CHART}")
        self.on("cp", "kubectl -n shop apply --server-side -f -", WORKLOADS.read_text().replace("CA_BUNDLE", authority))
        self.settle()
        self.passes("""echo '{apiVersion: example.test/v1, kind: Widget, metadata: {name: good}, data: {a: b}}' |
            sed '1i---' | kubectl -n shop apply -f -""")
        self.create(FLUNDERS, {"metadata": {"name": "kept"}})
        self.passes("kubectl -n shop exec client-0 -- sh /scripts/call-api")
        self.the_cron_job_fires(begun)

    def a_dry_run_and_a_refusal_change_nothing(self) -> None:
        traces = "ls /etc /var/lib /usr/local/bin /etc/kubernetes/*; pgrep -fa '^(etcd|kube-apiserver) --advertise'"
        before = [self.on(name, traces) for name in self.machines.control_planes]
        check("would stop kube-apiserver" in self.on("cp", self.command("--dry-run")), "the dry run names no step")
        if len(self.machines.control_planes) == 1:
            member = self.on("cp", f"{ETCDCTL} member add second --learner --peer-urls=https://{self.machines.addresses['m2']}:2380")
            said = self.machines.attempt("cp", "trireme install --take-over --server-setting=backup-every=often --server-setting=name=x")
            check(all(part in said.stderr for part in ("backup-every", "setting name", "two stores must never take writes")), said.stderr)
            self.on("cp", f"{ETCDCTL} member remove {member.split()[1]}")
        else:
            first, second = self.take_over("trireme install --take-over --timeout=30s", ["cp", "m2"])
            check(f"does not run on {self.machines.addresses['m3']}" in first.stderr and "undone" in second.stderr, f"{first}\n{second}")
        check([self.on(name, traces) for name in self.machines.control_planes] == before, "a machine has changed")

    def take_over(self, script: str, names: list[str]) -> list[CompletedProcess[str]]:
        """Runs a script on these machines at once. The first becomes the coordinator."""
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.machines.attempt, names[0], script)
            if names[1:]:
                wait_for("a transaction", lambda: first.done() or self.on("cp", f"{ETCDCTL} get /trireme/take-over"), LIMIT_S, pause=1)
            others = [pool.submit(self.machines.attempt, name, script) for name in names[1:]]
        return [it.result() for it in (first, *others)]

    def a_step_fails(self) -> None:
        files = "cd /etc/kubernetes; find . -type f | sort | xargs sha256sum; ls /etc /usr/local/bin /var/lib"
        names = self.machines.control_planes
        before = [self.on(name, files) for name in names]
        self.machines.write("cp", "/etc/systemd/system/trireme-server.service.d/broken.conf", "[Service]\nExecStartPre=/bin/false\n")
        with self.unnoticed("the last step fails"):
            first, *others = self.take_over("trireme install --take-over", names)
            check("does not start" in first.stderr and "serves as before" in first.stderr, first.stderr)
            for name, other in zip(names[1:], others, strict=True):
                check("stop kube-apiserver" in other.stdout and "is back in place" in other.stderr, str(other))
                wait_for(f"kube-apiserver on {name}", lambda name=name: self.request("/api", master=name)[0] == 200, LIMIT_S, pause=1)
        self.on("cp", """cd /var/lib/trireme-undone-* && test -s tls/secrets.key && test -n "$(ls data)" && rm -r $PWD""")
        for name, earlier in zip(names, before, strict=True):
            changed = set(self.on(name, files).split("\n")) ^ set(earlier.split("\n"))
            # useradd keeps copies of what it edits.
            check(all(file.endswith("-") for file in changed), f"{name} has changed: {changed}")

    def move_in(self) -> list[str]:
        """Returns the tokens of further masters."""
        with self.unnoticed("moving in"):
            done = self.take_over(self.command("--take-over\n"), self.machines.control_planes)
            check(all(it.returncode == 0 for it in done), "\n".join(it.stdout + it.stderr for it in done))
        for name in self.machines.control_planes:
            check("trireme" in self.on(name, "ss -Hltnp sport 6443"), f"another program serves on {name}")
            self.on(name, "! pgrep -f '^(etcd --advertise|kube-apiserver|kube-controller-manager|kube-scheduler)'")
        check("--token" not in done[0].stdout, f"a log would have a master's token: {done[0].stdout}")
        return master_tokens(self.on, "cp") if len(done) == 1 else []

    def grow(self, tokens: list[str]) -> None:
        with self.unnoticed("growing to three masters"):
            for name, token in zip(("m2", "m3"), tokens, strict=True):
                self.on(name, self.command("--join").replace("192.0.2.11", self.machines.addresses["cp"]).replace("TOKEN", token))
            self.three_masters_serve()

    def three_masters_serve(self) -> None:
        self.passes("test $(trireme cluster status -o json | grep -cE '\"role\": *\"(voter|leader)') = 3")
        token = self.on("cp", "kubectl -n shop exec client-0 -- cat /tmp/first-token")
        for name in ("m2", "m3"):
            check(self.request("/api/v1/namespaces/shop/configmaps", master=name, token=token)[0] == 200, f"{name} refuses a token")
            self.extensions_are_asked(name, token)

    def change(self) -> None:
        self.on("cp", f"""kubectl -n shop set env deployment/web A=b; kubectl -n shop create secret generic later --from-literal=a=b
            kubectl -n shop label widget good a=b; helm -n shop upgrade release {CHART}""")

    def replace_kubelet(self, node: str) -> None:
        said = self.machines.attempt(node, self.command("--replace-kubelet")).stderr
        check(f"kubectl drain {node}" in said, said)
        self.between_drain_and_uncordon(node, self.command("--replace-kubelet"), "trireme")

    def restore_kubelet(self, node: str) -> None:
        self.between_drain_and_uncordon(node, self.command("--now kubelet"), images.KUBEADM)

    def between_drain_and_uncordon(self, node: str, script: str, version: str) -> None:
        print(f"{node} changes to {version}:", flush=True)
        before = self.settle()[f"nodes//{node}"]
        self.on("cp", self.command("kubectl drain").replace("NODE", node))
        self.on(node, script)
        self.passes(f"kubectl get node {node} -o jsonpath={{.status.nodeInfo.kubeletVersion}} | grep {version}")
        self.on("cp", self.command("kubectl uncordon").replace("NODE", node))
        after = self.settle()[f"nodes//{node}"]
        check(after == before, f"the Node has changed: {list(differences(before, after))}")
        check(self.on(node, "pgrep -cx kube-proxy").strip() == "1", "kube-proxy does not run once")
        self.passes(f"""pod=$(kubectl -n shop get pods -l app=logs --field-selector=spec.nodeName={node} -o name)
            kubectl -n shop logs $pod | grep root; kubectl -n shop exec $pod -- timeout 5 wget -O- web""")
        self.everything_works(self.on("cp", "kubectl -n shop create token default").strip())

    def move_out(self) -> None:
        said = self.machines.attempt("cp", self.command("trireme export")).stderr
        check("the others would keep accepting writes" in said, said)
        with self.unnoticed("moving out"):
            for name in ("m3", "m2"):
                self.on(name, next(it for it in self.commands if it == "trireme uninstall --yes\n"))
            for part in ("add table", "trireme export", "delete table"):
                self.on("cp", self.command(part))
        self.on("cp", "trireme uninstall --yes; helm -n shop rollback release 1; ! grep -r helm.sh/release.v1 /var/lib/etcd")


def main(control_planes: int) -> None:
    with tempfile.TemporaryDirectory(prefix="machines-") as folder:
        machines = KubeadmMachines(Path(folder) / "cluster", control_planes)
        try:
            machines.power_on()
            machines.make_cluster()
            test = Migration(machines)
            test.start_workloads()
            test.a_dry_run_and_a_refusal_change_nothing()
            test.a_step_fails()
            tokens = test.move_in()
            if control_planes == 1:
                test.grow(tokens)
                test.change()
                test.replace_kubelet("w1")
                test.restore_kubelet("w1")
                test.move_out()
            else:
                test.three_masters_serve()
                test.change()
                test.replace_kubelet("w1")
                test.replace_kubelet("cp")
            check(not test.changes, "objects have changed:\n" + "\n".join(test.changes))
        finally:
            machines.power_off()
    print("passed")
