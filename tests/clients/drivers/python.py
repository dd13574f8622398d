"""Runs the commands of tests/clients/driver.py with the Python library, also on the lowest Python that it supports."""
# mypy: disable-error-code="import-not-found"

import logging
import queue
import sys
import threading
from contextlib import suppress
from itertools import chain, islice
from typing import Any

import trireme
from trireme import condition, write


class Empty(Exception):
    """The driver's own error."""


ERRORS = {
    trireme.OutcomeUnknown: "unknown",
    trireme.UntrustedServer: "untrusted",
    trireme.NotSent: "not-sent",
    trireme.TimedOut: "gave-up",
    trireme.SessionEnded: "session-ended",
    trireme.LockLost: "lock-lost",
    trireme.GuardFailed: "guard-failed",
    trireme.Unsupported: "unimplemented",
    Empty: "empty",
}


def configmap(name: str = "") -> Any:
    return trireme.ref("v1", "configmaps", "default", name)


def body(name: str, value: object) -> Any:
    return {"metadata": {"name": name}, "data": {"v": str(value)}}


def text(item: Any) -> str:
    """A key, or the value of an entry or an object."""
    if item is None or isinstance(item, dict):
        return str((item or {}).get("data", {}).get("v", "-"))
    return item if isinstance(item, str) else str(getattr(item, "value", item).decode())


CONDITIONS: Any = {
    "value": condition.key_value,
    "absent": lambda name: condition.object_absent(configmap(name)),
    "version": lambda name, version: condition.object_version(configmap(name), version),
    "uid": lambda name, uid: condition.object_uid(configmap(name), uid),
}
WRITES: Any = {
    "put": write.put,
    "del": write.delete,
    "create": lambda name, value: write.create_object(configmap(), body(name, value)),
    "update": lambda name, value: write.update_object(configmap(name), body(name, value)),
    "patch": lambda name, value: write.patch_object(configmap(name), body(name, value)),
    "delete": lambda name: write.delete_object(configmap(name)),
}


def build(builders: Any, items: str) -> list[Any]:
    return [builders[kind](*arguments) for kind, *arguments in (item.split(":") for item in items.split(",") if item)]


def set_balance(account: str, value: int, exists: bool) -> Any:
    return WRITES["put" if account.startswith("/") else "patch" if exists else "create"](account, str(value))


class Driver:
    def run(self, timeout: float, command: str, name: str, argument: str) -> object:
        if command == "connect":
            self.client = trireme.Client()
        elif command == "put":
            return self.client.put(name, "", request_id=argument, timeout=timeout)
        elif command == "version":
            entry = self.client.get(name, timeout=timeout)
            return entry.version if entry else 0
        elif command == "count":
            return len(self.client.get_prefix(name, timeout=timeout)[0])
        elif command == "watch":
            events = self.client.watch_key(name, int(argument))
            threading.Timer(timeout, events.close).start()
            return next((event.entry.mod_revision for event in events), "gave-up")
        elif command == "follow":
            self.events = self.client.watch_key(name, int(argument))
        elif command == "events":
            return ",".join(str(event.entry.mod_revision) for event in islice(self.events, int(name)))
        elif command == "create":
            body = {"metadata": {"name": argument}, "spec": {"ports": [{"port": 80}]}}
            self.client.create_object(trireme.ref("v1", name, "default"), body, timeout=timeout)
        elif command == "has-master":
            return self.client.has_master()
        elif command == "outage":
            return "ok" if self.client.wait_for_outage(timeout) else "gave-up"
        elif command == "master":
            return "ok" if self.client.wait_for_master(timeout) else "gave-up"
        elif command == "session":
            self.session = trireme.Session(self.client, int(name), timeout=timeout)
            return self.session.lease
        elif command == "last-error":
            return repr(str(self.session.last_error() or "none")).strip("'")
        elif command == "alive":
            return self.session.is_alive()
        elif command == "wait":
            return "ok" if self.session.wait(timeout) else "gave-up"
        elif command == "close":
            self.session.close()
        elif command == "lock":
            self.lock = self.session.campaign(name, argument, timeout=timeout)
            self.guard = self.lock.guard()
            return self.lock.token
        elif command == "try-lock":
            if not (lock := self.session.try_lock(name, timeout=timeout)):
                return "held"
            self.lock = lock
            self.guard = lock.guard()
            return lock.token
        elif command == "lost":
            return "ok" if self.lock.wait(timeout) else "gave-up"
        elif command == "guarded-put":
            put = {"key": name.encode(), "value": argument.encode()}
            return self.client.txn(compares=[self.guard], then=[{"put": put}], timeout=timeout).succeeded
        elif command == "release":
            self.lock.release(timeout=timeout)
        elif command == "observe":
            self.leaders = self.client.observe(name)
        elif command in ("leader", "next-leader"):
            entry = self.client.leader(name, timeout=timeout) if command == "leader" else next(self.leaders)
            return entry.value.decode() if entry else "none"
        else:
            return self.run_recipe(timeout, command, name, argument)
        return "ok"

    def run_recipe(self, timeout: float, command: str, name: str, argument: str) -> object:
        if command in ("transact", "dry-run"):
            conditions = build({**CONDITIONS, "guard": lambda: self.guard}, name)
            done = self.client.transact(conditions, build(WRITES, argument), dry_run=command == "dry-run", timeout=timeout)
            return done.succeeded and f"{done.revision} {','.join(map(text, done.results))}"
        elif command in ("mirror", "mirror-objects"):
            self.mirror: Any = (
                self.client.mirror(name, timeout=timeout)
                if command == "mirror"
                else self.client.mirror_objects(configmap(), name, timeout=timeout)
            )
            updates = self.mirror.changes()
            self.updates = chain([next(updates)], updates)
        elif command == "view":
            view = self.mirror.wait_for(name, timeout=timeout)
            return f"{view.revision} {','.join(f'{text(key)}={text(view[key])}' for key in sorted(view))}"
        elif command == "changes":
            return ",".join(f"{text(change.key)}:{text(change.old)}>{text(change.new)}" for change in next(self.updates).changes)
        elif command.endswith("transfer"):
            return self.transfer(timeout, command, name, argument)
        elif command == "lead":
            self.reports: queue.SimpleQueue[str] = queue.SimpleQueue()
            self.leader = threading.Thread(target=self.lead, args=(name, argument), daemon=True)
            self.leader.start()
        elif command == "next-report":
            with suppress(queue.Empty):
                return self.reports.get(timeout=timeout)
            return "gave-up"
        elif command == "stop-leading":
            self.client.close()
            self.leader.join()
        elif command == "lead-once":
            return self.lead_once(name, argument)
        elif command == "put-ttl":
            return self.client.put(name, "", ttl_seconds=2, request_id=argument, timeout=timeout)
        elif command == "level":
            entries, prefixes, _ = self.client.get_level(name, timeout=timeout)
            return f"{','.join(text(entry.key) for entry in entries)} {','.join(map(text, prefixes))}"
        else:
            raise ValueError(f"no such command: {command}")
        return "ok"

    def transfer(self, timeout: float, command: str, source: str, target: str) -> int:
        runs = 0

        def decide(tx: Any) -> None:
            nonlocal runs
            runs += 1
            for account, amount in ((source, -1), (target, 1)):
                found = tx.get(account) if account.startswith("/") else tx.get_object(configmap(account))
                if command == "disturbed-transfer" and (runs, amount) == (1, -1):
                    self.client.transact([], [set_balance(account, 10, True)])
                balance = amount + (int(text(found)) if found else 0)
                if balance < 0:
                    raise Empty
                tx.write(set_balance(account, balance, found is not None))

        self.client.atomically(decide, [self.guard] if command == "guarded-transfer" else [], timeout=timeout)
        return runs

    def lead(self, name: str, value: str) -> None:
        def work(lock: Any) -> None:
            self.reports.put(f"leads {lock.token}")
            try:
                # Nothing changes there, so only the cancellation ends it.
                for _ in self.client.watch_key(f"{name}-unused"):
                    pass
            finally:
                self.reports.put("cancelled")

        with suppress(trireme.Cancelled):
            self.client.lead(name, value, work, 5)

    def lead_once(self, name: str, value: str) -> object:
        tokens = []

        def work(lock: Any) -> int:
            tokens.append(lock.token)
            if value == "depose" and len(tokens) == 1:
                self.client.delete(lock.key)
                raise Empty
            if value == "fail":
                raise Empty
            return len(tokens)

        return self.client.lead(name, value, work, 5)


logging.basicConfig(level=logging.DEBUG)
driver = Driver()
for line in sys.stdin:
    seconds, *words = line.rstrip("\n").split(" ")
    try:
        print(str(driver.run(float(seconds), *words)).lower(), flush=True)
    except trireme.WriteFailed as error:
        print(f"write-{error.index}:{error.code().value[0]}", flush=True)
    except Exception as error:
        print(ERRORS.get(type(error), f"error: {str(error)!r}"), flush=True)
