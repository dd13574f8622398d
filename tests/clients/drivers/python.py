"""Runs the commands of tests/clients/driver.py with the Python library, also on the lowest Python that it supports."""
# mypy: disable-error-code="import-not-found"

import logging
import sys
import threading
from itertools import islice

import trireme

ERRORS = {
    trireme.OutcomeUnknown: "unknown",
    trireme.UntrustedServer: "untrusted",
    trireme.NotSent: "not-sent",
    trireme.TimedOut: "gave-up",
    trireme.SessionEnded: "session-ended",
    trireme.LockLost: "lock-lost",
}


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
        return "ok"


logging.basicConfig(level=logging.DEBUG)
driver = Driver()
for line in sys.stdin:
    seconds, *words = line.rstrip("\n").split(" ")
    try:
        print(str(driver.run(float(seconds), *words)).lower(), flush=True)
    except Exception as error:
        print(ERRORS.get(type(error), f"error: {str(error)!r}"), flush=True)
