"""Lists the grants and bans that reach a permission on an entity, as a generator of steps."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, Unpack

from . import encoding
from .errors import InvalidReference
from .operations import Options, Scope, ensure_complete, new_call, shared_fields, whole_list
from .steps import Steps
from .values import Subject

_Effect = Literal["grant", "ban", "exception"]
_EFFECTS: dict[int, _Effect] = {1: "grant", 2: "ban", 3: "exception"}
_PAGE_SIZE = 10_000  # the maximum, since a list that changes between two pages must begin anew
_ANY_SUBJECT: Any = object()  # differs from None, which may come from a missing user


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A relationship or a condition that reaches a permission.

    Attributes:
        entity: Where the relationship is stored, or the condition is evaluated.
        relation: Empty for a condition.
        subject: None for a condition.
        condition: A boolean attribute that is true, the call of a rule, or ``@user.name``; empty for a relationship.
        effect: A ban stands behind a ``not``, and an exception behind a ``not`` within a ban.
        direct: Whether ``entity`` is the one that was asked about.
        chain: The relationships that lead from there to ``entity``.
        starts_at: The latest start of the relationship and its chain, if that is still to come.
        ends_at: Their earliest end; with a subject, also that of its membership in the group, or of its access.
        partial: Whether it stands under an ``and``.
        bannable: Whether it stands before a ``not``.
        required: Whether the subject that was asked about would lose access without this relationship.
    """

    entity: str
    relation: str
    subject: Subject | None
    condition: str
    effect: _Effect
    direct: bool
    chain: tuple[str, ...]
    starts_at: datetime | None = None
    ends_at: datetime | None = None
    partial: bool
    bannable: bool
    required: bool


def grants(
    scope: Scope, permission: str, entity: str, *, subject: Subject = _ANY_SUBJECT, **options: Unpack[Options]
) -> Steps[list[Grant]]:
    """Return the grants and bans that reach a permission on an entity, the nearest first. Groups are not expanded.

    The API key needs the role ``read``.

    Args:
        subject: Return only the grants through which this subject has access now; none if it is denied.

    Raises:
        Unavailable: The list has several pages, and has changed during each attempt to read them.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= {"permission": permission, "entity": encoding.entity_fields(entity), "page_size": _PAGE_SIZE}
    if subject is not _ANY_SUBJECT:
        if not subject:
            raise InvalidReference(f"expected a subject, got {subject!r}; leave it out to list all grants")
        fields["subject"] = encoding.subject_fields(subject)
    call = new_call(scope, "/ringward.v1.Grants/List", "ringward.v1.ListGrants", **fields)
    pages = yield from whole_list(scope, call, f"the grants of {permission} on {entity}")
    ensure_complete(scope, all(page.snap_token for page in pages), "a snap token")
    return [_grant_of(scope, each) for page in pages for each in page.grants]


def _grant_of(scope: Scope, found: Any) -> Grant:
    ensure_complete(scope, found.effect in _EFFECTS, "a known effect")
    return Grant(
        entity=f"{found.entity.type}:{found.entity.id}",
        relation=found.relation,
        subject=encoding.subject_of(found.subject) if found.HasField("subject") else None,
        condition=found.condition,
        effect=_EFFECTS[found.effect],
        direct=found.direct,
        chain=tuple(found.chain),
        partial=found.partial,
        bannable=found.bannable,
        required=found.required,
        **encoding.times_of(found),
    )
