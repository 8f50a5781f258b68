"""Estimates the memory of an entity type that is not held, so that a load which ran out of room is not repeated.

An estimate that is too high could keep a type out for ever, so estimates expire. The live rows are counted again before
each attempt. The memory of expired rows no longer counts once garbage collection has moved the horizon. And the whole
estimate is discarded after ``LIFETIME_S``, since new rows may be shorter than those that were measured.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from ringward.model.snapshot import Snapshot

LIFETIME_S = 6 * 3_600.0

EXPIRED_WEIGHT = 2
"""An expired row takes about this many times the memory of a live one."""


class FormCost(NamedTuple):
    """The memory for one row in one form: as records, or packed, including the peak while packing.

    Attributes:
        min_bytes: With the shortest ids.
        usual_bytes: With UUIDs.
    """

    min_bytes: int
    usual_bytes: int


RECORDS = FormCost(150, 300)
PACKED = FormCost(50, 120)


class MemoryEstimate(NamedTuple):
    """The measured memory of a type's rows.

    Attributes:
        row_bytes: The memory of each live row.
        expired_bytes: The memory of all expired rows that were seen.
        horizon: The horizon at which the store had those expired rows.
    """

    form: FormCost
    row_bytes: float
    expired_bytes: float
    horizon: Snapshot | None

    @classmethod
    def of(
        cls, form: FormCost, size_bytes: float, *, live: int, expired: int, horizon: Snapshot | None
    ) -> MemoryEstimate:
        """Divide a measured size among the rows that took it."""
        row_bytes = size_bytes / max(1, live + EXPIRED_WEIGHT * expired)
        return cls(form, row_bytes, row_bytes * EXPIRED_WEIGHT * expired, horizon)

    def at(self, horizon: Snapshot) -> MemoryEstimate:
        """Return the estimate without the expired rows, if they may have been collected."""
        return self if horizon == self.horizon else self._replace(expired_bytes=0)

    def bytes_for(self, rows: int) -> int:
        """Return the memory that the type needs with this many live rows."""
        return round(rows * self.row_bytes + self.expired_bytes)


@dataclass(slots=True)
class MissingType:
    """An entity type that is not in memory.

    Attributes:
        estimated_at: When a load attempt first saw the estimate; None before that.
    """

    rows: int
    estimate: MemoryEstimate | None = None
    estimated_at: float | None = None

    def min_bytes(self, form: FormCost) -> int:
        """Return the least room for which a load is attempted."""
        return self._bytes(form, form.min_bytes)

    def usual_bytes(self, form: FormCost) -> int:
        """Return the room that is probably enough."""
        return self._bytes(form, form.usual_bytes)

    def review(self, *, horizon: Snapshot, now: float) -> None:
        """Discard the parts of the estimate that may no longer be true.

        Call it at the start of each load attempt.
        """
        if self.estimate is None:
            return
        if self.estimated_at is None:
            self.estimated_at = now
        if now - self.estimated_at > LIFETIME_S:
            self.estimate = self.estimated_at = None
        else:
            self.estimate = self.estimate.at(horizon)

    def _bytes(self, form: FormCost, assumed_row_bytes: int) -> int:
        if self.estimate is not None and self.estimate.form is form:
            return self.estimate.bytes_for(self.rows)
        return self.rows * assumed_row_bytes
