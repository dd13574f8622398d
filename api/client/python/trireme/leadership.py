"""The loop of Client.lead: campaign, work while leading, and campaign again after a loss."""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

import grpc

from .call import PAUSE_SECONDS, Code, pause_seconds
from .cancellation import Cancellation, of_thread
from .errors import Cancelled, LockLost, SessionEnded, UntrustedServer
from .failover import LOG
from .session import FAILURES, Lock, Session, describe

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")
# Another campaign would get the same answer.
LASTING = {Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT}


def is_lasting(error: Exception) -> bool:
    return isinstance(error, (Cancelled, UntrustedServer)) or (isinstance(error, grpc.RpcError) and error.code() in LASTING)


def lead(client: Client, name: str | bytes, value: str | bytes, work: Callable[[Lock], T], ttl_seconds: int) -> T:
    while True:
        session = None
        try:
            try:
                session = Session(client, ttl_seconds)
                lock = session.campaign(name, value)
            except (SessionEnded, LockLost, *FAILURES) as error:
                if is_lasting(error):
                    raise
                LOG.warning("the campaign for %r has failed, and begins again: %s", name, describe(error))
            else:
                for result in serve_term(client, lock, work):
                    return result
                if not of_thread().event.is_set():
                    LOG.warning("the lead of %r is lost, and the campaign begins again", name)
        finally:
            if session:
                # A cancelled leader resigns too.
                with Cancellation().governing_thread():
                    session.close()
        of_thread().wait(pause_seconds())


def serve_term(client: Client, lock: Lock, work: Callable[[Lock], T]) -> list[T]:
    """The result of the work. Empty if the lead was lost before its end: its result or error may stem from that."""
    with of_thread().register(lock._lost.cancel), lock._lost.governing_thread():
        if lock.wait(0):
            return []
        try:
            result = work(lock)
        except Exception:
            if is_held(client, lock):
                raise
            LOG.debug("the work of a lost lead has failed", exc_info=True)
            return []
        return [result] if is_held(client, lock) else []


def is_held(client: Client, lock: Lock) -> bool:
    """Asks a master, because a guard can fail before the lock's watch has noticed the loss."""
    while not lock.wait(0):
        try:
            return bool(client.txn(compares=[lock.guard()]).succeeded)
        except FAILURES as error:
            if not lock.wait(PAUSE_SECONDS) and is_lasting(error):
                raise
    return False
