"""Jobs and CronJobs."""

import json
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

from .. import kubelet
from ..client import Json
from ..scenario import Steps, scenario
from ..world import World
from .common import advance, change, disturb, remove, template

INDEXED = {"completionMode": "Indexed", "completions": 4, "parallelism": 4}
IGNORE_EVICTION = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}
BACKOFF_S = 10  # After the first failure; it doubles.


def on_exit(action: str) -> Json:
    return {"rules": [IGNORE_EVICTION, {"action": action, "onExitCodes": {"operator": "In", "values": [1]}}]}


JOBS: list[Json] = [
    {"completions": 4, "parallelism": 2},
    {"parallelism": 3},
    {"completions": 3, "parallelism": 3, "backoffLimit": 1},
    {"completions": 3, "parallelism": 2, "podReplacementPolicy": "Failed"},
    {"completions": 3, "parallelism": 2, "podFailurePolicy": on_exit("FailJob")},
    {"completions": 3, "parallelism": 2, "podFailurePolicy": on_exit("Ignore"), "backoffLimit": 0},
    INDEXED | {"parallelism": 2},
    INDEXED | {"backoffLimitPerIndex": 1},
    INDEXED | {"backoffLimitPerIndex": 0, "maxFailedIndexes": 1},
    INDEXED | {"backoffLimitPerIndex": 1, "podFailurePolicy": on_exit("FailIndex")},
    INDEXED | {"successPolicy": {"rules": [{"succeededCount": 2}]}},
    INDEXED | {"successPolicy": {"rules": [{"succeededIndexes": "0,2-3", "succeededCount": 1}]}},
]


def add_job(w: World, restart: str = "Never", **spec: Any) -> str:
    w.add_node("a")
    w.create("Job", "app", spec={"template": template(w, restartPolicy=restart), **spec})
    return f"create Job {json.dumps(spec)}"


@scenario(len(JOBS))
def job_walk(w: World) -> Steps:
    yield add_job(w, **JOBS[w.variant])
    w.stops_pods = False
    failures = 0
    for _ in range(10):
        action = w.random.choice(["succeed", "succeed", "fail", "fail", "suspend"])
        if w.get("Job", "app")["spec"]["suspend"]:
            yield change(w, "Job", suspend=False)
        elif w.all("Pod", kubelet.is_terminating):
            yield advance(w), BACKOFF_S * failures
        elif not w.all("Pod", kubelet.is_running):
            break
        elif action == "suspend":
            yield change(w, "Job", suspend=True)
        elif action == "fail" and failures < 2:
            failures += 1
            yield disturb(w, "fail", "fail", "evict", "delete"), BACKOFF_S * failures + 2
        else:
            yield disturb(w, "succeed")
    yield remove(w, "Job", policy=w.random.choice(["Foreground", "Orphan", "Background"]))


@scenario()
def job_deadline(w: World) -> Steps:
    yield add_job(w, parallelism=2, activeDeadlineSeconds=15, suspend=True)
    w.stops_pods = False
    yield change(w, "Job", suspend=False), 18
    yield advance(w)
    yield change(w, "Job", ttlSecondsAfterFinished=1), 3


@scenario()
def job_restarts(w: World) -> Steps:
    yield add_job(w, "OnFailure", backoffLimit=2)
    for restarts in (1, 2):
        for pod in w.all("Pod"):
            w.report(pod, kubelet.running(pod, restarts=restarts))
        yield f"{restarts} restarts"


@scenario()
def job_elastic(w: World) -> Steps:
    """kubernetes-sigs/kueue#12670: an Indexed Job shrinks below the indexes that have succeeded."""
    yield add_job(w, "Never", **INDEXED)
    for pod in w.all("Pod")[1:]:
        w.report(pod, kubelet.ended(pod, 0))
    yield "all but index 0 succeed"
    for size in (2, 5, 0):
        yield change(w, "Job", completions=size, parallelism=size)


@scenario()
def job_status_in_backoff(w: World) -> Steps:
    """kubernetes/kubernetes#139457"""
    yield add_job(w, completions=3, parallelism=3)
    yield disturb(w, "fail")
    yield "the backoff ends", BACKOFF_S
    yield change(w, "Job", parallelism=0)
    yield change(w, "Job", parallelism=1)


@scenario(3)
def job_without_pods(w: World) -> Steps:
    specs: list[Json] = [{"completions": 0}, {"completions": 0, "suspend": True}, {"managedBy": "example.com/other"}]
    yield add_job(w, **specs[w.variant])


@scenario(2)
def job_deleted_pod_succeeds(w: World) -> Steps:
    yield add_job(w, backoffLimit=0, podReplacementPolicy=["Failed", "TerminatingOrFailed"][w.variant])
    w.stops_pods = False
    yield disturb(w, "delete")
    for pod in w.all("Pod"):
        w.report(pod, kubelet.ended(pod, 0))
    yield "it exits with 0"


def yearly(days_ago: int) -> str:
    day = datetime.now(UTC) - timedelta(days=days_ago)
    return f"0 0 {day.day} {day.month} *"


@cache
def next_minute(namespace: str, number: int) -> datetime:
    """A full minute that is at least 10 s ahead. Cached, so that both clusters get the same one."""
    return (datetime.now(UTC) + timedelta(seconds=70)).replace(second=0, microsecond=0)


def tick(w: World, number: int, **spec: Any) -> tuple[str, float]:
    due = next_minute(w.namespace, number)
    step = change(w, "CronJob", schedule=f"{due.minute} {due.hour} {due.day} {due.month} *", **spec)
    return step, (due - datetime.now(UTC)).total_seconds() + 2


@scenario()
def cron_job_rescheduled(w: World) -> Steps:
    """A new schedule has a time between the last run and now."""
    job = {"spec": {"suspend": True, "template": template(w, restartPolicy="Never")}}
    w.create("CronJob", "app", spec={"schedule": yearly(30), "timeZone": "Etc/UTC", "jobTemplate": job})
    w.patch("CronJob", "app", status={"lastScheduleTime": kubelet.timestamp(10 * 86400)})
    yield "create", 5
    yield change(w, "CronJob", schedule=yearly(5))


@scenario(6)
def cron_job_walk(w: World) -> Steps:
    """A yearly schedule moves to the next minute, so that no Job starts between steps."""
    w.add_node("a")
    spec = {
        "schedule": yearly(30),
        "concurrencyPolicy": ["Allow", "Forbid", "Replace"][w.variant % 3],
        "timeZone": "Etc/UTC",
        "successfulJobsHistoryLimit": 1,
        "failedJobsHistoryLimit": w.variant // 3,
        "jobTemplate": {"spec": {"backoffLimit": 0, "template": template(w, restartPolicy="Never")}},
    }
    w.create("CronJob", "app", spec=spec)
    w.patch("CronJob", "app", status={"lastScheduleTime": kubelet.timestamp(40 * 86400)})
    yield f"create CronJob {spec['concurrencyPolicy']}"
    for number in range(6):
        action = w.random.choice(["tick"] * 4 + ["end"] * 3 + ["suspend", "deadline", "delete"])
        if action == "suspend":
            yield tick(w, number, suspend=True)
            yield change(w, "CronJob", suspend=False)
        elif action == "deadline":
            yield tick(w, number, suspend=True)
            yield change(w, "CronJob", suspend=False, startingDeadlineSeconds=1)
            yield change(w, "CronJob", startingDeadlineSeconds=None)
        elif action == "end" and w.all("Pod", kubelet.is_running):
            yield disturb(w, "succeed", "succeed", "fail")
        elif action == "delete" and (jobs := w.pick("Job")):
            yield remove(w, "Job", jobs[0]["metadata"]["name"])
        else:
            yield tick(w, number)
