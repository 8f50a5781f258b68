"""Evaluates the expression of a lookup over windows of ids: which are allowed for certain, and which need a check.

The *driving* leaves together contain the whole set: in ``viewer not banned``, that is ``viewer``. They are listed from
where the last window ended, and their ids are the candidates. The other leaves only test these candidates.

The cost of a leaf is its number of *lists*. A listing for 50 groups looks into 50 lists in the store, one per group.
A testing leaf with few lists is read together with the driving ones, and the rest once the number of candidates is
known. A leaf whose lists are too long or too many for the candidates stays unknown, as does every rule. Set algebra
then shows which candidates depend on it and need a check.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import NamedTuple

from ringward.engine.lookup.candidates import NO_IDS, CandidateSource
from ringward.engine.lookup.closure import ListIds
from ringward.engine.lookup.paging import Window
from ringward.engine.lookup.reverse_expand import (
    DifferenceOfSets,
    Expression,
    IntersectionOfSets,
    SetLeaf,
    UnionOfSets,
    WhereRule,
    all_leaves,
    driving_leaves,
)
from ringward.model.turns import give_way
from ringward.storage.reads import EntitiesHolding, IdRange, Listing

# The size of a window, in candidates; see Windows.following.
_MIN_WINDOW = 64
_MAX_WINDOW = 1000  # for few lists
_CANDIDATES_PER_LIST = 4  # for many lists, up to _MANY_CANDIDATES
_MANY_CANDIDATES = 8000
# A testing leaf is read only if it has at most this many lists per candidate, plus _FEW_LISTS.
_LISTS_PER_CANDIDATE = 8
_FEW_LISTS = 64
# Each of its listings is read up to about this many ids per candidate, plus _FEW_IDS.
_IDS_PER_CANDIDATE = 4
_FEW_IDS = 64


class Windows:
    """Windows over the set of one expression.

    Args:
        scope: The only ids to consider; None for all.
        is_restricted: Whether the sources have only some of the ids. Then they show which ids are in a set, but never
            which are not.
        traversed: The number of ids in the intermediate sets.
    """

    def __init__(
        self,
        goal: Expression,
        sources: Mapping[SetLeaf, CandidateSource],
        list_ids: ListIds,
        *,
        scope: Set[str] | None,
        is_restricted: bool,
        traversed: int,
    ) -> None:
        self._traversed = traversed
        self._goal = goal
        self._list_ids = list_ids
        self._scope = scope
        self._is_restricted = is_restricted
        self._sources = sources
        self._driving = tuple(driving_leaves(goal))
        self._bounding = self._driving  # a window ends where the first of their lists ends
        self._testing = tuple(leaf for leaf in all_leaves(goal) if leaf not in self._driving and not is_restricted)
        # These testing leaves are cheap enough to be read with the driving ones, before there are any candidates.
        self._read_with_driving = self._affordable(self._testing, candidates=0)
        self._first_read = _Lists(sources, (*self._driving, *self._read_with_driving))
        driving = [sources[leaf] for leaf in self._driving]
        self._given = sorted(NO_IDS.union(*(source.given_sure | source.given_unsure for source in driving)))

    def list_all_leaves(self) -> bool:
        """List every leaf but rules from now on, whatever it costs, and return whether that changes anything."""
        before = self._bounding
        self._read_with_driving = [leaf for leaf in self._testing if not isinstance(leaf, WhereRule)]
        self._bounding = (*self._driving, *self._read_with_driving)
        self._first_read = _Lists(self._sources, self._bounding)
        return self._bounding != before

    async def following(self, beyond: str, about: int) -> Window:
        """Return the window after an id, with about ``about`` candidates unless that is too few or too many.

        Every window looks into every list, so it should have some candidates for each. It may also be as large as the
        intermediate sets, which a page has to find again for a new window.
        """
        for_all_lists = min(_CANDIDATES_PER_LIST * self._first_read.lists, _MANY_CANDIDATES)
        max_size = max(self._first_read.lists, for_all_lists, self._traversed, _MAX_WINDOW)
        about = min(max(about, _MIN_WINDOW), max_size)
        listed = await self._listed(self._first_read, beyond, about)
        start = bisect_right(self._given, beyond)
        given = self._given[start : start + about]
        # The driving leaves give the candidates, but only up to where the first list is cut off: beyond that, some may
        # be missing.
        driven = [part for leaf in self._driving for part in (*listed[leaf].sure, *listed[leaf].unsure)]
        bounding = [part for leaf in self._bounding for part in (*listed[leaf].sure, *listed[leaf].unsure)]
        ends = [part.through for part in bounding if part.through is not None]
        if start + about < len(self._given):
            ends.append(given[-1])
        through = min(ends, default=None)
        candidates = set(given).union(*(part.ids for part in driven))
        if through is not None:
            candidates = {one for one in candidates if one <= through}
        if self._scope is not None:
            candidates &= self._scope
        if not candidates:
            return Window((), NO_IDS, beyond, through)
        last = max(candidates)
        # Now that the number of candidates is known, list the other leaves, and again those whose lists ended too
        # early.
        short = [leaf for leaf in self._read_with_driving if not listed[leaf].reaches(last)]
        open_leaves = [leaf for leaf in self._testing if leaf in short or leaf not in listed]
        listed |= await self._tested(open_leaves, candidates, beyond)
        await give_way()
        certain, possible = self._evaluate(listed, candidates)
        await give_way()
        return Window(sorted(possible), possible - certain, beyond, through)

    def _evaluate(self, listed: Mapping[SetLeaf, _Listed], candidates: set[str]) -> _CandidateBounds:
        known = {leaf: _bounds(self._sources[leaf], found, candidates) for leaf, found in listed.items()}
        evaluation = _WindowEvaluation(known, candidates, is_restricted=self._is_restricted)
        return evaluation.of(self._goal)

    async def _tested(self, testing: Iterable[SetLeaf], candidates: Set[str], beyond: str) -> dict[SetLeaf, _Listed]:
        affordable = self._affordable(testing, len(candidates))
        about = _IDS_PER_CANDIDATE * len(candidates) + _FEW_IDS
        return await self._listed(_Lists(self._sources, affordable), beyond, about)

    def _affordable(self, testing: Iterable[SetLeaf], candidates: int) -> list[SetLeaf]:
        """Return the leaves whose lists are few enough to be worth reading for this many candidates."""
        max_lists = _LISTS_PER_CANDIDATE * candidates + _FEW_LISTS
        return [
            leaf for leaf in testing if not isinstance(leaf, WhereRule) and _lists_of(self._sources[leaf]) <= max_lists
        ]

    async def _listed(self, lists: _Lists, beyond: str, about: int) -> dict[SetLeaf, _Listed]:
        listings = lists.parts.listings
        return lists.by_leaf(await self._list_ids(listings, beyond, about) if listings else ())


class GivenWindows:
    """Windows of a fixed size over ids that are known without listing.

    Args:
        unsure: The ids that need a check.
    """

    def __init__(self, ids: Iterable[str], *, unsure: Set[str], size: int) -> None:
        self._ids = sorted(ids)
        self._unsure = unsure
        self._size = size

    async def following(self, beyond: str, _about: int) -> Window:
        """Return the window after an id."""
        start = bisect_right(self._ids, beyond)
        ids = self._ids[start : start + self._size]
        through = ids[-1] if start + self._size < len(self._ids) else None
        return Window(ids, self._unsure & set(ids) if self._unsure else NO_IDS, beyond, through)


class _Listed(NamedTuple):
    """What was listed for a leaf."""

    sure: Sequence[IdRange]
    unsure: Sequence[IdRange]

    def reaches(self, last: str) -> bool:
        """Return whether all lists are complete up to an id."""
        return all(part.through is None or part.through >= last for part in (*self.sure, *self.unsure))


class _Lists:
    """The lists of some leaves, read together.

    Attributes:
        lists: The number of lists that the store looks into.
    """

    def __init__(self, sources: Mapping[SetLeaf, CandidateSource], of: Sequence[SetLeaf]) -> None:
        self._sources = {leaf: sources[leaf] for leaf in of}
        self.parts = disjoint(
            [listing for source in self._sources.values() for part in (source.sure, source.unsure) for listing in part]
        )
        self.lists = sum(map(_size_of, self.parts.listings))

    def by_leaf(self, ranges: Sequence[IdRange]) -> dict[SetLeaf, _Listed]:
        """Group the results, which are in the order of ``parts.listings``, by leaf."""
        numbers = iter(self.parts.numbers)
        return {
            leaf: _Listed(
                [ranges[number] for _ in source.sure for number in next(numbers)],
                [ranges[number] for _ in source.unsure for number in next(numbers)],
            )
            for leaf, source in self._sources.items()
        }


def _lists_of(source: CandidateSource) -> int:
    return sum(_size_of(listing) for listing in (*source.sure, *source.unsure))


def _size_of(listing: Listing) -> int:
    """Return how many lists the store looks into for a listing, which is the cost of a short window."""
    return len(listing.subject_ids) if isinstance(listing, EntitiesHolding) else 1


class DisjointListings(NamedTuple):
    """Listings without common subjects.

    Attributes:
        numbers: For each original listing, the indexes of the listings that it was split into.
    """

    listings: Sequence[Listing]
    numbers: Sequence[Sequence[int]]


def disjoint(listings: Sequence[Listing]) -> DisjointListings:
    """Split listings so that their common subjects are listed once.

    ``view = edit or parent.view`` with ``edit = owner or parent.edit`` looks below the folders that the subject may
    view and below those that it may edit, and the latter are among the former.
    """
    parts: list[Listing] = []
    numbers: list[list[int]] = [[] for _ in listings]
    alike: dict[tuple[str, str, str, str], dict[int, EntitiesHolding]] = {}
    for number, listing in enumerate(listings):
        if isinstance(listing, EntitiesHolding):
            relation = (listing.entity_type, listing.relation, listing.subject_type, listing.subject_relation)
            alike.setdefault(relation, {})[number] = listing
        else:
            numbers[number].append(len(parts))
            parts.append(listing)
    for relation, overlapping in alike.items():
        for owners, subject_ids in _by_owners(overlapping).items():
            for owner in owners:
                numbers[owner].append(len(parts))
            parts.append(EntitiesHolding(*relation, subject_ids))
    return DisjointListings(parts, numbers)


def _by_owners(listings: Mapping[int, EntitiesHolding]) -> Mapping[tuple[int, ...], Sequence[str]]:
    """Group the subjects of some listings by the numbers of the listings that have them."""
    if len(listings) == 1:
        return {(number,): listing.subject_ids for number, listing in listings.items()}
    owners: dict[str, tuple[int, ...]] = {}
    for number, listing in listings.items():
        for subject_id in dict.fromkeys(listing.subject_ids):
            owners[subject_id] = (*owners.get(subject_id, ()), number)
    together: dict[tuple[int, ...], list[str]] = {}
    for subject_id, numbers in owners.items():
        together.setdefault(numbers, []).append(subject_id)
    return together


class _CandidateBounds(NamedTuple):
    """The candidates that are in a set for certain, and those that possibly are."""

    certain: set[str]
    possible: set[str]


def _bounds(source: CandidateSource, listed: _Listed, candidates: set[str]) -> _CandidateBounds:
    """Return the candidates that are certainly, and possibly, in the set of a leaf."""
    sure = candidates & source.given_sure
    sure.update(*(candidates.intersection(part.ids) for part in listed.sure))
    possible = sure | (candidates & source.given_unsure)
    possible.update(*(candidates.intersection(part.ids) for part in listed.unsure))
    through = min((part.through for part in (*listed.sure, *listed.unsure) if part.through is not None), default=None)
    if through is not None:
        # A list that was cut off says nothing about the candidates beyond its end.
        possible |= {one for one in candidates if one > through}
    return _CandidateBounds(sure - source.doubted, possible)


class _WindowEvaluation:
    """Set algebra over the candidates; a leaf that was not listed may contain any of them.

    Args:
        is_restricted: See ``Windows``.
    """

    def __init__(self, known: Mapping[SetLeaf, _CandidateBounds], candidates: set[str], *, is_restricted: bool) -> None:
        self._known = known
        self._candidates = candidates
        self._is_restricted = is_restricted
        self._done: dict[int, _CandidateBounds] = {}

    def of(self, expression: Expression) -> _CandidateBounds:
        """Return the bounds of an expression; one that is part of several is evaluated once."""
        done = self._done.get(id(expression))
        if done is None:
            done = self._done[id(expression)] = self._evaluate(expression)
        return done

    def _evaluate(self, expression: Expression) -> _CandidateBounds:
        match expression:
            case UnionOfSets(parts):
                found = [self.of(part) for part in parts]
                return _CandidateBounds(
                    set().union(*(bounds.certain for bounds in found)),
                    set().union(*(bounds.possible for bounds in found)),
                )
            case IntersectionOfSets(parts):
                found = [self.of(part) for part in parts]
                return _CandidateBounds(
                    set.intersection(*(bounds.certain for bounds in found)),
                    set.intersection(*(bounds.possible for bounds in found)),
                )
            case DifferenceOfSets(base, excluded):
                left = self.of(base)
                right = self.of(excluded)
                # An id that a restricted set lacks may still be in it, so nothing certainly escapes the exclusion.
                certain = set() if self._is_restricted else left.certain - right.possible
                return _CandidateBounds(certain, left.possible - right.certain)
            case _:
                # A leaf that was not listed may contain any candidate.
                return self._known.get(expression) or _CandidateBounds(set(), self._candidates)
