"""Implements the checks and lookups of both clients, as generators of steps, and what all their calls share."""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any, NamedTuple, TypedDict, Unpack

import grpc

from . import encoding
from .contract import message
from .encoding import Fields
from .errors import CallFailed, Denied, TooLarge, TooMany, Unavailable
from .keys import LIMIT
from .steps import Call, Items, Pause, RetryBudget, Steps, collected, retried, turn_page
from .values import (
    Condition,
    EntityPage,
    Expansion,
    Explanation,
    Fact,
    Subject,
    SubjectPage,
    Subjects,
)

# Values of CheckResult.
_ALLOWED = 1
_DENIED = 2
_LOOKUP_ENTITY = "/base.v1.Permission/LookupEntity", "base.v1.PermissionLookupEntity"
_BULK_ITEMS = 100  # the contract's limit
_PAGE_SIZE = 1000
_LIST_ATTEMPTS = 5  # how often ``whole_list`` starts from the first page
_PAUSES_S = (0.05, 0.2, 0.5, 1.0)  # before each retry


class Scope(NamedTuple):
    """The settings of a client that operations need.

    Attributes:
        renews_token: Whether the bearer token comes from a function, so that an expired one can be replaced.
        read_budget: Limits the retries of reads.
        write_budget: Limits the retries of writes. It is separate, so that a flood of checks does not fail a
            revocation.
        max_staleness: The value of the staleness header, for one operation.
        is_background: Whether the operations of ``data.py`` mark their calls as background work.
    """

    address: str
    tenant: str
    depth: int
    timeout_s: float
    renews_token: bool = False
    read_budget: RetryBudget | None = None
    write_budget: RetryBudget | None = None
    max_staleness: str = ""
    is_background: bool = False


class Options(TypedDict, total=False):
    """The options that every check and lookup takes.

    Attributes:
        context: What rules see as ``context.data``.
        contextual: Relationships and attributes that hold for this request only.
        max_staleness: How old the answer may be, in seconds; by default as the node's settings say.
    """

    context: Mapping[str, object] | None
    contextual: Iterable[Fact]
    snap_token: str
    schema_version: str
    max_staleness: float | timedelta | None


def check(scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]) -> Steps[bool]:
    """Return whether the subject has the permission on the entity.

    Raises:
        CallFailed: The check cannot be decided.
    """
    return _check(*shared_fields(scope, **options), encoding.question_fields(subject, permission, entity))


def require(scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]) -> Steps[None]:
    """Raise Denied unless ``check`` allows."""
    if not (yield from check(scope, subject, permission, entity, **options)):
        raise Denied(f"{subject} does not have {permission} on {entity}")


def check_many(
    scope: Scope, checks: Iterable[tuple[Subject, str, str]], **options: Unpack[Options]
) -> Steps[list[bool]]:
    """Return the verdicts for any number of ``(subject, permission, entity)``, in order.

    Raises:
        CallFailed: One of the checks cannot be decided.
    """
    scope, shared = shared_fields(scope, **options)
    questions = [encoding.question_fields(*each) for each in checks]
    verdicts = []
    for start in range(0, len(questions), _BULK_ITEMS):
        items = questions[start : start + _BULK_ITEMS]
        request = message("base.v1.PermissionBulkCheckRequest")(items=items, **shared)
        response = message("ringward.v1.DecideResponse")
        call = Call("/ringward.v1.Checks/Decide", request, response, scope.timeout_s, max_staleness=scope.max_staleness)
        results = (yield from retried(call, read_policy, scope.read_budget)).results
        ensure_complete(scope, len(results) == len(items), "a result for each check")
        for question, result in zip(items, results, strict=True):
            if result.HasField("error"):
                # Repeat a failed item as a single check, which retries it or raises its error with all details.
                verdicts.append((yield from _check(scope, shared, question)))
            else:
                verdicts.append(_is_allowed(scope, result.can))
    return verdicts


def permissions(scope: Scope, subject: Subject, entity: str, **options: Unpack[Options]) -> Steps[dict[str, bool]]:
    """Return the verdict for each permission of the entity's type.

    Raises:
        CallFailed: One of the permissions cannot be decided.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= {"subject": encoding.subject_fields(subject), "entity": encoding.entity_fields(entity)}
    call = new_call(scope, "/base.v1.Permission/SubjectPermission", "base.v1.PermissionSubjectPermission", **fields)
    call.request.metadata.only_permission = True
    results = (yield from retried(call, read_policy, scope.read_budget)).results
    return {name: _is_allowed(scope, results[name]) for name in sorted(results)}


def expand(scope: Scope, permission: str, entity: str, **options: Unpack[Options]) -> Steps[Expansion]:
    """Return the tree of relations and rules that make up a permission on an entity.

    The API key needs the role ``read``.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= {"permission": permission, "entity": encoding.entity_fields(entity)}
    call = new_call(scope, "/base.v1.Permission/Expand", "base.v1.PermissionExpand", **fields)
    response = yield from retried(call, read_policy, scope.read_budget)
    ensure_complete(scope, response.HasField("tree"), "a tree")
    return encoding.expansion_of(response.tree)


def filter_items[T](
    scope: Scope,
    subject: Subject,
    permission: str,
    items: Iterable[T],
    *,
    key: Callable[[T], str] = str,
    **options: Unpack[Options],
) -> Steps[list[T]]:
    """Return the items on which the subject has the permission, in order.

    Args:
        key: Returns an item's ``type:id``.
    """
    candidates = list(items)
    verdicts = yield from check_many(scope, [(subject, permission, key(item)) for item in candidates], **options)
    return [item for item, is_allowed in zip(candidates, verdicts, strict=True) if is_allowed]


def lookup_entities(
    scope: Scope,
    subject: Subject,
    permission: str,
    entity_type: str,
    *,
    limit: int | None = None,
    **options: Unpack[Options],
) -> Items[str]:
    """Yield the ids of the entities on which the subject has the permission.

    Raises:
        TooMany: There are more ids than the limit.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= _lookup_fields(subject, permission, entity_type)
    call = new_call(scope, *_LOOKUP_ENTITY, page_size=_PAGE_SIZE, **fields)
    count = 0
    while True:
        page = yield from retried(call, read_policy, scope.read_budget)
        count += len(page.entity_ids)
        if limit is not None and count > limit:
            raise TooMany(
                f"{subject} has {permission} on more than {limit} entities of type {entity_type}; "
                "raise the limit, or select candidates first and pass them to filter()"
            )
        yield list(page.entity_ids)
        if not turn_page(call, page, address=scope.address):
            return


def entities_page(
    scope: Scope,
    subject: Subject,
    permission: str,
    entity_type: str,
    *,
    size: int = 100,
    cursor: str = "",
    **options: Unpack[Options],
) -> Steps[EntityPage]:
    """Return one page of ``lookup_entities``, with up to ``size`` ids.

    Args:
        cursor: The cursor of the previous page of the same lookup.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= _lookup_fields(subject, permission, entity_type)
    call = new_call(scope, *_LOOKUP_ENTITY, **_page_fields(size, cursor), **fields)
    page = yield from retried(call, read_policy, scope.read_budget)
    return EntityPage(tuple(page.entity_ids), page.continuous_token)


def lookup_filter(
    scope: Scope,
    subject: Subject,
    permission: str,
    entity_type: str,
    *,
    columns: Iterable[str] = (),
    **options: Unpack[Options],
) -> Steps[Condition]:
    """Return the condition for the rows on which the subject has the permission.

    Args:
        columns: The relations and attributes that the rows have as columns.

    Raises:
        TooLarge: The filter exceeds a limit of the node.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= _lookup_fields(subject, permission, entity_type)
    call = new_call(
        scope, "/ringward.v1.Lookup/Filter", "ringward.v1.Filter", columns=encoding.listed(columns), **fields
    )
    response = yield from retried(call, read_policy, scope.read_budget)
    ensure_complete(scope, response.HasField("condition"), "a condition")
    return replace(encoding.condition_of(response.condition), snap_token=response.snap_token)


def permitted_rows(
    scope: Scope,
    subject: Subject,
    permission: str,
    entity_type: str,
    *,
    columns: Iterable[str] | None,
    limit: int | None,
    **options: Unpack[Options],
) -> Steps[Condition]:
    """Return the condition of ``lookup_filter``, or else one that lists the permitted ids.

    The ids are listed if the model has no declaration, or if the node cannot build a filter.

    Args:
        columns: The declaration's columns; None without a declaration.
        limit: The maximum number of values in the condition. For listed ids the default is ``LIMIT``.

    Raises:
        TooMany: The condition has more values than the limit.
    """
    # The facts may be an iterator, and the fallback needs them a second time.
    options["contextual"] = encoding.listed(options.get("contextual", ()))
    if columns is not None:
        try:
            condition = yield from lookup_filter(scope, subject, permission, entity_type, columns=columns, **options)
        except CallFailed as error:
            # Permify has no filters.
            if not (isinstance(error, TooLarge) or error.code is grpc.StatusCode.UNIMPLEMENTED):
                raise
        else:
            if limit is not None and condition.size > limit:
                raise TooMany(f"the filter for {permission} of {subject} has more than {limit} values; raise the limit")
            return condition
    ids: list[str] = []
    pages = lookup_entities(scope, subject, permission, entity_type, limit=LIMIT if limit is None else limit, **options)
    yield from collected(pages, ids)
    return Condition("in", values=tuple(ids))


def lookup_subjects(
    scope: Scope, subject_type: str, permission: str, entity: str, *, relation: str = "", **options: Unpack[Options]
) -> Steps[Subjects]:
    """Return all subjects of a type that have the permission on the entity; with a relation, the subject sets."""
    call = _subjects_call(scope, (subject_type, relation), permission, entity, options)
    call.request.page_size = _PAGE_SIZE
    # Pages that disagree on ``everyone`` cannot be merged.
    pages = yield from whole_list(scope, call, f"the subjects with {permission} on {entity}", shared=("everyone",))
    ids = frozenset(each for page in pages for each in page.subject_ids)
    excluded = frozenset(each for page in pages for each in page.excluded_ids)
    return Subjects(ids, pages[0].everyone, excluded, type=subject_type)


def subjects_page(
    scope: Scope,
    subject_type: str,
    permission: str,
    entity: str,
    *,
    relation: str = "",
    size: int = 100,
    cursor: str = "",
    **options: Unpack[Options],
) -> Steps[SubjectPage]:
    """Return one page of ``lookup_subjects``, with up to ``size`` ids.

    Args:
        cursor: The cursor of the previous page of the same lookup.
    """
    call = _subjects_call(scope, (subject_type, relation), permission, entity, options)
    call.request.MergeFrom(type(call.request)(**_page_fields(size, cursor)))
    page = yield from retried(call, read_policy, scope.read_budget)
    return SubjectPage(tuple(page.subject_ids), page.everyone, tuple(page.excluded_ids), page.continuous_token)


def explain(
    scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]
) -> Steps[Explanation]:
    """Return why a check is allowed or denied.

    The API key needs the role ``insight``.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= encoding.question_fields(subject, permission, entity)
    call = new_call(scope, "/ringward.v1.Insight/Explain", "ringward.v1.Explain", **fields)
    answer = yield from retried(call, read_policy, scope.read_budget)
    ensure_complete(scope, answer.can in (_ALLOWED, _DENIED), "a verdict")
    evidence = tuple(map(encoding.evidence_of, answer.evidence))
    return Explanation(answer.can == _ALLOWED, answer.sentence, answer.text, evidence)


def _lookup_fields(subject: Subject, permission: str, entity_type: str) -> Fields:
    return {"subject": encoding.subject_fields(subject), "permission": permission, "entity_type": entity_type}


def _page_fields(size: int, cursor: str) -> Fields:
    if size < 1:
        raise ValueError(f"the size of a page must be at least 1, got {size!r}")
    return {"page_size": size, "continuous_token": cursor}


def _subjects_call(scope: Scope, subjects: tuple[str, str], permission: str, entity: str, options: Options) -> Call:
    """Return the call for a lookup of subjects.

    Args:
        subjects: Their type and relation.
    """
    scope, fields = shared_fields(scope, **options)
    fields |= {"entity": encoding.entity_fields(entity), "permission": permission}
    fields["subject_reference"] = dict(zip(("type", "relation"), subjects, strict=True))
    call = new_call(scope, "/ringward.v1.Lookup/Subjects", "base.v1.PermissionLookupSubject", **fields)
    return call._replace(response=message("ringward.v1.LookupSubjectsResponse"))


def whole_list(scope: Scope, call: Call, what: str, *, shared: Sequence[str] = ()) -> Steps[list[Any]]:
    """Return all pages of a list, and start over if it changes meanwhile.

    Args:
        what: Names the list in the error.
        shared: The fields that must have one value on all pages.

    Raises:
        Unavailable: The list has changed during each attempt.
    """
    for _ in range(_LIST_ATTEMPTS):
        call.request.continuous_token = ""
        if pages := (yield from _unchanged_pages(scope, call, shared)):
            return pages
    raise Unavailable(f"{what} changed during each of {_LIST_ATTEMPTS} attempts to list them", grpc.StatusCode.ABORTED)


def _unchanged_pages(scope: Scope, call: Call, shared: Sequence[str]) -> Steps[list[Any]]:
    """Return all pages; none if the node refuses a page token, or the pages disagree on a shared field."""
    pages: list[Any] = []
    while not pages or turn_page(call, pages[-1], address=scope.address):
        try:
            pages.append((yield from retried(call, read_policy, scope.read_budget)))
        except CallFailed as error:
            if not pages or error.reason != "ERROR_CODE_INVALID_CONTINUOUS_TOKEN":
                raise
            return []
        if any(getattr(pages[-1], name) != getattr(pages[0], name) for name in shared):
            return []
    return pages


def _check(scope: Scope, shared: Fields, question: Fields) -> Steps[bool]:
    call = new_call(scope, "/base.v1.Permission/Check", "base.v1.PermissionCheck", **shared, **question)
    return _is_allowed(scope, (yield from retried(call, read_policy, scope.read_budget)).can)


def _is_allowed(scope: Scope, result: int) -> bool:
    """Return whether a ``CheckResult`` allows, or raise CallFailed if it is no verdict."""
    ensure_complete(scope, result in (_ALLOWED, _DENIED), "a verdict")
    return result == _ALLOWED


def ensure_complete(scope: Scope, is_complete: bool, part: str) -> None:
    """Raise CallFailed if a response lacks a part, as an empty message of a proxy does."""
    if not is_complete:
        raise CallFailed(f"the response of {scope.address} lacks {part}", grpc.StatusCode.DATA_LOSS)


def new_call(scope: Scope, method: str, stem: str, /, **fields: Any) -> Call:
    """Return the call of a method whose messages are named ``stem`` with Request and Response."""
    request = message(stem + "Request")(**fields)
    response = message(stem + "Response")
    return Call(method, request, response, scope.timeout_s, max_staleness=scope.max_staleness)


def with_staleness(scope: Scope, bound: float | timedelta | None) -> Scope:
    """Return the scope for an operation that accepts stale answers.

    Raises:
        ValueError: The bound is negative or not finite.
    """
    if bound is None:
        return scope
    seconds = bound.total_seconds() if isinstance(bound, timedelta) else bound
    if not 0 <= seconds < math.inf:
        raise ValueError(f"max_staleness must be a finite number of seconds from 0 on, got {bound!r}")
    return scope._replace(max_staleness=f"{abs(seconds):.6f}".rstrip("0").rstrip("."))


def paged[T](scope: Scope, call: Call, items_of: Callable[[Any], Iterable[T]]) -> Items[T]:
    """Yield the items of each page of a list."""
    call.request.page_size = _PAGE_SIZE
    while True:
        page = yield from retried(call, read_policy, scope.read_budget)
        yield list(items_of(page))
        if not turn_page(call, page, address=scope.address):
            return


def shared_fields(
    scope: Scope,
    *,
    context: Mapping[str, object] | None = None,
    contextual: Iterable[Fact] = (),
    snap_token: str = "",
    schema_version: str = "",
    max_staleness: float | timedelta | None = None,
) -> tuple[Scope, Fields]:
    """Return the scope of a check or lookup, and the request fields that they all have."""
    metadata = {"depth": scope.depth, "snap_token": snap_token, "schema_version": schema_version}
    fields = {"tenant_id": scope.tenant, "metadata": metadata}
    if context or contextual:
        fields["context"] = encoding.context_of(context, contextual)
    return with_staleness(scope, max_staleness), fields


def write_policy(error: CallFailed, retries: int) -> float | None:
    """Return the pause before retrying a write, or None to give up.

    Only a write that a busy node refused is retried. Any other may have been applied, and repeating it could undo a
    later change by another caller.
    """
    if error.retry_after_s is None or retries == len(_PAUSES_S):
        return None
    return error.retry_after_s + _jittered(_PAUSES_S[retries])


def read_policy(error: CallFailed, retries: int) -> float | None:
    """Return the pause before retrying a read on an unavailable or busy node, or None to give up."""
    if error.code is grpc.StatusCode.UNAVAILABLE and retries < len(_PAUSES_S):
        return _jittered(_PAUSES_S[retries])
    return write_policy(error, retries)


def reconnection_pause(failures: int) -> Pause:
    """Return the pause before a stream is opened again."""
    return Pause(_jittered(_PAUSES_S[min(failures, len(_PAUSES_S) - 1)]))


def _jittered(pause_s: float) -> float:
    return pause_s * random.uniform(0.5, 1)  # noqa: S311 - not a secret
