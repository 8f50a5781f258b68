"""Merges sorted runs of ids into one list, reading only as much of each run as is needed.

An index gives the ids for one key in order; a list may need many keys, such as the entities that any of a thousand
groups can view. Every run is read a little at first. The runs that lag behind the others are read further, in growing
portions. So part of a list costs one short read of each run and little more than its own length, whether a few runs are
long or many are short. The stores read the runs; this module says which to read, and how far.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import compress
from typing import NamedTuple

from ringward.storage.reads import (
    EntitiesHolding,
    IdRange,
    KnownEntities,
    KnownSubjects,
    Listing,
    SubjectsHeld,
    WithAttribute,
    WithSeveral,
)

_MIN_PORTION = 4


class RunQuery(NamedTuple):
    """A statement that reads runs, and the values of its four parameters that all runs of a list share."""

    statement: str
    shared: tuple[str, str, str, str]


class SortedRun[Q]:
    """A sorted source of ids.

    Attributes:
        query: The statement that reads the run.
        key: The parameter that selects this run among those of the query.
        last: The id up to which the run has been read.
    """

    __slots__ = ("is_done", "key", "last", "query")

    def __init__(self, query: Q, key: str, beyond: str) -> None:
        self.query = query
        self.key = key
        self.last = beyond
        self.is_done = False


class ListStatements(NamedTuple):
    """The statements of a store, one for each kind of run.

    The comments name the shared parameters, and after a semicolon the key.
    """

    entities_holding: str  # subject type, subject relation, entity type, relation; subject id
    subjects_held: str  # entity type, relation, subject type, subject relation; entity id
    with_attribute: str  # entity type; name of the attribute
    with_true: str  # entity type, "true"; name of the attribute
    entities_in_tuples: str  # key: entity type
    entities_in_attributes: str  # key: entity type
    subjects_in_tuples: str  # key: subject type
    known_subjects: str  # subject relation; subject type
    with_several: str  # relation, subject type, subject relation; entity type

    def runs_of(self, listing: Listing, beyond: str) -> list[SortedRun[RunQuery]]:
        """Return the runs that make up a list, each to be read after the id ``beyond``."""
        match listing:
            case EntitiesHolding(entity_type, relation, subject_type, subject_relation, subject_ids):
                query = RunQuery(self.entities_holding, (subject_type, subject_relation, entity_type, relation))
                return [SortedRun(query, subject_id, beyond) for subject_id in subject_ids]
            case SubjectsHeld(entity_type, entity_id, relation, subject_type, subject_relation):
                query = RunQuery(self.subjects_held, (entity_type, relation, subject_type, subject_relation))
                return [SortedRun(query, entity_id, beyond)]
            case WithAttribute(entity_type, name, is_true):
                query = RunQuery(
                    self.with_true if is_true else self.with_attribute,
                    (entity_type, "true" if is_true else "", "", ""),
                )
                return [SortedRun(query, name, beyond)]
            case KnownEntities(entity_type):
                statements = (self.entities_in_tuples, self.entities_in_attributes, self.subjects_in_tuples)
                return [SortedRun(RunQuery(text, ("", "", "", "")), entity_type, beyond) for text in statements]
            case KnownSubjects(subject_type, subject_relation):
                query = RunQuery(self.known_subjects, (subject_relation, "", "", ""))
                return [SortedRun(query, subject_type, beyond)]
            case WithSeveral(entity_type, relation, subject_type, subject_relation):
                query = RunQuery(self.with_several, (relation, subject_type, subject_relation, ""))
                return [SortedRun(query, entity_type, beyond)]


class Merge[Q]:
    """Merges runs into a list of about ``about`` ids.

    In each round, the caller reads ``portion`` ids of each pending run, passes them to ``add``, and calls
    ``end_round``.

    Args:
        max_portion: The most ids to read of a run in one round.
        first: The same for the first round, if given. Values below ``_MIN_PORTION`` count as that.

    Attributes:
        pending: The runs to read next, each from its ``last`` on. The merge is finished when this is empty.
    """

    def __init__(self, runs: Sequence[SortedRun[Q]], about: int, *, max_portion: int, first: int | None = None) -> None:
        self._open = list(runs)
        self._about = about
        self._max_portion = min(max_portion, about + 1)
        # The portion before ``max_portion`` caps it. The first round reads at most about twice ``about`` ids of all
        # runs together.
        self._uncapped_portion = max(_MIN_PORTION, min(first or max_portion, 2 * about // max(1, len(runs))))
        self._ids: set[str] = set()
        self._bound: str | None = None  # the id up to which the list is wanted, once there are enough
        self.pending: Sequence[SortedRun[Q]] = self._open

    @property
    def portion(self) -> int:
        """How many ids to read of each run in this round."""
        return min(self._uncapped_portion, self._max_portion)

    def add(
        self,
        runs: Sequence[SortedRun[Q]],
        places: Sequence[int],
        ids: Sequence[str],
        counts: Sequence[bool] | None = None,
    ) -> None:
        """Add the ids that were read from some runs.

        A run that returned less than a portion is at its end.

        Args:
            places: For each id, the place of its run in ``runs``, counted from 1.
            counts: For each id, whether it belongs to the list; None if all do. An id that doesn't still advances its
                run.
        """
        portion = self.portion
        self._ids.update(ids if counts is None else compress(ids, counts))
        # The runs that returned a whole portion may have more. Find the highest id of each, to continue after it.
        full = {place: "" for place, rows in Counter(places).items() if rows >= portion}
        if full:
            for place, found in zip(places, ids, strict=True):
                if place in full and found > full[place]:
                    full[place] = found
        for place, run in enumerate(runs, 1):
            if place in full:
                run.last = full[place]
            else:
                run.is_done = True

    def end_round(self) -> None:
        """Update ``pending`` after all of its runs were read."""
        self._uncapped_portion *= 4
        self._open = [run for run in self._open if not run.is_done]
        if self._open and len(self._ids) >= self._about:
            self._bound = sorted(self._ids)[self._about - 1]
        # A run that was read up to the bound cannot add an id below it.
        self.pending = [run for run in self._open if self._bound is None or run.last < self._bound]

    def result(self) -> IdRange:
        """Return the merged ids, once nothing is pending."""
        if not self._open or self._bound is None:
            return IdRange(sorted(self._ids), None)
        bound = self._bound
        return IdRange(sorted(found for found in self._ids if found <= bound), bound)
