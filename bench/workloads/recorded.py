"""Holds a user's own checks, and repeats them in their order."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import count

from ringward.bench.operations import Check
from ringward.convert import context_from_proto
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.ringward.v1.insight_pb2 import Decision

_SAMPLE = 20
_MAX_DECODED = 1_024


class RecordedChecks:
    """An ``OperationSource`` of given checks, which keeps each different one once, serialized.

    Args:
        records: Of each, only the question, its context and its depth are kept.
    """

    def __init__(self, records: Iterable[Decision]) -> None:
        numbers: dict[bytes, int] = {}
        self._order = array("I", (numbers.setdefault(_serialized(record), len(numbers)) for record in records))
        self._different = list(numbers)

    def __len__(self) -> int:
        return len(self._order)

    def __str__(self) -> str:
        return f"{len(self)}, of which {self.different} are different"

    @property
    def different(self) -> int:
        """The number of different checks."""
        return len(self._different)

    def warm_up(self) -> Iterator[Check]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Check]:
        """Yield this process's share of the checks, starting over after the last one."""
        check = lru_cache(_MAX_DECODED)(self._check)
        return (check(self._order[place % len(self)]) for place in count(process, processes))

    def sample(self) -> Iterator[Check]:
        """Yield the first different checks."""
        return map(self._check, range(min(_SAMPLE, len(self._different))))

    def _check(self, number: int) -> Check:
        return check_of(Decision.FromString(self._different[number]), number)


def check_of(record: Decision, number: int | None = None) -> Check:
    """Return the check that a record describes, or raise InvalidRequest."""
    entity = EntityRef.parse(record.entity)
    question = Question(entity, record.permission, SubjectRef.parse(record.subject), tuple(record.arguments))
    return Check(question, context=context_from_proto(record.context), depth=record.depth, number=number)


def _serialized(record: Decision) -> bytes:
    kept = Decision(
        entity=record.entity,
        permission=record.permission,
        subject=record.subject,
        arguments=record.arguments,
        context=record.context,
        depth=record.depth,
    )
    # Equal contexts must give equal bytes, whatever the order of their keys.
    return kept.SerializeToString(deterministic=True)
