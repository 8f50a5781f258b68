"""Reads, counts and changes stored relationships and attributes, as generators of steps."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import TypedDict, Unpack

from . import encoding
from .contract import message
from .encoding import Fields
from .errors import InvalidReference
from .operations import Scope, ensure_complete, new_call, paged, read_policy, with_staleness, write_policy
from .steps import Call, Items, Steps, retried
from .values import Attribute, Fact, Match, Relationship, Selection, SnapToken, Subject

_READ = "/ringward.v1.Relationships/Read", "ringward.v1.ReadRelationships"


class ReadOptions(TypedDict, total=False):
    """The options that every read takes.

    Attributes:
        snap_token: The state to read.
        max_staleness: As in ``Options``.
    """

    snap_token: str
    max_staleness: float | timedelta | None


def relationships(
    scope: Scope,
    entity: str | None = None,
    relation: str | Sequence[str] | None = None,
    subject: Subject | None = None,
    *,
    id_prefix: str | None = None,
    **options: Unpack[ReadOptions],
) -> Items[Relationship]:
    """Yield the stored relationships that match as in ``Match``, with their start and end times.

    Relationships that have not started yet come last.

    Args:
        relation: One name, or several.
        id_prefix: A prefix of the entity's id. With it, ``entity`` must be a type alone.
    """
    scope, state = _state(scope, **options)
    fields = _selection(entity, relation, subject, id_prefix)
    call = new_call(scope, *_READ, tenant_id=scope.tenant, **state, **fields)
    yield from paged(scope, _with_mark(scope, call), lambda page: map(encoding.changed_fact_of, page.relationships))


def count(
    scope: Scope,
    entity: str | None = None,
    relation: str | Sequence[str] | None = None,
    subject: Subject | None = None,
    *,
    id_prefix: str | None = None,
    **options: Unpack[ReadOptions],
) -> Steps[int]:
    """Return how many relationships match as in ``relationships``, except those that have not started yet.

    Raises:
        CallFailed: No version of the schema has the type or the relation.
    """
    scope, state = _state(scope, **options)
    fields = {"tenant_id": scope.tenant, **state, **_selection(entity, relation, subject, id_prefix)}
    call = new_call(scope, "/ringward.v1.Relationships/Count", "ringward.v1.CountRelationships", **fields)
    response = yield from retried(_with_mark(scope, call), read_policy, scope.read_budget)
    ensure_complete(scope, bool(response.snap_token), "a count")
    return int(response.count)


def attributes(scope: Scope, entity: str, **options: Unpack[ReadOptions]) -> Items[Attribute]:
    """Yield the stored attributes of an entity, or of all entities of a type."""
    scope, state = _state(scope, **options)
    fields = {"tenant_id": scope.tenant, "filter": encoding.filters_of(Match(entity))[1]["attribute_filter"]}
    call = new_call(scope, "/base.v1.Data/ReadAttributes", "base.v1.AttributeRead", metadata=state, **fields)
    yield from paged(scope, _with_mark(scope, call), lambda page: map(encoding.attribute_of, page.attributes))


def current_token(scope: Scope) -> Steps[str]:
    """Return the snap token of the current state, so that you can read at it and then watch from it.

    The API key needs the role ``read``.
    """
    # Every read reports its snap token, so read with a filter that matches nothing.
    nothing = {"entity": {"type": "_", "ids": ["_"]}}
    call = new_call(scope, *_READ, tenant_id=scope.tenant, filter=nothing, page_size=1)
    response = yield from retried(call, read_policy, scope.read_budget)
    ensure_complete(scope, bool(response.snap_token), "a snap token")
    return str(response.snap_token)


def write(
    scope: Scope, *facts: Fact, reason: str = "", not_after: datetime | timedelta | None = None
) -> Steps[SnapToken]:
    """Write relationships and attributes in one transaction; return its snap token."""
    return apply(scope, write=facts, reason=reason, not_after=not_after)


def add(scope: Scope, *facts: Fact, reason: str = "") -> Steps[SnapToken]:
    """Write as ``write`` does, but merge a relationship's times with its stored ones, so that it is never shortened.

    Raises:
        PreconditionFailed: There would be a gap between the stored period and the new one.
    """
    written, attributes = encoding.fact_fields(facts)
    request = message("ringward.v1.AddRequest")(tenant_id=scope.tenant, relationships=written, attributes=attributes)
    call = Call("/ringward.v1.Changes/Add", request, message("ringward.v1.ApplyResponse"), scope.timeout_s, reason)
    token = SnapToken((yield from retried(_with_mark(scope, call), write_policy, scope.write_budget)).snap_token)
    ensure_complete(scope, bool(token), "a snap token")
    return token


def delete(
    scope: Scope, *selections: Selection, reason: str = "", not_after: datetime | timedelta | None = None
) -> Steps[SnapToken]:
    """Delete relationships, and everything that a ``Match`` selects, in one transaction; return its snap token.

    The token's attribute ``deleted`` says how many rows were removed.
    """
    return apply(scope, delete=selections, reason=reason, not_after=not_after)


def apply(
    scope: Scope,
    *,
    must_exist: Iterable[Selection] = (),
    must_not_exist: Iterable[Selection] = (),
    delete: Iterable[Selection] = (),
    write: Iterable[Fact] = (),
    reason: str = "",
    not_after: datetime | timedelta | None = None,
) -> Steps[SnapToken]:
    """Test the preconditions, delete, then write, in one transaction; return its snap token.

    Args:
        reason: Recorded in the history.
        not_after: If the commit has not begun by this time on the node's clock, nothing is written. A timedelta counts
            from the call.

    Raises:
        PreconditionFailed: A precondition does not hold.
    """
    call = new_call(
        scope,
        "/ringward.v1.Changes/Apply",
        "ringward.v1.Apply",
        tenant_id=scope.tenant,
        **change_fields(must_exist=must_exist, must_not_exist=must_not_exist, delete=delete, write=write),
        not_after=None if not_after is None else encoding.exact_timestamp(not_after),
    )
    call = call._replace(reason=reason)
    response = yield from retried(_with_mark(scope, call), write_policy, scope.write_budget)
    token = SnapToken(response.snap_token)
    ensure_complete(scope, bool(token), "a snap token")
    token.deleted = response.deleted
    return token


def change_fields(
    *,
    must_exist: Iterable[Selection],
    must_not_exist: Iterable[Selection],
    delete: Iterable[Selection],
    write: Iterable[Fact],
) -> Fields:
    """Return the request fields that describe an atomic change."""
    # A ``Match`` of an entity alone gives two filters: for relationships, then for attributes. ``must_exist`` takes
    # only the first.
    required = [{"must_exist": encoding.filters_of(each)[0]} for each in encoding.listed(must_exist)]
    forbidden = [
        {"must_not_exist": where} for each in encoding.listed(must_not_exist) for where in encoding.filters_of(each)
    ]
    written, attributes = encoding.fact_fields(write)
    return {
        "preconditions": required + forbidden,
        "deletes": [where for each in encoding.listed(delete) for where in encoding.filters_of(each)],
        "relationships": written,
        "attributes": attributes,
    }


def _with_mark(scope: Scope, call: Call) -> Call:
    """Return the call, marked as background work if the client asks for that.

    ``new_call`` must not do this: it also serves checks, and the outbox, whose writes may revoke access.
    """
    return call._replace(is_background=scope.is_background)


def _state(
    scope: Scope, *, snap_token: str = "", max_staleness: float | timedelta | None = None
) -> tuple[Scope, Fields]:
    """Return the scope of a read, and the request field that selects the state to read."""
    return with_staleness(scope, max_staleness), {"snap_token": snap_token}


def _selection(
    entity: str | None, relation: str | Sequence[str] | None, subject: Subject | None, id_prefix: str | None
) -> Fields:
    """Return the request fields that select relationships.

    An empty prefix or list of relations is refused, since the node would treat it as no filter.
    """
    one = relation if isinstance(relation, str) else None
    fields = {"filter": encoding.filters_of(Match(entity, one, subject))[0]["tuple_filter"]}
    if one is None and relation is not None:
        fields["relations"] = encoding.names_of(relation, "relations")
    if id_prefix is not None:
        if not id_prefix or entity is None or ":" in entity:
            raise InvalidReference(
                f"expected a prefix and an entity type without an id, got {id_prefix!r} and {entity!r}"
            )
        fields["entity_id_prefix"] = id_prefix
    return fields
