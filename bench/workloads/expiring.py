"""Generates the document store's data, doubled by additional grants that may expire in the course of an hour."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain, islice

from ringward.bench.operations import BATCH, Write
from ringward.bench.workloads.drive import DriveData
from ringward.model.tuples import RelationTuple

_SPREAD_S = 3600


@dataclass(frozen=True, slots=True)
class ExpiringData:
    """The document store, plus grants to users who are never checked, so that no answer changes.

    Attributes:
        expires: Whether the grants expire. False stores them permanently.
    """

    drive: DriveData
    expires: bool

    @property
    def schema(self) -> str:
        """The schema, in Ringward's language."""
        return self.drive.schema

    @property
    def tenants(self) -> int:
        """The number of tenants, which is always 1."""
        return 1

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the tuples of the document store, then the grants."""
        return chain(self.drive.tuples(), self._grants())

    def writes(self) -> Iterator[Write]:
        """Generate the writes that store all data, with the expiry times of each write spread over the hour."""
        rng = random.Random(self.drive.seed)
        for rows, expires in ((self.drive.tuples(), False), (self._grants(), self.expires)):
            while batch := tuple(islice(rows, BATCH)):
                yield Write(batch, lasts_s=tuple(rng.randint(1, _SPREAD_S) for _ in batch if expires))

    def _grants(self) -> Iterator[RelationTuple]:
        """Yield the grants; as with the other tuples, one in ten is about a group and one in ten about a folder."""
        data = self.drive
        rng = random.Random(self.drive.seed)
        places = (
            ("group", "member", data.groups),
            ("folder", "viewer", data.folders),
            ("document", "viewer", data.documents),
        )
        for number, (kind, relation, count) in enumerate(rng.choices(places, (1, 1, 8), k=data.size)):
            yield RelationTuple(kind, f"{kind[0]}{rng.randrange(count)}", relation, "user", f"guest{number}")
