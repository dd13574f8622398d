"""What happens to the shop in a year. application.py says which requests each event may fail."""

import contextlib
import json
import random
import re
import time
from collections.abc import Iterator

from cluster import wait_for
from database import BACKUPS, printed
from migration import check
from packages import run
from shop import LIMIT_S, NAMES, Shop
from shop_client import STREAK, ShopClient

# Past the renewal of the nodes' certificates, that of the masters', and the end of the first ones and of the first tokens.
DAYS = (5, 245, 366, 400)
# The default of --image-gc-high-threshold, and where a collection stops.
HIGH_PERCENT = 85
LOW_PERCENT = 80
# Enough to fill an empty disk.
RELEASES_MAX = 30
VOLUMES = "/var/lib/kubelet/local-volumes"
# How far a follower's backups may be behind.
BACKUP_LAG_S = 30


class ShopEvents:
    def __init__(self, shop: Shop, client: ShopClient, seed: int) -> None:
        self.shop = shop
        self.client = client
        self.machines = shop.machines
        self.random = random.Random(seed)
        self.day = 0
        self.release = 0

    @contextlib.contextmanager
    def same_containers(self) -> Iterator[None]:
        before = self.shop.containers()
        yield
        self.shop.wait_until_healthy()
        ended = before - self.shop.containers()
        check(not ended, f"containers have ended: {ended}")

    def replica(self) -> str:
        """A machine without the database's primary."""
        return self.random.choice(sorted(set(NAMES) - {self.shop.primary()}))

    def roll_out_release(self) -> None:
        self.release += 1
        self.shop.type(f"""kubectl -n shop set image deployment/web web=localhost/shop:padded-{self.release}
            kubectl -n shop rollout status deployment/web --timeout={LIMIT_S}s""")

    def roll_out(self) -> None:
        self.shop.type("kubectl -n ingress rollout restart deployment/traefik")
        self.roll_out_release()
        self.shop.type(f"kubectl -n ingress rollout status deployment/traefik --timeout={LIMIT_S}s")

    def fill_disks(self) -> None:
        """Rolls out releases until every node has to remove images, and leaves the disks as full as an old node's."""
        def fullest_percent() -> float:
            return max(map(self.machines.disk_percent, NAMES))

        others = {it for it in self.shop.containers() if not it[0].startswith("web-")}
        unfilled = NAMES
        for _ in range(RELEASES_MAX):
            self.roll_out_release()
            unfilled = [name for name in unfilled if self.machines.disk_percent(name) <= HIGH_PERCENT]
            if not unfilled:
                break
        check(not unfilled, f"the releases have not filled {unfilled}")
        wait_for("the nodes to remove images", lambda: fullest_percent() <= HIGH_PERCENT, LIMIT_S, pause=1)
        if fullest_percent() <= LOW_PERCENT:
            self.roll_out_release()
        evictions = [it["message"] for it in self.shop.get("events?fieldSelector=reason=Evicted")["items"]]
        check(not evictions and others <= self.shop.containers(), f"pods had to go: {evictions}")

    def ensure_web_server_on(self, name: str) -> None:
        """An earlier drain or reboot may have emptied the machine, whose loss would then show nothing."""
        if not self.shop.type(f"kubectl -n shop get pods -l app=web --field-selector=spec.nodeName={name} -o name"):
            self.shop.type("kubectl -n shop rollout restart deployment/web")
            self.shop.type(f"kubectl -n shop rollout status deployment/web --timeout={LIMIT_S}s")
            self.shop.wait_until_healthy()

    def drain(self, name: str) -> None:
        self.ensure_web_server_on(name)
        try:
            self.shop.type(f"kubectl drain {name} --ignore-daemonsets --timeout={LIMIT_S}s")
            self.client.wait_until_served()
        finally:
            self.shop.type(f"kubectl uncordon {name}")

    def restart(self) -> None:
        units = [(name, unit) for name in NAMES for unit in ("server", "node")]
        self.random.shuffle(units)
        with self.same_containers():
            for name, unit in units:
                self.shop.type(f"systemctl restart trireme-{unit}", name)
                self.client.wait_until_served()

    def reboot(self, name: str) -> None:
        self.ensure_web_server_on(name)
        with self.client.avoiding(name):
            self.machines.attempt(name, "systemctl reboot")
            self.machines.wait_until_off(name)
            self.power_cycle(name)

    def cut_power(self, name: str) -> None:
        self.ensure_web_server_on(name)
        self.power_cycle(name)

    def power_cycle(self, name: str) -> None:
        """The shop must serve without the machine."""
        print(f"  {name} is off", flush=True)
        with self.client.avoiding(name):
            self.machines.cut_power(name)
            try:
                self.client.wait_until_served(3 * STREAK)
            finally:
                self.machines.boot_systemd(name)
            self.shop.wait_until_healthy()

    def cut_leader(self) -> None:
        name = self.replica()
        if self.shop.masters("leader") != [name]:
            self.shop.type(f"trireme cluster transfer {name}")
            self.client.wait_until_served()
        self.cut_power(name)

    def cut_follower(self) -> None:
        self.cut_power(self.random.choice(sorted(set(self.shop.masters("voter")) - {self.shop.primary()})))

    def cut_all(self) -> None:
        """Seconds after a new pod has started from a new image, whose files the kernel would write only after half a minute."""
        self.release += 1
        tag = f"padded-{self.release}"
        # The end of a container would sync the disk, so no pod is replaced.
        spec = json.loads(self.shop.type("kubectl -n shop get deployment/web -o jsonpath={.spec.template.spec}"))
        del spec["topologySpreadConstraints"]
        spec["containers"][0]["image"] = f"localhost/shop:{tag}"
        pod = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "new"}, "spec": spec})
        self.machines.on("m1", f"kubectl -n shop create -f -; kubectl -n shop wait pod/new --for=condition=Ready --timeout={LIMIT_S}s", pod)
        self.client.wait_until_served()
        for name in NAMES:
            self.machines.cut_power(name)
        for name in NAMES:
            self.machines.boot_systemd(name)
        try:
            self.shop.passes(f"kubectl -n shop exec new -- sh -ec 'grep -q Shop /app/web.py; tail -c 1 /{tag} | grep x'")
        finally:
            self.shop.type("kubectl -n shop delete pod new")

    def upgrade_to(self, program: str) -> None:
        with self.same_containers():
            self.shop.type(f"trireme upgrade /media/trireme/{program}")
        for name in NAMES:
            self.shop.type(f"""for unit in server node; do
                cmp /media/trireme/{program} /proc/$(systemctl show --value --property=MainPID trireme-$unit)/exe; done""", name)

    def upgrade(self) -> None:
        """The next build is this one with a further byte."""
        run("sh", "-ec", "[ -e next ] || cp trireme next; echo >>next", cwd=self.machines.folder / "media")
        self.upgrade_to("next")

    def change_setting(self) -> None:
        with self.same_containers():
            self.shop.type("trireme config set load-balancer-pool=172.31.0.200-172.31.0.219")
        self.check_pool()

    def check_pool(self) -> None:
        """Whichever master leads, a new load balancer can have the last address of the first master's pool."""
        last = re.findall(r"-(172\.31\.0\.\d+)", self.shop.type("grep -A1 load-balancer-pool /etc/trireme/server.yaml"))[0]
        for name in self.shop.masters("voter") + self.shop.masters("leader"):
            self.shop.type(f"trireme cluster transfer {name}")
            self.shop.passes("kubectl get --request-timeout=2s --raw /readyz")
            self.shop.type(f"""kubectl -n shop expose deployment/web --name=probe --port=8080 --type=LoadBalancer --load-balancer-ip={last}
                trap 'kubectl -n shop delete service/probe' EXIT
                kubectl -n shop wait service/probe --for=jsonpath='{{.status.loadBalancer.ingress[0].ip}}'={last}""")

    def undo_deletion(self) -> None:
        self.shop.type(f"kubectl delete namespace shop --timeout={LIMIT_S}s")
        wait_for("the volumes to be deleted", lambda: not self.shop.get("persistentvolumes")["items"], LIMIT_S, pause=1)
        # The mistake goes unnoticed for two of the nodes' checks of their disks.
        time.sleep(20)
        self.shop.type("trireme undo namespace/shop --yes")

    def step_clock(self) -> None:
        self.day = next((day for day in DAYS if day > self.day), self.day + DAYS[0])
        print(f"  day {self.day}", flush=True)
        with self.same_containers():
            # libpq counts its timeout for a connection by the time of day, so a step ends one that is being opened.
            with self.client.between_requests():
                self.machines.set_day(self.day)
            for name in NAMES:
                self.shop.passes(f"""openssl x509 -in /etc/trireme/tls/apiserver.crt -noout -checkend {100 * 86400}
                    openssl x509 -in /var/lib/kubelet/pki/{name}.crt -noout -checkend {2 * 86400}; kubectl get nodes""", name)
            for number in range(len(NAMES)):
                self.shop.passes(f"test $(kubectl -n shop exec database-{number} -- date +%s) -gt {int(time.time()) + self.day * 86400}")
            # Patroni's lease of 30 s outlasts a token that is refused.
            self.client.wait_until_served(7 * STREAK)

    def restore(self) -> None:
        """All machines are lost. Left are the recovery key of the first day, a follower's backups, and copies of the volumes."""
        follower = self.random.choice(self.shop.masters("voter"))
        revision = json.loads(self.shop.type("kubectl create configmap last -o json"))["metadata"]["resourceVersion"]
        listing = f"trireme snapshot list {BACKUPS} 2>&1"
        self.shop.passes(f"{listing} | awk '/^continuous/ && $NF >= {revision}' | grep .", follower, BACKUP_LAG_S)
        key = self.shop.type("cat recovery.key")
        pool = self.shop.type("grep load-balancer-pool /etc/trireme/server.yaml")
        self.copy_out(follower, BACKUPS, "backups")
        # Stopped, the database is copied as by a snapshot of its disks.
        for name in NAMES:
            self.shop.type("kill -STOP $(pgrep --uid 999)", name)
        for name in NAMES:
            self.copy_out(name, VOLUMES, f"volumes-{name}")

        for name in NAMES:
            self.machines.cut_power(name)
            self.machines.disk(name).unlink()
        for number, name in enumerate(NAMES):
            self.machines.addresses[name] = f"172.31.0.{21 + number}"
            self.machines.boot_systemd(name)

        self.machines.on("m1", f"cat >/root/recovery.key; mkdir -p {BACKUPS}; cp -r /media/trireme/backups/. {BACKUPS}", key)
        self.shop.type(f"{printed('lost-cluster.md', '3. Restore')} {self.machines.install_flags}")
        for name in NAMES[1:]:
            self.shop.type(f"trireme cluster remove-node {name} --yes")
        for name in NAMES[1:]:
            join = re.findall(r"trireme install .*", self.shop.type(f"trireme cluster add --name {name}"))[0]
            self.shop.type(f"{join} {self.machines.install_flags}", name)
        for name in NAMES:
            self.shop.type(f"cp -a /media/trireme/volumes-{name} /var/lib/restored; mkdir -p {VOLUMES}", name)
            self.shop.type(f"mv --no-clobber /var/lib/restored/* {VOLUMES}", name)

        self.shop.wait_until_healthy()
        self.shop.type("kubectl get configmap last")
        check(pool in self.shop.type("cat /etc/trireme/server.yaml"), f"the restored master lacks {pool}")
        self.check_pool()

    def copy_out(self, name: str, directory: str, copy: str) -> None:
        run("cp", "-a", f"/proc/{self.machines.pid(f'machine-{name}')}/root{directory}", self.machines.folder / "media" / copy)
