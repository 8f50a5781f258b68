"""Defines the request for the grants and bans that reach a permission, and the entries of that list."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from ringward.model.expand import ExpandRequest
from ringward.model.periods import Forecast, Period
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef


@dataclass(frozen=True, slots=True)
class GrantsRequest(ExpandRequest):
    """A request for the grants of one permission of an entity.

    Attributes:
        subject: If set, list only the grants through which this subject has access.
        depth: Bounds the checks of that subject, as in ``CheckRequest``.
        beyond: The position after the previous page, if any.
        page_version: The schema version of the previous page. ``snap_token`` is then that page's too.
    """

    subject: SubjectRef | None = None
    depth: int = 0
    beyond: str = ""
    page_version: str = ""


NO_CHANGE = Forecast()


class GrantEffect(Enum):
    """What a grant does to the permission."""

    GRANT = "grant"
    BAN = "ban"
    EXCEPTION = "exception"


class Chain(NamedTuple):
    """The relationships that lead to an entity, as a linked list, so that the grants of a hierarchy share them.

    Attributes:
        link: The text of the last relationship.
    """

    link: str
    before: Chain | None
    length: int

    def links(self) -> list[str]:
        """Return the relationships, beginning at the entity that was asked about."""
        found = []
        chain: Chain | None = self
        while chain is not None:
            found.append(chain.link)
            chain = chain.before
        return found[::-1]


class Grant(NamedTuple):
    """A relationship or a condition that reaches a permission; see the message in ``grants.proto``.

    Attributes:
        name: The relation, or the text of the condition.
        subject: None for a condition.
        period: When both the relationship and its chain hold. It has a start only if that is still to come.
        chain: None if no relationship lies between the permission and the grant.
        is_end_unknown: Whether it may end before its period does.
        remains: How long the subject's access would last without the relationship, unless that is required.
    """

    entity: EntityRef
    name: str
    subject: SubjectRef | None
    effect: GrantEffect
    is_partial: bool
    is_bannable: bool
    period: Period
    chain: Chain | None
    is_required: bool = False
    is_end_unknown: bool = False
    remains: Forecast = NO_CHANGE

    @property
    def row(self) -> RelationTuple | None:
        """The relationship; None for a condition."""
        return self.subject and RelationTuple(*self.entity, self.name, *self.subject)


class GrantList(NamedTuple):
    """All grants of a request, in an order that depends only on the schema and the data.

    Attributes:
        grants: For a denied subject, these are the bans that apply to it.
        is_allowed: The verdict for the request's subject; None without one.
        entities: The keys of the entities whose rows decide the list.
        forecast: How long the verdict holds.
    """

    grants: Sequence[Grant]
    is_allowed: bool | None
    entities: Collection[str]
    forecast: Forecast = NO_CHANGE
