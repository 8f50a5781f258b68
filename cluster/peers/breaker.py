"""Implements the circuit breaker of a peer, without clock or I/O.

    CLOSED ── broke, failed ──▸ OPEN ── the stream is open again ──▸ HALF_OPEN ── an answer in time ──▸ CLOSED
                                 ▴                                       │
                                 └───────────── broke, failed ───────────┘

While it is OPEN no calls are sent, so none waits, and ``Peer`` reopens the stream with exponential backoff. HALF_OPEN
lets one call through at a time.

A failed call opens the breaker at once if the peer is *silent*: nothing has been received from it for longer than a
busy node would take. If the peer still responds, the call may just have been a hard question. Then each failure is a
*strike*, answers in time cancel strikes out, and it takes several to open the breaker.

A peer that answers, but stalls repeatedly or is overloaded, keeps its stream. ``Avoidance`` decides for how long it
gets no calls.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from math import inf

from ringward.model.backoff import Backoff

# For ``Avoidance``.
_PAUSES = Backoff(1.0, 16.0)
_TRIAL_S = 1.0  # after a pause, the peer gets one call at a time for this long
_REMEMBERED_S = 3.0  # a peer that is slow again within this time is slow "twice in a row"


@dataclass(frozen=True, slots=True)
class BreakerSettings:
    """When a breaker opens, and for how long.

    Attributes:
        silence_s: A failed call opens the breaker if the peer has been silent for this long. A shorter time finds dead
            peers sooner, but mistakes a node that pauses for dead.
        strikes: The number of failed calls that open the breaker if the peer is not silent.
        answers_per_strike: The number of answers in time that cancel one strike.
        first_pause_s: The first pause between attempts to open the stream. It doubles until a call is answered in time.
        max_pause_s: The longest such pause.
    """

    silence_s: float = 0.1
    strikes: int = 5
    answers_per_strike: int = 10
    first_pause_s: float = 0.25
    max_pause_s: float = 10.0


class BreakerState(Enum):
    """Whether calls are sent to a peer: all, none, or one trial call at a time."""

    CLOSED = "closed"
    OPEN = "open"
    HALF_OPEN = "half-open"


class Breaker:
    """The circuit breaker of one peer.

    Report the outcome of each call that ``admit`` lets through, with ``answered``, ``failed`` or ``release``.
    """

    def __init__(self, settings: BreakerSettings) -> None:
        self._settings = settings
        self._strikes = 0.0
        self._attempts = 0  # how often it has opened since the last answer; sets the backoff
        self._has_trial_call = False
        self.state = BreakerState.CLOSED

    def __repr__(self) -> str:
        return f"<Breaker {self.state.value}>"

    @property
    def pause_s(self) -> float:
        """How long to wait, while OPEN, before reopening the stream."""
        return Backoff(self._settings.first_pause_s, self._settings.max_pause_s).pause_s(self._attempts - 1)

    def admit(self) -> bool:
        """Return whether a call may be sent now; while HALF_OPEN, that call becomes the trial."""
        if self.state is BreakerState.HALF_OPEN and not self._has_trial_call:
            self._has_trial_call = True
            return True
        return self.state is BreakerState.CLOSED

    def answered(self) -> None:
        """Record a call that was answered in time."""
        self.state = BreakerState.CLOSED
        self._attempts = 0
        self._strikes = max(0.0, self._strikes - 1 / self._settings.answers_per_strike)

    def failed(self, *, silent_s: float) -> bool:
        """Record a call that failed or timed out, and return whether that opens the breaker.

        Args:
            silent_s: How long the peer has been silent while calls were in flight.
        """
        if self.state is BreakerState.OPEN:
            return False
        self._has_trial_call = False
        self._strikes += 1
        opens = silent_s >= self._settings.silence_s or self._strikes >= self._settings.strikes
        if opens:
            self.broke()
        return opens

    def release(self) -> None:
        """Record a call whose end says nothing about the peer's health, such as a cancelled one."""
        self._has_trial_call = False

    def broke(self) -> None:
        """Open the breaker, because the stream broke, could not be opened, or was abandoned."""
        self.state = BreakerState.OPEN
        self._attempts += 1
        self._strikes = 0.0
        self._has_trial_call = False

    def reopened(self) -> None:
        """Record that the stream is open, which moves an OPEN breaker to HALF_OPEN."""
        if self.state is BreakerState.OPEN:
            self.state = BreakerState.HALF_OPEN


class Avoidance:
    """Keeps calls away from a peer that was slow twice in a row, since a single stall says little.

    First the peer gets no call until ``pause_until_s``, and then one at a time until ``trial_until_s``. If it is slow
    again, the next pause is twice as long.
    """

    def __init__(self) -> None:
        self.pause_until_s = self.trial_until_s = self._slow_at_s = -inf
        self._pauses = 0

    def avoids(self, now_s: float, in_flight: int) -> bool:
        """Return whether a call should be answered without the peer."""
        return now_s < (self.trial_until_s if in_flight else self.pause_until_s)

    def was_slow(self, now_s: float) -> bool:
        """Record that the peer was slow, and return whether that begins its first pause."""
        # No calls are sent during a pause, so this is about one from before it, and must not lengthen it.
        if now_s < self.pause_until_s:
            return False
        # Measure from the end of the last trial if that is later, or every long pause would reset the backoff.
        before_s = max(self._slow_at_s, self.trial_until_s)
        self._slow_at_s = now_s
        if now_s - before_s > _REMEMBERED_S:
            self._pauses = 0
            return False
        self.pause_until_s = now_s + _PAUSES.pause_s(self._pauses)
        self.trial_until_s = self.pause_until_s + _TRIAL_S
        self._pauses += 1
        return self._pauses == 1
