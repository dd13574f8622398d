"""A client of trireme.v1. It fails over between masters, applies each write once, resumes watches, and holds locks.

with trireme.Client() as client:
    client.put("greeting", "hello", timeout=5)
    with trireme.Session(client, ttl_seconds=10) as session, session.lock("/locks/report") as lock:
        print("fencing token:", lock.token)
"""

import logging

from . import aio
from .client import Client, ref
from .config import Config, ConfigError
from .errors import Cancelled, LockLost, NotSent, OutcomeUnknown, SessionEnded, TimedOut, UntrustedServer
from .session import Lock, Session
from .watch import Watch

# The program decides where the log goes.
logging.getLogger("trireme").addHandler(logging.NullHandler())

__all__ = [
    "Cancelled",
    "Client",
    "Config",
    "ConfigError",
    "Lock",
    "LockLost",
    "NotSent",
    "OutcomeUnknown",
    "Session",
    "SessionEnded",
    "TimedOut",
    "UntrustedServer",
    "Watch",
    "aio",
    "ref",
]
