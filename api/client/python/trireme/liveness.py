"""When a master is asked for a sign of life, when it is suspect, and how many calls may be repeated.

No clock, thread or I/O: times are monotonic seconds that the caller passes in. Go and Rust have the same rules.
"""

from __future__ import annotations

import math
from enum import Enum, auto

NEVER = math.inf
# How often a master repeats its sign of life.
BEAT_SECONDS = 1.0
# Above TCP's first retransmission, which takes 200 ms.
PATIENCE_MIN_SECONDS = 0.25
# After this, pings close a silent connection anyway.
PATIENCE_MAX_SECONDS = 5.0
# One slow answer must not delay the failovers of the next minute.
PATIENCE_HALF_LIFE_SECONDS = 5.0
# The patience in round trips: room for one lost packet.
ROUND_TRIPS = 3
# A master that has been suspect for this many times the patience is lost, not slow.
LOST_AFTER = 2
# How long after its last use a sign of life is kept, and a doubt counts: several beats.
INTEREST_SECONDS = 3.0
# Without a master for this long, the client has an outage. A failover takes less.
OUTAGE_SECONDS = 2.0
# The longest pause between the connections of a search, so that an outage causes few handshakes.
SEARCH_PAUSE_MAX_SECONDS = 4.0
# A search keeps at least this many connections: a load balancer may lead some to a silent master.
CANDIDATES_MIN = 3
# The calls that pay for one repetition.
CALLS_PER_REPETITION = 10
# The credit of a new client, and the most that calls save up: one and ten repetitions for each of ten threads.
CREDIT_AT_START = 10 * CALLS_PER_REPETITION
CREDIT_MAX = 100 * CALLS_PER_REPETITION


class Waiter(Enum):
    # Asks for a sign of life after half the patience.
    CALL = auto()
    # A watch or a list. It relies on the signs that the master repeats by itself.
    STREAM = auto()


class Patience:
    """How long a sign of life may take. It follows the slowest recent round trip."""

    def __init__(self) -> None:
        self._peak = 0.0
        self._at = -NEVER

    def get(self, now: float) -> float:
        return max(self._peak * math.pow(0.5, (now - self._at) / PATIENCE_HALF_LIFE_SECONDS), PATIENCE_MIN_SECONDS)

    def record_round_trip(self, now: float, seconds: float) -> None:
        self._raise(now, seconds * ROUND_TRIPS)

    def record_move(self, now: float) -> None:
        """The master may only have been slow, and a list that starts again and again never ends."""
        self._raise(now, self.get(now) * 2)

    def _raise(self, now: float, to: float) -> None:
        self._peak = min(max(self.get(now), to), PATIENCE_MAX_SECONDS)
        self._at = now


class Liveness:
    """The signs of life of one connection."""

    def __init__(self) -> None:
        self._heard_at = -NEVER
        # The start of the silence since a sign was asked for.
        self._asked_at = NEVER
        # The patience at the last question. A move doubles the client's, and must not clear the master that was left.
        self._patience = PATIENCE_MIN_SECONDS
        # Since when the master says that it has no leader, or cannot be reached.
        self._unfit_since = NEVER
        # When a stream last waited on this connection.
        self._watched_at = -NEVER

    def ask(self, now: float, patience: float, waiter: Waiter) -> bool:
        """Whether to ask for a sign now. If so, it counts as asked."""
        if waiter == Waiter.STREAM:
            self._watched_at = now
        quiet = patience / 2 if waiter == Waiter.CALL else BEAT_SECONDS + patience
        is_due = self._asked_at == NEVER and now >= self._heard_at + quiet
        if is_due:
            self._asked_at = now
            self._patience = patience
        return is_due

    def next_check(self, now: float, patience: float) -> float:
        """When a stream must look at the connection again."""
        if self._asked_at != NEVER or not self.is_fit():
            return now + PATIENCE_MIN_SECONDS / 2
        return min(self._heard_at + BEAT_SECONDS + patience, now + INTEREST_SECONDS / 2)

    def record_sign(self, now: float, serves: bool) -> None:
        self._heard_at = now
        self._asked_at = NEVER
        self._unfit_since = NEVER if serves else min(self._unfit_since, now)

    def record_answer(self, now: float) -> None:
        """The answer to a call ends a silence, but does not tell whether the master has a leader."""
        self._asked_at = max(self._asked_at, now)

    def is_fit(self) -> bool:
        return self._unfit_since == NEVER

    def is_watched(self, now: float) -> bool:
        return now < self._watched_at + INTEREST_SECONDS

    def is_suspect(self, now: float) -> bool:
        return now >= min(self._unfit_since, self._asked_at + self._patience)

    def is_lost(self, now: float) -> bool:
        return self.is_suspect(now - self._patience * LOST_AFTER)


class Search:
    """The pace of the search for another master, while the one in use is suspect."""

    def __init__(self, masters: int) -> None:
        # How many connections it keeps.
        self.width = max(masters, CANDIDATES_MIN)
        # The last connection leads so many places after the suspect master.
        self.opened = 0
        self._next_at = -NEVER

    def advance(self, now: float, patience: float) -> bool:
        """Whether another connection is due."""
        if now < self._next_at:
            return False
        self.opened += 1
        rounds = min(self.opened // self.width, 4)
        self._next_at = now + min(patience * (1 << rounds), SEARCH_PAUSE_MAX_SECONDS)
        return True


class Budget:
    """The credit for repetitions, which keeps them from adding to an overload."""

    def __init__(self) -> None:
        self._credit = CREDIT_AT_START

    def record_call(self) -> None:
        self._credit = min(self._credit + 1, CREDIT_MAX)

    def spend(self) -> bool:
        """Pays for a repetition, if it can."""
        can_pay = self._credit >= CALLS_PER_REPETITION
        if can_pay:
            self._credit -= CALLS_PER_REPETITION
        return can_pay


class Doubt:
    """How long the client has been without a master that serves."""

    def __init__(self) -> None:
        self._since = NEVER
        self._checked_at = -NEVER

    def begin(self, now: float) -> None:
        self._since = min(self._since, now)

    def is_outage(self, now: float) -> bool:
        """Whether the doubt has become an outage. Time in which nothing waited does not count."""
        if now >= self._checked_at + INTEREST_SECONDS:
            self._since = max(self._since, now)
        self._checked_at = now
        return now >= self._since + OUTAGE_SECONDS
