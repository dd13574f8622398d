"""The client's own errors. Only after OutcomeUnknown may a write have been applied."""
# mypy: disable-error-code="import-untyped, import-not-found, misc"

from __future__ import annotations

import grpc


class OutcomeUnknown(Exception):
    """A write may have been applied. Send it again with `request_id` to learn the outcome."""

    def __init__(self, details: str, request_id: str) -> None:
        super().__init__(f"the write may have been applied: {details}")
        self.request_id = request_id
        self._details = details

    def __reduce__(self) -> tuple[object, ...]:
        """Process pools pickle errors."""
        return type(self), (self._details, self.request_id), self.__dict__


class LocalError(grpc.RpcError):
    """An error with the methods of a master's refusal, so that one handler can take both."""

    _code = grpc.StatusCode.UNAVAILABLE

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return str(self)

    def debug_error_string(self) -> str:
        return str(self)

    def initial_metadata(self) -> tuple[()]:
        return ()

    def trailing_metadata(self) -> tuple[()]:
        return ()


class NotSent(LocalError):
    """The request never left this process: no master could be reached."""


class UntrustedServer(NotSent):
    """The masters' certificates do not match the CA or the server name."""


class TimedOut(LocalError, TimeoutError):
    """The caller's timeout passed."""

    _code = grpc.StatusCode.DEADLINE_EXCEEDED


class Cancelled(LocalError):
    """The caller closed the client, or cancelled its task."""

    _code = grpc.StatusCode.CANCELLED


class SessionEnded(Exception):
    """The session was closed, or its lease was revoked or not renewed in time."""


class LockLost(Exception):
    """Another client deleted the key with which this one waited for a lock."""


class GuardFailed(Exception):
    """A guard of `atomically` does not hold: for example, its lock is lost. Nothing was written."""


class Unsupported(LocalError):
    """The masters are too old for the call."""

    _code = grpc.StatusCode.UNIMPLEMENTED

    def __str__(self) -> str:
        return f"{self.args[0]} needs masters of 0.7.0 or later"


class WriteFailed(grpc.RpcError):
    """A master has refused the write of a transaction at `index`, from 0. Nothing was written."""

    def __init__(self, index: int, code: grpc.StatusCode, details: str, metadata: tuple[tuple[str, ...], ...]) -> None:
        super().__init__(index, code, details, metadata)
        self.index = index
        self._code = code
        self._details = details
        self._metadata = metadata

    def __str__(self) -> str:
        return f"the write at index {self.index} has failed: {self._details}"

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details

    def trailing_metadata(self) -> tuple[tuple[str, ...], ...]:
        return self._metadata
