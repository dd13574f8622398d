"""A node on its way from the previous release and back: its volumes keep their data, its pods resolve names, and no port opens unasked."""

import json

import images
from cluster import wait_for
from database import DatabaseCase
from installation import REGISTRIES, VIRTUAL

PRIVATE = "172.31.0.11"
PUBLIC = "172.31.9.11"
VOLUMES = "/var/lib/kubelet/local-volumes"
LOOKUPS = "while :; do getent ahostsv4 kubernetes >/dev/null && echo ok || echo failed; sleep 0.05; done"
# As Velero finds a pod's files.
READ_BACKUP = "cat /var/lib/kubelet/pods/*/volumes/kubernetes.io~local-volume/*/rows"


class NodeUpgrade(DatabaseCase):
    def test_volumes_names_and_ports_there_and_back(self) -> None:
        for image in ("busybox", "glibc-dns-testing"):
            images.build(image)
        self.power_on("m1")
        self.provide_release()
        self.machines.shell("lan", "ip address add 172.31.9.1/24 dev br0")
        self.on("m1", f"ip address add {PUBLIC}/24 dev eth0; cat >/tmp/registries.yaml", REGISTRIES)
        self.on("m1", f"""old install {self.machines.install_flags} --registries=/tmp/registries.yaml \
              --address={PRIVATE} --virtual-address={VIRTUAL}
            kubectl run client --image=a.example.test/glibc-dns-testing:1 -- sh -c '{LOOKUPS}'
            kubectl run web --image=a.example.test/nginx:1; kubectl expose pod web --port=80 --type=LoadBalancer""")
        self.create_volume("before")
        self.passes("m1", "kubectl logs client | grep ok")

        self.assertIn(f"node-external-ip={PUBLIC}", self.on("m1", "/media/trireme/trireme install"))
        self.assertEqual(self.on("m1", "/media/runtime/bin/nft list tables"), "table ip trireme\n")
        self.check_addresses()
        self.on("m1", "cp /media/trireme/trireme /var/lib/next; echo >>/var/lib/next; trireme upgrade /var/lib/next")
        self.passes("m1", "kubectl logs client --since=2s | grep ok")
        self.assertEqual(set(self.on("m1", "kubectl logs client").split()), {"ok"})
        self.check_local_volume()

        self.on("m1", "trireme install --server-setting level=$(old version | grep -oP 'level \\K\\d+')")
        self.on("m1", "trireme upgrade /media/trireme/old; kubectl delete pods -l volume")
        self.check_volume("before")
        self.check_volume("after")
        self.create_volume("downgraded")
        self.on("m1", "kubectl delete statefulset/after pvc/v-after-0")
        self.passes("m1", "! kubectl get pv | grep v-after-0")
        self.on("m1", "trireme undo pvc/v-after-0 --yes; trireme undo statefulset/after --yes")
        self.check_volume("after")

    def check_addresses(self) -> None:
        self.check_balancer([PRIVATE], [PRIVATE])
        self.on("m1", f"""trireme install --node-setting node-external-ip={PUBLIC}
            kubectl annotate service web trireme.io/virtual-address=true""")
        self.check_balancer([VIRTUAL, PUBLIC], [PRIVATE, PUBLIC, VIRTUAL])
        self.on("m1", "trireme install --unset node-external-ip")
        self.check_balancer([VIRTUAL, PRIVATE], [PRIVATE, VIRTUAL])
        self.assertNotIn(PUBLIC, self.on("m1", "kubectl get node m1 -o yaml"))

    def check_balancer(self, published: list[str], serving: list[str]) -> None:
        self.passes("m1", f"kubectl get service web -o jsonpath={{.status..ip}} | grep -x '{' '.join(published)}'")
        visit = f"for at in {PRIVATE} {PUBLIC} {VIRTUAL}; do if curl -fs -m 5 -o /dev/null $at; then echo $at; fi; done"
        wait_for(f"responses from exactly {serving}", lambda: self.machines.shell("lan", visit).split() == serving)

    def check_local_volume(self) -> None:
        directory = self.create_volume("after")
        self.assertEqual(sorted(self.on("m1", READ_BACKUP).split()), ["after", "before"])
        # Root restores the directory under a pod. Its next container can read the files, and a backup sees them.
        self.on("m1", f"""rm -r {directory}; umask 077; mkdir {directory}; echo after >{directory}/rows
            kubectl exec after-0 -- touch /dev/shm/stop""")
        self.check_volume("after")
        self.assertEqual(sorted(self.on("m1", READ_BACKUP).split()), ["after", "before"])

    def create_volume(self, name: str) -> str:
        """Starts a pod that writes its name to a new volume, and returns the directory."""
        labels = {"volume": name}
        container = {"name": "main", "image": "a.example.test/busybox:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}],
                     "args": ["sh", "-c", "until rm /dev/shm/stop 2>/dev/null; do sleep 1; done"]}
        spec = {"containers": [container], "terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 7, "fsGroup": 9}}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        self.on("m1", "kubectl create -f -", json.dumps({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
                "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec},
                "volumeClaimTemplates": [{"metadata": {"name": "v"}, "spec": claim}]}}))
        self.passes("m1", f"kubectl exec {name}-0 -- sh -c 'echo {name} >/v/rows'")
        volume = self.on("m1", f"kubectl get pvc v-{name}-0 -o jsonpath={{.spec.volumeName}}")
        directory = f"{VOLUMES}/{volume}"
        self.assertEqual(self.on("m1", f"kubectl get pv {volume} -o jsonpath={{.spec.local.path}}"), directory)
        return directory

    def check_volume(self, name: str) -> None:
        self.passes("m1", f"kubectl exec {name}-0 -- cat /v/rows | grep -x {name}")
