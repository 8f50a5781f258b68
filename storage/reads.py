"""The interface for reading relationships and attributes at a snapshot, and the values it takes and returns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple, Protocol

from ringward.model.attributes import Attribute, AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef

# --- facts about one entity, for checks ---

FIRST_SUBJECTS = 32
"""The subjects of a relation after which a partial read may stop."""


@dataclass(frozen=True, slots=True, eq=False)
class Wanted:
    """Selects the facts to read about an entity.

    The schema's plans create each selection once and share it. Selections are compared by identity, so that a store can
    cache its prepared statements by selection. Each list of names is sorted and has no duplicates.

    Attributes:
        memberships: Relations that are tested for the subject itself.
        usersets: Relations whose usersets are read.
        subjects: Relations whose subjects are all read.
        attributes: Names of the attributes that are read.
        is_partial: Whether the store may end each list of usersets or subjects after ``FIRST_SUBJECTS``.
    """

    memberships: tuple[str, ...] = ()
    usersets: tuple[str, ...] = ()
    subjects: tuple[str, ...] = ()
    attributes: tuple[str, ...] = ()
    is_partial: bool = field(default=False, kw_only=True)


@lru_cache(1024)
def membership_of(relation: str) -> Wanted:
    """Return the selection that tests whether one relation holds the subject."""
    return Wanted(memberships=(relation,))


class EntityRead(NamedTuple):
    """A request for facts about one entity and one subject."""

    entity_type: str
    entity_id: str
    subject: SubjectRef
    wanted: Wanted


class Facts(NamedTuple):
    """The stored facts that an EntityRead selects.

    Relations and attributes without stored values are left out.

    Attributes:
        memberships: The relations that hold exactly the subject.
        usersets: By relation; each list is in byte order of (relation, type, id).
        subjects: By relation, in the same order.
    """

    memberships: Set[str]
    usersets: Mapping[str, Sequence[SubjectRef]]
    subjects: Mapping[str, Sequence[SubjectRef]]
    attributes: Mapping[str, AttributeValue]


# --- lists of ids, for lookups ---


@dataclass(frozen=True, slots=True)
class EntitiesHolding:
    """Entities of a type whose relation holds any of the given subjects, which share one type and relation."""

    entity_type: str
    relation: str
    subject_type: str
    subject_relation: str
    subject_ids: Sequence[str]


@dataclass(frozen=True, slots=True)
class WithAttribute:
    """Entities of a type that have a value for an attribute; with ``is_true``, the boolean value true."""

    entity_type: str
    name: str
    is_true: bool = False


@dataclass(frozen=True, slots=True)
class KnownEntities:
    """Entities of a type that occur in any tuple, as entity or as subject, or have any attribute."""

    entity_type: str


@dataclass(frozen=True, slots=True)
class SubjectsHeld:
    """Subjects of one type and relation that a relation of an entity holds directly."""

    entity_type: str
    entity_id: str
    relation: str
    subject_type: str
    subject_relation: str


@dataclass(frozen=True, slots=True)
class KnownSubjects:
    """Subjects of one type and relation that occur in any tuple."""

    subject_type: str
    subject_relation: str


@dataclass(frozen=True, slots=True)
class WithSeveral:
    """Entities of a type whose relation holds more than one subject of a type and relation.

    Listing them reads all tuples of the entity type.
    """

    entity_type: str
    relation: str
    subject_type: str
    subject_relation: str


Listing = EntitiesHolding | WithAttribute | KnownEntities | SubjectsHeld | KnownSubjects | WithSeveral
"""A query for a list of ids."""


class TypedRelation(NamedTuple):
    """A relation of an entity type, restricted to subjects of one type and relation."""

    entity_type: str
    name: str
    subject_type: str
    subject_relation: str


TimedPair = tuple[str, str]
"""The entity id and the subject id of a relationship that has or had times."""


class IdRange(NamedTuple):
    """Part of a list of ids, in byte order and without duplicates.

    Attributes:
        through: The list is complete up to and including this id; None if it is complete to its end.
    """

    ids: Sequence[str]
    through: str | None


def just_before(prefix: str) -> str:
    """Return the value of ``beyond`` that makes a list start at a prefix.

    No id lies between the result and the prefix, since no id contains the last code point.
    """
    if not prefix:
        return ""
    before = "\ud7ff" if prefix[-1] == "\ue000" else chr(ord(prefix[-1]) - 1)  # surrogates cannot be encoded
    return f"{prefix[:-1]}{before}\U0010ffff"


# --- pages of tuples and attributes, for the data API ---


@dataclass(frozen=True, slots=True)
class TupleFilter:
    """Selects the tuples that match every non-empty field; a list of ids matches any of them."""

    entity_type: str = ""
    entity_ids: Sequence[str] = ()
    relation: str = ""
    subject_type: str = ""
    subject_ids: Sequence[str] = ()
    subject_relation: str = ""

    @property
    def is_empty(self) -> bool:
        """True if the filter matches every tuple."""
        return self == TupleFilter()


@dataclass(frozen=True, slots=True)
class AttributeFilter:
    """Selects the attributes that match every non-empty field; a list matches any of its values."""

    entity_type: str = ""
    entity_ids: Sequence[str] = ()
    names: Sequence[str] = ()

    @property
    def is_empty(self) -> bool:
        """True if the filter matches every attribute."""
        return self == AttributeFilter()


DataFilter = TupleFilter | AttributeFilter | RelationTuple
"""Selects tuples or attributes. A tuple selects only itself: its empty subject relation matches no userset."""


def filter_for(row: RelationTuple) -> TupleFilter:
    """Return the narrowest filter that matches a tuple; it also matches the usersets of a plain subject."""
    entity_type, entity_id, relation, subject_type, subject_id, subject_relation = row
    return TupleFilter(entity_type, (entity_id,), relation, subject_type, (subject_id,), subject_relation)


@dataclass(frozen=True, slots=True)
class PageRequest:
    """A request for up to ``size`` (≥ 1) items, starting at ``token``; an empty token starts at the beginning."""

    size: int
    token: str = ""


@dataclass(frozen=True, slots=True)
class Page[T]:
    """Part of a list, and the token of the next page; the token is empty on the last page."""

    items: Sequence[T]
    next_token: str


class GraphReader(Protocol):
    """Reads what the engine needs, as of a snapshot.

    Every method raises SnapshotExpired if the snapshot is behind the horizon. Every method that needs data also raises
    it if the tenant was deleted after the snapshot, or a subject was erased, unless ``Snapshot.erasures`` names exactly
    those horizons. If the snapshot has a time, a relationship with a start or an end exists exactly if it holds at
    that time; this takes no lock, and the cost does not grow with what else is due.
    """

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Return the facts for each read, in the same order; the same read may occur twice.

        The cost of memberships and usersets does not grow with the number of direct subjects of their relations.
        """

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> Sequence[IdRange]:
        """Return the next ids greater than ``beyond`` for each listing, in the same order.

        A range has about ``about`` ids unless the list ends before. It has at least one id if any is left, so repeated
        calls from ``through`` on reach the end of the list.
        """


class SnapshotReader(GraphReader, Protocol):
    """Reads data as of a snapshot.

    Methods raise as those of ``GraphReader``.
    """

    async def read_tuples(
        self, tenant: str, snapshot: Snapshot, where: TupleFilter, page: PageRequest
    ) -> Page[RelationTuple]:
        """Return matching tuples in the order they were written.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) for a malformed token.
        """

    async def read_attributes(
        self, tenant: str, snapshot: Snapshot, where: AttributeFilter, page: PageRequest
    ) -> Page[Attribute]:
        """Return matching attributes in the order they were written.

        Raises as ``read_tuples``.
        """
