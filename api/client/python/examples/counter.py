"""counter.py SECONDS: increments a counter, which is the version of a key, and checks that a watch sees each step once."""
# mypy: disable-error-code="import-not-found"

import sys
import time
import uuid

import trireme

key = f"/counters/{uuid.uuid4()}"
with trireme.Client() as client:
    events = client.watch(key)
    end = time.monotonic() + float(sys.argv[1])
    count = 0
    while count == 0 or time.monotonic() < end:
        revision = client.put(key, "")
        count += 1
        entry = next(events).entry
        if (entry.version, entry.mod_revision) != (count, revision):
            sys.exit(f"increment {count} took revision {revision}, but the watch saw {entry}")
    print(f"exactly {count} increments")
