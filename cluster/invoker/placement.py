"""Decides which node owns a question.

The subject decides, so that a question and all its sub-checks have one owner. If a subject is asked about so often that
its questions are divided (``subject_spread.py``), the entity decides which part a question belongs to, so that equal
questions still meet. Each part has a place of its own on the ring; the first one keeps that of the subject. Twice as
many parts leave half of the questions where they are, and a change of members moves no more than for other keys.
"""

from __future__ import annotations

from typing import Protocol

from ringward.cluster.hashring.ring import Ring, position_of
from ringward.cluster.invoker.subject_spread import SubjectSpread
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef


def routing_key(tenant: str, subject: SubjectRef) -> bytes:
    """The key that decides the owner of a question: the subject alone, so that its sub-checks have the same owner."""
    return "\0".join((tenant, *subject)).encode(errors="surrogatepass")


class RingSource(Protocol):
    """Knows the members of the cluster."""

    @property
    def ring(self) -> Ring:
        """The ring at present, replaced as a whole when it changes."""


class Placement:
    """Places questions on the members of a ring. spread: which subjects are divided, by what this node is asked."""

    def __init__(self, rings: RingSource, spread: SubjectSpread | None = None) -> None:
        self._rings = rings
        self._spread = SubjectSpread() if spread is None else spread

    def place(self, tenant: str, question: Question) -> str:
        """Count a caller's question, and return the address of its owner."""
        ring = self._rings.ring
        subject = routing_key(tenant, question.subject)
        owner = ring.owner(subject)
        parts = self._spread.count(subject, ring.fair_share(owner))
        return owner if parts == 1 else _owner_of_part(ring, subject, _part_of(question.entity, parts))

    def owner(self, tenant: str, question: Question, ring: Ring) -> str:
        """The address of the member of a ring that owns a question."""
        return self._owner(routing_key(tenant, question.subject), question.entity, ring)

    def _owner(self, subject: bytes, entity: EntityRef, ring: Ring) -> str:
        return _owner_of_part(ring, subject, _part_of(entity, self._parts(subject, ring)))

    def _parts(self, subject: bytes, ring: Ring) -> int:
        return self._spread.parts(subject, ring.fair_share(ring.owner(subject)))


def _part_of(entity: EntityRef, parts: int) -> int:
    return position_of("\0".join(entity).encode(errors="surrogatepass")) % parts if parts > 1 else 0


def _owner_of_part(ring: Ring, subject: bytes, part: int) -> str:
    return ring.owner(b"%b\0%d" % (subject, part) if part else subject)
