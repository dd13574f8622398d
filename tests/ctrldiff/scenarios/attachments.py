"""The attachment of CSI volumes. The scenarios play the external attacher."""

from ..scenario import Steps, scenario
from ..world import World
from .common import add_pod, add_volume, change, claim_spec, disturb, mount, remove

KIND = "VolumeAttachment"
POLL_S = 4  # Kubernetes polls an attachment, with a backoff.


def add_disk(w: World, mode: str = "ReadWriteOnce", *, attaches: bool = True) -> str:
    for node in "ab":
        w.add_node(node)
        w.patch("Node", node, metadata={"annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}})
    w.create("CSIDriver", "driver", spec={"attachRequired": attaches})
    add_volume(w, "disk", hostPath=None, accessModes=[mode], csi={"driver": w.named("driver"), "volumeHandle": "disk"})
    w.wait_for(lambda: w.get("PersistentVolume", "disk").get("status", {}).get("phase") == "Available")
    w.create("PersistentVolumeClaim", "data", spec=claim_spec(w.named("class"), accessModes=[mode]))
    return f"a volume with {mode}"


def use(w: World, node: str) -> str:
    add_pod(w, f"on-{node}", node, volumes=mount("data"))
    return f"a pod on {node}"


def attach(w: World) -> tuple[str, float]:
    for attachment in w.all(KIND):
        w.patch(KIND, attachment["metadata"]["name"], status={"attached": True})
    return "the driver attaches", POLL_S


def set_mounted(w: World, node: str, *, is_mounted: bool) -> str:
    w.patch("Node", node, status={"volumesInUse": [f"kubernetes.io/csi/{w.named('driver')}^disk"] if is_mounted else None})
    return f"mounted on {node}: {is_mounted}"


@scenario(3)
def attachment_moves(w: World) -> Steps:
    yield add_disk(w, "ReadWriteMany" if w.variant == 1 else "ReadWriteOnce", attaches=w.variant < 2)
    yield use(w, "a")
    yield attach(w)
    yield set_mounted(w, "a", is_mounted=True)
    yield use(w, "b")
    yield attach(w)
    yield remove(w, "Pod", "on-a")
    yield set_mounted(w, "a", is_mounted=False), POLL_S
    yield attach(w)
    yield disturb(w, "succeed", "fail", "delete"), POLL_S


@scenario()
def attachment_out_of_service(w: World) -> Steps:
    """The taint releases a volume that a dead node still reports as mounted."""
    yield add_disk(w)
    yield use(w, "a")
    yield attach(w)
    yield set_mounted(w, "a", is_mounted=True)
    yield remove(w, "Pod", "on-a")
    yield use(w, "b")
    yield change(w, "Node", "a", taints=[{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]), POLL_S
    yield attach(w)
