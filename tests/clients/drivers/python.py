"""Runs the commands of tests/clients/driver.py with the Python library."""
# mypy: disable-error-code="import-not-found"

import sys
import threading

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
        match command:
            case "connect":
                self.client = trireme.Client()
            case "put":
                return self.client.put(name, "", request_id=argument, timeout=timeout)
            case "version":
                entry = self.client.get(name, timeout=timeout)
                return entry.version if entry else 0
            case "watch":
                events = self.client.watch_key(name, int(argument))
                threading.Timer(timeout, events.close).start()
                return next((event.entry.mod_revision for event in events), "gave-up")
            case "session":
                self.session = trireme.Session(self.client, int(name), timeout=timeout)
                return self.session.lease
            case "alive":
                return self.session.is_alive()
            case "wait":
                return "ok" if self.session.wait(timeout) else "gave-up"
            case "close":
                self.session.close()
            case "lock":
                self.lock = self.session.campaign(name, argument, timeout=timeout)
                self.guard = self.lock.guard()
                return self.lock.token
            case "guarded-put":
                put = {"key": name.encode(), "value": argument.encode()}
                return self.client.txn(compares=[self.guard], then=[{"put": put}], timeout=timeout).succeeded
            case "release":
                self.lock.release(timeout=timeout)
            case "observe":
                self.leaders = self.client.observe(name)
            case "leader" | "next-leader":
                entry = self.client.leader(name, timeout=timeout) if command == "leader" else next(self.leaders)
                return entry.value.decode() if entry else "none"
        return "ok"


driver = Driver()
for line in sys.stdin:
    seconds, *words = line.rstrip("\n").split(" ")
    try:
        print(str(driver.run(float(seconds), *words)).lower(), flush=True)
    except Exception as error:
        print(ERRORS.get(type(error), f"error: {str(error)!r}"), flush=True)
