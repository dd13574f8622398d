"""A client of trireme.v1. It fails over between masters, applies each write once, resumes watches, and holds locks.

with trireme.Client() as client:
    client.put("greeting", "hello", timeout=5)
    with trireme.Session(client, ttl_seconds=10) as session, session.lock("/locks/report") as lock:
        print("fencing token:", lock.token)
"""

import logging

from . import aio, condition, write
from .client import Client
from .config import Config, ConfigError
from .errors import (
    Cancelled,
    GuardFailed,
    LockLost,
    NotSent,
    OutcomeUnknown,
    SessionEnded,
    TimedOut,
    Unsupported,
    UntrustedServer,
    WriteFailed,
)
from .messages import ref
from .mirror import Change, Mirror, Update, View
from .session import Lock, Session
from .transaction import Transacted, Transaction
from .watch import Watch

# The program decides where the log goes.
logging.getLogger("trireme").addHandler(logging.NullHandler())

__all__ = [
    "Cancelled",
    "Change",
    "Client",
    "Config",
    "ConfigError",
    "GuardFailed",
    "Lock",
    "LockLost",
    "Mirror",
    "NotSent",
    "OutcomeUnknown",
    "Session",
    "SessionEnded",
    "TimedOut",
    "Transacted",
    "Transaction",
    "Unsupported",
    "UntrustedServer",
    "Update",
    "View",
    "Watch",
    "WriteFailed",
    "aio",
    "condition",
    "ref",
    "write",
]
