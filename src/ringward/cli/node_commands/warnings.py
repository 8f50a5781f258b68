"""Warns of likely mistakes in writes and deletions.

They are a ``%`` or ``*`` that is no wildcard, an end that has passed, and a change that lifts a restriction.
Most warnings need further reads. They are left out if the caller may not read the schema or the data.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice

import grpc

from ringward.cli.terminal import warn
from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.model.periods import Relationship
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.proto.ringward.v1.cascade_pb2 import LostRestriction, PlanDeleteResponse
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DeleteRequest
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.grants import grant_types
from ringward.schema.warnings import is_undeclared_wildcard, new_wildcard_warning, plain_id_warning
from ringward.sdk.steps import Call
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern, wildcard_note
from ringward.tools.client.pages import PAGE_SIZE, read_items, read_schema
from ringward.tools.client.schema_text import declares_wildcard
from ringward.tools.transfer.backup.catalog import read_latest_version

_MAX_PROBES = 100  # each is a call, and must not hold up the deletion of thousands of percent-encoded ids
_MAX_SEARCH_S = 10.0  # a revocation must not wait long for a warning
_FAULTS_OF_REQUESTS = (
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.NOT_FOUND,
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.UNAUTHENTICATED,
)


def warn_of_wildcards(*filters: object) -> None:
    """Warn that the first of these filters with a % or a * matches it only literally.

    Call it when the filters have found nothing.
    """
    for text in map(str, filters):
        if note := wildcard_note(text):
            warn(f"nothing matches {text!r}. {note}")
            return


def warn_of_unknown_types(node: NodeClient, *filters: str) -> None:
    """Warn of the first of these filters, given as ``TYPE[:ID]``, whose type the latest schema lacks.

    It is no error, since logs also have types of earlier schemas.
    """
    with suppress(CallFailed, InvalidSchema):
        latest = read_latest_version(node) if any(filters) else None
        types = compile_schema(latest.text).entities if latest else {}
        for text in filter(None, filters if types else ()):
            name, colon, _ = text.partition("#")[0].partition(":")
            if name not in types:
                advice = "" if colon else f". {name!r} is taken for a type; write an id as TYPE:{name}"
                warn(f"the schema has no type {name!r}{advice}")
                return


def unmatched_wildcards(node: NodeClient, patterns: Sequence[DataPattern]) -> list[DataPattern]:
    """Return the first pattern with a % or a * that matches nothing now, as a list of at most one.

    Call it before a change.
    """
    return [*islice(_unmatched(node, (each for each in patterns if wildcard_note(str(each)))), 1)]


def warn_of_unmatched(node: NodeClient, patterns: Sequence[DataPattern]) -> None:
    """Warn of the patterns that match nothing now, except those that ``warn_of_wildcards`` is for."""
    for pattern in _unmatched(node, (each for each in patterns if not wildcard_note(str(each)))):
        warn(f"nothing matches {str(pattern)!r}")


def _unmatched(node: NodeClient, patterns: Iterable[DataPattern]) -> Iterator[DataPattern]:
    # The change itself will report an outage, and must work for a caller that may not read.
    with suppress(CallFailed):
        for pattern in islice(patterns, _MAX_PROBES):
            if not (any(read_items(node, pattern, page_size=1)) or may_match_grants(node, [pattern])):
                yield pattern


def may_match_grants(node: NodeClient, patterns: Sequence[DataPattern]) -> bool:
    """Return whether some patterns may match relationships with a condition, which a read by them does not find."""
    types = {pattern.entity_type for pattern in patterns if pattern.subject_type}
    with suppress(CallFailed, InvalidSchema, LimitExceeded):
        if types and (latest := read_latest_version(node)):
            return any("" in types or each.entity_type in types for each in grant_types(compile_schema(latest.text)))
    return False


def written_warnings(node: NodeClient, items: Sequence[DataItem]) -> Iterator[str]:
    """Yield warnings for written items whose end has passed, or whose ``*`` the latest schema takes as a plain id."""
    now_s = time.time()
    ended = [item.key for item in items if isinstance(item, Relationship) and item.period.has_ended(now_s)]
    if ended:
        others = f" and of {len(ended) - 1} more" if len(ended) > 1 else ""
        yield f"the end of {ended[0]}{others} has passed; such a relationship is deleted instead of written"
    if rows := _one_per_relation(items):
        with suppress(CallFailed):  # the items are written already
            schema = read_schema(node)
            yield from (plain_id_warning(row) for row in rows if not declares_wildcard(schema, row))


def warn_of_restrictions(node: NodeClient, requests: Iterable[ApplyRequest | DeleteRequest]) -> None:
    """Warn of each of the first restrictions that some changes lift.

    Call it before the changes.
    """
    timeout_s = min(node.access.timeout_s, _MAX_SEARCH_S)
    for request in requests:
        method, noun = ("PlanApply", "change") if isinstance(request, ApplyRequest) else ("PlanDelete", "deletion")
        try:
            plan = node.perform(Call(f"/ringward.v1.Restrictions/{method}", request, PlanDeleteResponse, timeout_s))
        except CallFailed as error:
            # The change itself reports a bad request, and a deletion must work on Permify, which lacks this call.
            if error.code not in _FAULTS_OF_REQUESTS:
                warn(f"cannot tell whether the {noun} lifts restrictions: {error}")
            return
        for text in dict.fromkeys(map(restriction_text, plan.restrictions)):
            warn(f"the {noun} can allow more: {text}")
        if plan.is_partial:
            warn(f"the {noun} may lift further restrictions")
            return


def restriction_text(lost: LostRestriction) -> str:
    """Return a lost restriction as a sentence."""
    return f"{lost.row or 'a row'} restricts {lost.permission} by {lost.operand}"


def stored_warnings(node: NodeClient, schema: CompiledSchema) -> Iterator[str]:
    """Yield a warning for each relation with a stored ``*`` that a new schema takes as a plain id or new wildcard."""
    targets = (one for entity in schema.entities.values() for targets in entity.relations.values() for one in targets)
    kinds = {target.type for target in targets if not target.relation} | schema.wildcard_types
    with _ignore_failed_reads():
        found = (read_items(node, DataPattern(subject_type=kind, subject_id=WILDCARD)) for kind in sorted(kinds))
        # Read a bounded number of rows for each subject type: this is only a warning.
        rows = _one_per_relation(row for stored in found for row in islice(stored, 10 * PAGE_SIZE))
        if not rows:
            return
        before = read_schema(node)
        for stored in rows:
            row = schema.new_names.relation_tuple(stored)
            entity = schema.entities.get(row.entity_type)
            # A row that the new schema does not admit counts for nothing, whatever its id.
            if entity is None or not entity.admits(row.relation, row.subject):
                continue
            if is_undeclared_wildcard(schema, row):
                yield plain_id_warning(stored)
            elif not declares_wildcard(before, stored):
                yield new_wildcard_warning(str(stored), row.subject_type)


def _one_per_relation(items: Iterable[DataItem]) -> list[RelationTuple]:
    rows = (item.key for item in items if isinstance(item, Relationship) and item.key.looks_like_wildcard)
    return list({(row.entity_type, row.relation, row.subject_type): row for row in rows}.values())


@contextmanager
def _ignore_failed_reads() -> Iterator[None]:
    """End the block silently at a failed read, unless the node is unavailable.

    A caller that may only write must not fail because of a warning.
    """
    try:
        yield
    except CallFailed as error:
        if error.code is grpc.StatusCode.UNAVAILABLE:
            raise
