"""HorizontalPodAutoscalers. The pods share a fixed load, so each step has one size at which it rests."""

from typing import Any

from ..client import Json
from ..scenario import Steps, scenario
from ..world import World
from .common import add_workload, change, containers, remove, template

KIND = "HorizontalPodAutoscaler"
CYCLE_S = 16  # The controller's period is 15 s.
UTILIZATION = {"type": "Utilization", "averageUtilization": 50}
AVERAGE = {"type": "AverageValue", "averageValue": "100m"}
METRICS: list[Json] = [
    {"type": "Resource", "resource": {"name": "cpu", "target": UTILIZATION}},
    {"type": "Resource", "resource": {"name": "cpu", "target": AVERAGE}},
    {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "main", "target": UTILIZATION}},
    {"type": "External", "external": {"metric": {"name": "queue"}, "target": AVERAGE}},
]
AT_ONCE = {"stabilizationWindowSeconds": 0, "policies": [{"type": "Pods", "value": 100, "periodSeconds": 1}]}


def add_target(w: World) -> str:
    w.add_node("a")
    w.create("ConfigMap", "load", data={"millis": "200"})
    return add_workload(w, "Deployment", replicas=2, template=template(w, containers=containers(cpu="200m")))


def add_autoscaler(w: World, name: str = "app", **spec: Any) -> str:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "app"}
    w.create(KIND, name, spec={"scaleTargetRef": target, "maxReplicas": 6, "metrics": [METRICS[w.variant]], **spec})
    return f"autoscaler {name}"


def set_load(w: World, millis: int | str) -> tuple[str, float]:
    """One cycle changes the size, and the next one reports it."""
    w.patch("ConfigMap", "load", data={"millis": str(millis)})
    return f"load {millis or 'unknown'}", 2 * CYCLE_S


@scenario(len(METRICS))
def autoscaler_walk(w: World) -> Steps:
    yield add_target(w)
    yield add_autoscaler(w, behavior={"scaleUp": AT_ONCE, "scaleDown": AT_ONCE}), CYCLE_S
    for millis in w.random.sample([0, 60, 210, 270, 480, 1200], 3):
        yield set_load(w, millis)
    yield set_load(w, "")


@scenario(2)
def autoscaler_limits(w: World) -> Steps:
    """The default behavior, and a policy that allows one more pod in ten minutes."""
    yield add_target(w)
    slow = {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 600}]}}
    yield add_autoscaler(w, behavior=slow if w.variant else None), CYCLE_S
    yield set_load(w, 390)
    yield set_load(w, 60)
    yield change(w, KIND, maxReplicas=2), 2 * CYCLE_S


@scenario()
def autoscaler_cannot_scale(w: World) -> Steps:
    yield add_target(w)
    yield add_autoscaler(w, minReplicas=3), 2 * CYCLE_S
    yield add_autoscaler(w, "second", minReplicas=3), 2 * CYCLE_S
    yield remove(w, KIND, "second"), CYCLE_S
    yield change(w, "Deployment", replicas=0), CYCLE_S
    yield remove(w, "Deployment"), CYCLE_S
