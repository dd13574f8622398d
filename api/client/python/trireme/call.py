"""The attempts of one call: when the next is due, which answer wins, and the error when none does.

A retry follows an attempt that has failed. A repetition goes to a second master while the first attempt still waits at a suspect one.
No clock, thread or I/O: the caller sends the attempts, and reports how they end.
"""
# mypy: disable-error-code="import-untyped, import-not-found"

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any, NoReturn

import grpc

from .errors import NotSent, OutcomeUnknown, TimedOut, UntrustedServer
from .failover import LOG, Failover, Link
from .liveness import NEVER, Waiter

Code = grpc.StatusCode
# The longest pause between attempts: about an election.
PAUSE_SECONDS = 0.3
# An attempt that cannot be repeated is given up after this, if its master is lost by then.
ABANDON_SECONDS = 5.0
# The time that a byte of a request may take on a slow link, 8 Mbit/s. A question for a sign of life would wait behind it.
BYTE_SECONDS = 1e-6
# Transact is one of them if it has no writes, or is a dry run.
READS = {"Get", "List", "GetLease", "RenewLease", "History", "Discover", "Status", "ListRevocations", "Hash", "Transact"}
WRITES = {"Txn", "GrantLease", "RevokeLease", "Create", "Update", "Patch", "Delete", "DeleteCollection"}
# A master may give these without recording them for the id, so they say nothing about another attempt.
INCONCLUSIVE = {
    Code.UNAUTHENTICATED,
    Code.PERMISSION_DENIED,
    Code.UNIMPLEMENTED,
    Code.FAILED_PRECONDITION,
    Code.INTERNAL,
    Code.RESOURCE_EXHAUSTED,
}
# gRPC reports a certificate that it rejects only in the text of its error.
CERTIFICATE_FAILURES = ("CERTIFICATE_VERIFY_FAILED", "Hostname Verification Check failed", "is not in peer certificate")


def is_write(method: str, request: Any) -> bool:
    if method == "Objects/Transact":
        return bool(request.writes) and not request.dry_run
    return method.partition("/")[2] in WRITES


def trailer(error: Any, name: str) -> Any:
    return dict(error.trailing_metadata() or ()).get(name)


def is_throttled(error: Any) -> bool:
    """Whether a master asks the client to slow down. A full store is a refusal instead."""
    return bool(trailer(error, "trireme-reason") == "TooManyRequests")


def is_unknown_call(error: Any) -> bool:
    """Whether the master does not know the call. The API's own refusals have a reason."""
    return error.code() == Code.UNIMPLEMENTED and trailer(error, "trireme-reason") is None


def is_transient(error: Any) -> bool:
    if error.code() == Code.INTERNAL:
        # Without a reason it is a broken stream, not the API's answer.
        return trailer(error, "trireme-reason") is None
    if error.code() == Code.RESOURCE_EXHAUSTED:
        # Without any metadata it is a stream that HTTP/2 has reset.
        return is_throttled(error) or not error.trailing_metadata()
    return error.code() in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.UNKNOWN, Code.CANCELLED)


def is_untrusted(error: Any) -> bool:
    return error.code() == Code.UNAVAILABLE and any(text in error.details() for text in CERTIFICATE_FAILURES)


def pause_seconds() -> float:
    """Jitter keeps the clients of a dead master from all returning at once."""
    return random.uniform(0, PAUSE_SECONDS)


@dataclass(eq=False)
class Attempt:
    link: Link
    begun: float
    is_repetition: bool = False
    # It counts as suspect, whatever its master's signs of life say.
    is_overdue: bool = False
    # Set by the sender, before anything can reach the master.
    was_sent: bool = False


class Delivery:
    """How far the attempts of one call or stream got, which decides its error."""

    def __init__(self, masters: int, request_id: str = "") -> None:
        self._masters = masters
        self._request_id = request_id
        self._rejected_certificates = 0
        self._connect_failure = "no connection in time"
        # Of the last attempt that was sent.
        self._sent_error: Any = None
        self.may_be_applied = False

    def record(self, attempt: Attempt, error: Any) -> None:
        """Records a transient error."""
        if attempt.was_sent:
            self._sent_error = error
            self._rejected_certificates = 0
            self.may_be_applied |= bool(self._request_id) and trailer(error, "trireme-applied") != "no"
        elif error.code() not in (Code.DEADLINE_EXCEEDED, Code.CANCELLED):
            self._connect_failure = error.details()
            self._rejected_certificates += is_untrusted(error)

    def check_trust(self) -> None:
        """Raises UntrustedServer once each master had its turn: one bad certificate fails no call."""
        if self._rejected_certificates >= self._masters:
            raise UntrustedServer(f"check the CA and the server's name: {self._connect_failure}")

    def give_up(self) -> NoReturn:
        error = self._sent_error
        if error is None:
            raise NotSent(f"no master could be reached: {self._connect_failure}")
        if self.may_be_applied:
            raise OutcomeUnknown(error.details(), self._request_id) from error
        # A master's refusal has metadata, and a broken connection has none.
        if error.code() in (Code.DEADLINE_EXCEEDED, Code.CANCELLED) or not error.trailing_metadata():
            raise TimedOut(error.details()) from error
        raise error


class Call:
    """The first success or recorded refusal ends it. Each attempt must end by the deadline. Only a write has a request id."""

    def __init__(self, failover: Failover, now: float, method: str, request_id: str, size: int, timeout: float) -> None:
        self.deadline = now + timeout
        self.delivery = Delivery(len(failover.masters), request_id)
        # Those that wait, the oldest first.
        self.attempts: list[Attempt] = []
        self._failover = failover
        self._method = method
        self._request_id = request_id
        patience = failover.patience.get(now)
        self._supervise_at = now + patience / 2 + size * BYTE_SECONDS
        # A renewal is repeated after half its time, whatever the master's signs of life say.
        self._overdue_at = now + timeout / 2 if method == "Store/RenewLease" else NEVER
        self._paused_until = -NEVER
        # A master's refusal waits for the outcome of another attempt.
        self._is_held = False
        failover.budget.record_call()

    def next_attempt(self, now: float) -> Attempt | None:
        """Looks after the masters, and begins an attempt if one is due. Raises the call's error after its deadline."""
        self._supervise(now)
        if now >= self.deadline and not self.attempts:
            # So that a series of short calls leaves a silent master.
            self._failover.supervise(now, Waiter.CALL)
            self.delivery.give_up()
        if now >= self.deadline or now < self._paused_until or (self.attempts and not self._decide_to_repeat(now)):
            return None

        attempt = Attempt(self._failover.current, now, is_repetition=bool(self.attempts))
        if attempt.is_repetition:
            LOG.debug("repeating %s at %s", self._method, attempt.link.master)
        self.attempts.append(attempt)
        return attempt

    def next_wake(self, now: float) -> float:
        """When to ask for the next attempt again, unless an attempt ends or the client moves before."""
        return min([self._supervise_at, *(at for at in (self._paused_until, self.deadline) if at > now)])

    def abandoned(self, now: float) -> Attempt | None:
        """An attempt that is better cancelled and retried than awaited."""
        if not self.attempts or self._may_repeat() or now < self.attempts[0].begun + ABANDON_SECONDS:
            return None
        first = self.attempts[0]
        is_lost = first.link.liveness.is_lost(now)
        return first if is_lost and first.link is not self._failover.current else None

    def win(self, now: float, attempt: Attempt) -> None:
        """The attempt's answer ends the call, and the client uses its master."""
        later = self.attempts[self.attempts.index(attempt) + 1 :]
        self._failover.record_answer(now, attempt.link, [other.link for other in later])

    def forget(self, attempt: Attempt) -> None:
        self.attempts.remove(attempt)
        self._is_held &= bool(self.attempts)

    def fail(self, now: float, attempt: Attempt, error: Any) -> None:
        """Takes the failure of an attempt. Raises the call's error if that ends it."""
        if is_transient(error):
            self.forget(attempt)
            self._prepare_retry(now, attempt, error)
            return

        is_inconclusive = bool(self._request_id) and error.code() in INCONCLUSIVE
        if is_inconclusive and (attempt.is_repetition or len(self.attempts) > 1):
            self._is_held = True
            self.forget(attempt)
            return
        self.win(now, attempt)
        if is_inconclusive and self.delivery.may_be_applied:
            raise OutcomeUnknown(error.details(), self._request_id) from error
        raise error

    def may_be_applied(self) -> bool:
        return self.delivery.may_be_applied or bool(self._request_id and self.attempts)

    def _prepare_retry(self, now: float, attempt: Attempt, error: Any) -> None:
        self.delivery.record(attempt, error)
        self._paused_until = now + pause_seconds()
        if is_throttled(error):
            # An attempt that the deadline cuts off would turn a certain refusal into an unknown outcome.
            if self._paused_until + self._failover.patience.get(now) >= self.deadline:
                self._paused_until = self.deadline
        elif now < self.deadline:
            self._failover.fail_over(now, attempt.link, error.details())
        if not self.attempts:
            self.delivery.check_trust()

    def _supervise(self, now: float) -> None:
        if now >= self._overdue_at:
            self._overdue_at = NEVER
            for attempt in self.attempts:
                attempt.is_overdue = True
                self._failover.fail_over(now, attempt.link, "it has not answered")
        if now >= self._supervise_at:
            self._supervise_at = now + self._failover.patience.get(now) / 2
            self._failover.supervise(now, Waiter.CALL)
            for attempt in self.attempts:
                self._failover.ask(now, attempt.link, Waiter.CALL)

    def _may_repeat(self) -> bool:
        if not self._request_id:
            return self._method.partition("/")[2] in READS
        # The second master decides whether the write of an object may be repeated.
        return not self._is_held and (self._method.startswith("Store/") or self._failover.current.checks_repetitions)

    def _decide_to_repeat(self, now: float) -> bool:
        """If so, the repetition is paid for."""
        for attempt in self.attempts:
            if attempt.link is self._failover.current or not (attempt.is_overdue or attempt.link.liveness.is_suspect(now)):
                return False
        # A lost master does no work, so a repetition adds no load.
        are_lost = all(attempt.link.liveness.is_lost(now) for attempt in self.attempts)
        return self._may_repeat() and (are_lost or self._failover.budget.spend())
