"""Finds the intermediate sets of a lookup, such as the subject's groups, their parent groups and their folders.

Works in rounds of listings: the new ids of a set are followed along every edge that leaves it, until no set has new
ids. A set that is more than a plain union does not accept ids that a check denies, so later sets need no revision.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence, Set

from ringward.engine.lookup.candidates import NO_IDS, CandidateSource, CandidateSources, KnownIds
from ringward.engine.lookup.reverse_expand import (
    IntermediateSet,
    Predicate,
    ReverseExpansion,
    ThroughTuples,
    TupleEdge,
    driving_leaves,
    is_plain,
)
from ringward.model.errors import LimitExceeded
from ringward.storage.reads import IdRange, Listing

MAX_IDS = 1_000_000
"""Ids in the intermediate sets of one request, at about 100 bytes each; beyond that it fails."""

_IDS_PER_READ = 10_000

ListIds = Callable[[Sequence[Listing], str, int], Awaitable[Sequence[IdRange]]]
"""``GraphReader.list_ids`` for one tenant at one snapshot: listings, beyond, about."""

Decide = Callable[[str, str, Sequence[str]], Awaitable[KnownIds]]
"""Checks an entity type, a predicate's name and ids: allowed ids are sure, those whose check fails are unsure."""


class Closure:
    """Computes the intermediate sets of one request.

    Args:
        scope: For the types that it names, the only ids to accept.
        max_ids: The most ids that all sets may have together.
    """

    def __init__(
        self,
        expansion: ReverseExpansion,
        sources: CandidateSources,
        list_ids: ListIds,
        decide: Decide,
        *,
        scope: Mapping[str, Set[str]],
        max_ids: int,
    ) -> None:
        self._definitions = expansion.intermediate
        self._sources = sources
        self._list_ids = list_ids
        self._decide = decide
        self._scope = scope
        self._max_ids = max_ids
        self._found = {predicate: KnownIds() for predicate in self._definitions}
        self._denied: dict[Predicate, set[str]] = {predicate: set() for predicate in self._definitions}
        # For each set, the sets that its ids lead to: through an edge, or with None as the same ids.
        self._successors: dict[Predicate, list[tuple[Predicate, TupleEdge | None]]] = {
            predicate: [] for predicate in self._definitions
        }
        self._initial: dict[Predicate, list[CandidateSource]] = {}
        for predicate, expression in self._definitions.items():
            for leaf in driving_leaves(expression):
                match leaf:
                    case ThroughTuples(edges):
                        for edge in edges:
                            self._connect(predicate, edge)
                    case IntermediateSet(other):
                        self._successors[other].append((predicate, None))
                    case _:
                        self._initial.setdefault(predicate, []).append(sources.of(leaf, {}))

    async def sets(self) -> Mapping[Predicate, KnownIds]:
        """Compute and return all sets.

        Raises what listing and checking raise, and LimitExceeded.
        """
        new = await self._add_all(self._initial)
        while new:
            sources: dict[Predicate, list[CandidateSource]] = {}
            for predicate, ids in new.items():
                for following, edge in self._successors[predicate]:
                    if edge is None:
                        source = CandidateSource(given_sure=ids.sure, given_unsure=ids.unsure)
                    else:
                        source = self._sources.of_edge(edge, ids)
                    sources.setdefault(following, []).append(source)
            new = await self._add_all(sources)
        return self._found

    def _connect(self, predicate: Predicate, edge: TupleEdge) -> None:
        if edge.source is not None:
            self._successors[edge.source].append((predicate, edge))
        else:
            from_subject = self._sources.of(ThroughTuples((edge,)), {})
            self._initial.setdefault(predicate, []).append(from_subject)

    async def _add_all(self, sources: Mapping[Predicate, Sequence[CandidateSource]]) -> dict[Predicate, KnownIds]:
        """Add the ids of the sources to their sets, and return the new ids of each set that has any."""
        # List the sources of all sets together, so that they share the reads of this round.
        listings = [
            (predicate, listing, is_sure)
            for predicate, of_predicate in sources.items()
            for source in of_predicate
            for is_sure, part in ((True, source.sure), (False, source.unsure))
            for listing in part
        ]
        listed = await list_whole(self._list_ids, [listing for _, listing, _ in listings], self._limit)
        candidates = {predicate: KnownIds() for predicate in sources}
        for (predicate, _, is_sure), ids in zip(listings, listed, strict=True):
            (candidates[predicate].sure if is_sure else candidates[predicate].unsure).update(ids)
        new = {}
        for predicate, found in candidates.items():
            for source in sources[predicate]:
                found.sure |= source.given_sure
                found.unsure |= source.given_unsure
                found.sure -= source.doubted
            added = await self._add(predicate, found)
            if added.sure or added.unsure:
                new[predicate] = added
        return new

    async def _add(self, predicate: Predicate, candidates: KnownIds) -> KnownIds:
        """Add ids to one set, and return the new ones."""
        known = self._found[predicate]
        kind, name = predicate
        in_scope = self._scope.get(kind)
        if in_scope is not None:
            candidates.sure &= in_scope
            candidates.unsure &= in_scope
        # In a plain union, the sources alone decide. For an intersection, exclusion or rule they only give candidates,
        # which are checked once.
        if is_plain(self._definitions[predicate]):
            new = KnownIds(
                candidates.sure - known.sure, candidates.unsure - candidates.sure - known.sure - known.unsure
            )
        else:
            open_ids = (candidates.sure | candidates.unsure) - known.sure - known.unsure - self._denied[predicate]
            new = await self._decide(kind, name, sorted(open_ids))
            self._denied[predicate] |= open_ids - new.sure - new.unsure
        known.unsure -= new.sure
        known.sure |= new.sure
        known.unsure |= new.unsure
        self._limit(sum(len(ids.sure) + len(ids.unsure) for ids in self._found.values()))
        return new

    def _limit(self, ids: int) -> None:
        if ids > self._max_ids:
            raise LimitExceeded(f"the lookup passes more than {self._max_ids} entities")


async def list_whole(list_ids: ListIds, listings: Sequence[Listing], limit: Callable[[int], None]) -> list[Set[str]]:
    """Return all ids of each listing.

    Args:
        limit: Called after each round of reads with the length of the longest list so far. It may raise.
    """
    found: list[set[str]] = [set() for _ in listings]
    beyond = dict.fromkeys(range(len(listings)), "")
    while beyond:
        following: dict[int, str] = {}
        for start, numbers in _by_start(beyond):
            ranges = await list_ids([listings[number] for number in numbers], start, _IDS_PER_READ)
            for number, part in zip(numbers, ranges, strict=True):
                found[number].update(part.ids)
                if part.through is not None:
                    following[number] = part.through
        beyond = following
        limit(max(map(len, found)))
    return [ids or NO_IDS for ids in found]


def _by_start(beyond: Mapping[int, str]) -> Iterable[tuple[str, list[int]]]:
    """Group the listings by the id from which they continue, so that each group takes one read."""
    together: dict[str, list[int]] = {}
    for number, start in beyond.items():
        together.setdefault(start, []).append(number)
    return together.items()
