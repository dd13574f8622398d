"""Which connection is in use, and the search for another while its master is suspect.

No clock, thread or I/O: a Transport carries out the decisions, and its owner makes one call at a time.
The client leaves a suspect master only for one that has given a sign of life, so it stays where it is when all are slow.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from .liveness import Budget, Doubt, Liveness, Patience, Search, Waiter

LOG = logging.getLogger("trireme")


@dataclass(eq=False)
class Link:
    """A connection to one master, and what is known about it."""

    # The master's place in the list. It only counts up, and is wrapped around.
    number: int
    master: str
    channel: Any
    liveness: Liveness = field(default_factory=Liveness)
    # Whether the master is of a release that refuses repetitions which are not safe.
    checks_repetitions: bool = False
    # The number of the latest probe. An earlier one ends with its next sign.
    latest_probe: int = 0


class Transport(Protocol):
    def open_channel(self, master: str) -> Any:
        """A channel that connects when it is first used, and closes when nothing refers to it."""

    def start_probe(self, link: Link, probe: int) -> None:
        """Asks for signs of life, and later passes each to Failover.record_sign."""

    def wake_waiters(self) -> None:
        """Failover.current or Failover.has_master has changed."""


class Failover:
    """Calls and streams that wait call `supervise`, so a client that is not used sends nothing."""

    def __init__(self, masters: Sequence[str], transport: Transport) -> None:
        self.masters = masters
        self.patience = Patience()
        self.budget = Budget()
        self.has_master = True
        self._transport = transport
        self._doubt = Doubt()
        self._search = Search(len(masters))
        # The connections of the search, the oldest first.
        self._candidates: list[Link] = []
        # Clients begin at different masters, so that they share the load.
        self.current = self._connect(random.randrange(len(masters)))

    def supervise(self, now: float, waiter: Waiter) -> None:
        """Asks the master in use for a sign of life if one is due, and searches for another while it is suspect."""
        patience = self.patience.get(now)
        self.ask(now, self.current, waiter)
        if self.current.liveness.is_suspect(now):
            self._doubt.begin(now)
            self._widen_search(now, patience)
            for candidate in self._candidates:
                self.ask(now, candidate, Waiter.STREAM)

        if self._doubt.is_outage(now) and self.has_master:
            self.has_master = False
            self._transport.wake_waiters()
            LOG.warning("no master answers and has a leader; still trying")

    def ask(self, now: float, link: Link, waiter: Waiter) -> None:
        if link.liveness.ask(now, self.patience.get(now), waiter):
            link.latest_probe += 1
            self._transport.start_probe(link, link.latest_probe)

    def is_left(self, now: float, link: Link) -> bool:
        """Whether the streams of a connection must resume on the one in use."""
        return link is not self.current and link.liveness.is_suspect(now)

    def record_sign(self, now: float, link: Link, probe: int, serves: bool, asked_at: float | None) -> bool:
        """Returns whether further signs are needed. Only a sign that is an answer has `asked_at`."""
        was_fit = link.liveness.is_fit()
        link.liveness.record_sign(now, serves)
        if serves and link in self._candidates:
            self.patience.record_move(now)
            self._switch(link, "it is silent or has no leader")

        if link is self.current:
            if asked_at is not None:
                self.patience.record_round_trip(now, now - asked_at)
            if serves:
                self._confirm()
            elif was_fit and link.liveness.is_watched(now):
                # The streams look again only when the next sign is due.
                self.supervise(now, Waiter.CALL)
        return probe == link.latest_probe and link.liveness.is_watched(now)

    def record_answer(self, now: float, link: Link, later: Sequence[Link]) -> None:
        """A master has decided a call. The client goes back to it from the master of a later attempt."""
        link.liveness.record_answer(now)
        if not link.liveness.is_fit():
            # Only a sign of life shows that it has a leader again.
            self.ask(now, link, Waiter.CALL)
            return
        if self.current in later:
            self._switch(link, "the first attempt was answered first")
        if link is self.current:
            self._confirm()

    def fail_over(self, now: float, failed: Link, reason: str) -> None:
        """Switches to the next master after a failure of this one, unless another call has done so."""
        if failed is self.current:
            self._doubt.begin(now)
            self._switch(self._connect(failed.number + 1), reason)

    def _widen_search(self, now: float, patience: float) -> None:
        """Opens another candidate if one is due. One that has not answered yet stays: further handshakes would add to an overload."""
        is_full = len(self._candidates) == self._search.width
        unfit = [candidate for candidate in self._candidates if not candidate.liveness.is_fit()]
        if (is_full and not unfit) or not self._search.advance(now, patience):
            return
        if is_full:
            self._candidates.remove(unfit[0])
        self._candidates.append(self._connect(self.current.number + self._search.opened))

    def _confirm(self) -> None:
        """The master in use serves."""
        self._end_search()
        self._doubt = Doubt()
        if not self.has_master:
            self.has_master = True
            self._transport.wake_waiters()
            LOG.info("a master serves again: %s", self.current.master)

    def _switch(self, to: Link, reason: str) -> None:
        LOG.debug("leaving the master %s for %s: %s", self.current.master, to.master, reason)
        self.current = to
        self._end_search()
        self._transport.wake_waiters()

    def _end_search(self) -> None:
        self._search = Search(len(self.masters))
        self._candidates = []

    def _connect(self, number: int) -> Link:
        master = self.masters[number % len(self.masters)]
        return Link(number, master, self._transport.open_channel(master))
