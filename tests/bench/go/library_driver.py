"""The driver of the Python library for the shapes. shapes_libraries.go describes its operations and its protocol."""
# mypy: disable-error-code="import-not-found"

import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack

import trireme

# As in the other drivers.
VALUE_BYTES = 256
PUTS_PER_TRANSACTION = 7
KEYS_READ = 100
# No renewal falls into a row.
TTL_SECONDS = 24 * 60 * 60


def operation_of(name: str, prefix: str, client: trireme.Client, session: trireme.Session, cleanup: ExitStack) -> Callable[[int], object]:
    def put(number: int) -> object:
        return client.put(f"{prefix}{number:08}", os.urandom(VALUE_BYTES))

    def get(number: int) -> None:
        if client.get(f"{prefix}{number % KEYS_READ:08}") is None:
            raise RuntimeError("a key is missing")

    def transact(number: int) -> None:
        keys = [f"{prefix}{number:08}/{index}" for index in range(PUTS_PER_TRANSACTION)]
        writes = [trireme.write.put(key, os.urandom(VALUE_BYTES)) for key in keys]
        if not client.transact([trireme.condition.key_absent(keys[0])], writes).succeeded:
            raise RuntimeError("the transaction's condition did not hold")

    if name == "follow":
        mirror = cleanup.enter_context(client.mirror(prefix))
        return lambda number: mirror.wait_for(put(number))
    operations: dict[str, Callable[[int], object]] = {
        "put": put,
        "get": get,
        "transact": transact,
        "mirror": lambda _: client.mirror(prefix).close(),
        "lock": lambda _: session.lock(prefix.removesuffix("/")).release(),
    }
    return operations[name]


def closed_loop(operation: Callable[[int], object], workers: int, seconds: float) -> tuple[list[float], list[str]]:
    """The milliseconds of the operations that succeeded, and the errors of the others. Every worker gets a first turn."""
    milliseconds: list[float] = []
    failures: list[str] = []
    numbers = itertools.count()
    end = time.monotonic() + seconds

    def work() -> None:
        while True:
            begun = time.monotonic()
            try:
                operation(next(numbers))
                milliseconds.append((time.monotonic() - begun) * 1e3)
            except Exception as error:
                failures.append(repr(error))
            if time.monotonic() >= end:
                return

    threads = [threading.Thread(target=work) for _ in range(workers)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return milliseconds, failures


def main() -> None:
    with trireme.Client() as client, trireme.Session(client, ttl_seconds=TTL_SECONDS) as session:
        for line in sys.stdin:
            name, prefix, workers, seconds = line.split()
            with ExitStack() as cleanup:
                try:
                    operation = operation_of(name, prefix, client, session, cleanup)
                    milliseconds, failures = closed_loop(operation, int(workers), float(seconds))
                except trireme.Unsupported as error:
                    milliseconds, failures = [], [repr(error)]
            print(json.dumps({"milliseconds": milliseconds, "failures": failures}), flush=True)


if __name__ == "__main__":
    main()
