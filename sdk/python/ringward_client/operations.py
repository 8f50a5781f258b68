"""Implements the methods of both clients, as generators of steps."""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple, TypedDict, TypeVar, Unpack

import grpc

from . import encoding
from .contract import message
from .encoding import Fields
from .errors import CallFailed, Denied, TooLarge, TooMany, Unavailable, resume_token
from .keys import LIMIT
from .listeners import listeners
from .steps import Call, Items, Pause, Receive, RetryBudget, Steps, collected, retried, turn_page
from .values import (
    Attribute,
    Commit,
    Condition,
    Explanation,
    Fact,
    Match,
    Relationship,
    Selection,
    SnapToken,
    Subject,
    Subjects,
)

log = logging.getLogger("ringward_client")

T = TypeVar("T")

_ALLOWED, _DENIED = 1, 2  # of CheckResult
_CHANGES_PER_TURN = 500
_OPERATIONS = (1, 2, 3)  # of FeedChange: create, delete, schedule
_FEED, _WATCH = "/ringward.v1.Feed/Watch", "/base.v1.Watch/Watch"  # the messages of the first extend the second's
_BULK_ITEMS = 100  # the contract's limit
_PAGE_SIZE = 1000
_LIST_ATTEMPTS = 5
_IDLE_S = 45.0  # heartbeats come every 30 s. Pings miss a frozen node behind a proxy, which answers them itself
_PAUSES_S = (0.05, 0.2, 0.5, 1.0)


class Scope(NamedTuple):
    """The settings of a client that operations need."""

    address: str
    tenant: str
    depth: int
    timeout_s: float
    renews_token: bool = False
    read_budget: RetryBudget | None = None
    write_budget: RetryBudget | None = None  # separate, so that a flood of checks does not fail a revocation


class Options(TypedDict, total=False):
    """What every question takes. context: ``context.data`` of rules. contextual: facts for this request only."""

    context: Mapping[str, object] | None
    contextual: Iterable[Fact]
    snap_token: str
    schema_version: str


def check(scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]) -> Steps[bool]:
    """Return whether the subject has the permission on the entity. Raises CallFailed if that cannot be decided."""
    return _check(scope, _shared(scope, **options), encoding.question_fields(subject, permission, entity))


def require(scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]) -> Steps[None]:
    """Raise Denied unless ``check`` allows."""
    if not (yield from check(scope, subject, permission, entity, **options)):
        raise Denied(f"{subject} does not have {permission} on {entity}")


def check_many(
    scope: Scope, checks: Iterable[tuple[Subject, str, str]], **options: Unpack[Options]
) -> Steps[list[bool]]:
    """Answer any number of ``(subject, permission, entity)`` in order. Raises CallFailed if one cannot be decided."""
    shared = _shared(scope, **options)
    questions = [encoding.question_fields(*each) for each in checks]
    verdicts = []
    for start in range(0, len(questions), _BULK_ITEMS):
        items = questions[start : start + _BULK_ITEMS]
        call = new_call(scope, "/base.v1.Permission/BulkCheck", "base.v1.PermissionBulkCheck", items=items, **shared)
        response = yield from retried(call, read_policy, scope.read_budget)
        _ensure_complete(scope, len(response.results) == len(items), "a result for each check")
        for question, result in zip(items, response.results, strict=True):
            # BulkCheck reports an item's error as a denial with a count of 1. Check tells the two apart.
            is_doubtful = result.can != _ALLOWED and result.metadata.check_count == 1
            verdicts.append(
                (yield from _check(scope, shared, question)) if is_doubtful else _reported(scope, question, result.can)
            )
    return verdicts


def filter_items(
    scope: Scope,
    subject: Subject,
    permission: str,
    items: Iterable[T],
    *,
    key: Callable[[T], str] = str,
    **options: Unpack[Options],
) -> Steps[list[T]]:
    """Return the items on which the subject has the permission, in order. key: returns an item's ``type:id``."""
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
    """Yield the ids of the entities on which the subject has the permission. Raises TooMany beyond the limit."""
    fields = {"subject": encoding.subject_fields(subject), "permission": permission, "entity_type": entity_type}
    fields |= _shared(scope, **options)
    method = "/base.v1.Permission/LookupEntity"
    call = new_call(scope, method, "base.v1.PermissionLookupEntity", page_size=_PAGE_SIZE, **fields)
    count = 0
    while True:
        page = yield from retried(call, read_policy, scope.read_budget)
        _reported(scope, fields)
        count += len(page.entity_ids)
        if limit is not None and count > limit:
            raise TooMany(
                f"{subject} has {permission} on more than {limit} entities of type {entity_type}; "
                "raise the limit, or select candidates first and pass them to filter()"
            )
        yield list(page.entity_ids)
        if not turn_page(call, page, address=scope.address):
            return


def lookup_filter(
    scope: Scope,
    subject: Subject,
    permission: str,
    entity_type: str,
    *,
    columns: Iterable[str] = (),
    **options: Unpack[Options],
) -> Steps[Condition]:
    """Return the condition for the rows on which the subject has the permission. Raises TooLarge.

    columns: the relations and attributes that the rows have.
    """
    fields = {"subject": encoding.subject_fields(subject), "permission": permission, "entity_type": entity_type}
    fields |= _shared(scope, **options)
    call = new_call(
        scope, "/ringward.v1.Lookup/Filter", "ringward.v1.Filter", columns=encoding.listed(columns), **fields
    )
    response = yield from retried(call, read_policy, scope.read_budget)
    _ensure_complete(scope, response.HasField("condition"), "a condition")
    _reported(scope, fields)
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
    """As ``lookup_filter``. Without a declaration's columns, or if the node can't make a filter, the ids are listed.

    Raises TooMany for more values than the limit, which for listed ids is ``LIMIT`` by default.
    """
    options["contextual"] = encoding.listed(options.get("contextual", ()))
    if columns is not None:
        try:
            condition = yield from lookup_filter(scope, subject, permission, entity_type, columns=columns, **options)
        except CallFailed as error:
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
    request = message("base.v1.PermissionLookupSubjectRequest")(
        entity=encoding.entity_fields(entity),
        permission=permission,
        subject_reference={"type": subject_type, "relation": relation},
        page_size=_PAGE_SIZE,
        **_shared(scope, **options),
    )
    call = Call("/ringward.v1.Lookup/Subjects", request, message("ringward.v1.LookupSubjectsResponse"), scope.timeout_s)
    for _ in range(_LIST_ATTEMPTS):
        request.continuous_token = ""
        if pages := (yield from _subject_pages(scope, call)):
            ids = frozenset(each for page in pages for each in page.subject_ids)
            excluded = frozenset(each for page in pages for each in page.excluded_ids)
            return Subjects(ids, pages[0].everyone, excluded, type=subject_type)
    text = f"the subjects with {permission} on {entity} changed during each of {_LIST_ATTEMPTS} attempts to list them"
    raise Unavailable(text, grpc.StatusCode.ABORTED)


def relationships(
    scope: Scope, entity: str | None = None, relation: str | None = None, subject: Subject | None = None
) -> Items[Relationship]:
    """Yield the stored relationships that match as in ``Match``, with their times; those that start later come last."""
    where = encoding.filters_of(Match(entity, relation, subject))[0]["tuple_filter"]
    fields = {"tenant_id": scope.tenant, "filter": where}
    call = new_call(scope, "/ringward.v1.Relationships/Read", "ringward.v1.ReadRelationships", **fields)
    yield from paged(scope, call, lambda page: map(encoding.changed_fact_of, page.relationships))


def attributes(scope: Scope, entity: str) -> Items[Attribute]:
    """Yield the stored attributes of an entity, or of all entities of a type."""
    fields = {"tenant_id": scope.tenant, "filter": encoding.filters_of(Match(entity))[1]["attribute_filter"]}
    call = new_call(scope, "/base.v1.Data/ReadAttributes", "base.v1.AttributeRead", metadata={}, **fields)
    yield from paged(scope, call, lambda page: map(encoding.attribute_of, page.attributes))


def explain(
    scope: Scope, subject: Subject, permission: str, entity: str, **options: Unpack[Options]
) -> Steps[Explanation]:
    """Return why a check is allowed or denied. The key needs the role ``insight``."""
    fields = _shared(scope, **options) | encoding.question_fields(subject, permission, entity)
    call = new_call(scope, "/ringward.v1.Insight/Explain", "ringward.v1.Explain", **fields)
    answer = yield from retried(call, read_policy, scope.read_budget)
    _ensure_complete(scope, answer.can in (_ALLOWED, _DENIED), "a verdict")
    evidence = tuple(map(encoding.fact_of, answer.evidence))
    return Explanation(answer.can == _ALLOWED, answer.sentence, answer.text, evidence)


def write(scope: Scope, *facts: Fact, reason: str = "") -> Steps[SnapToken]:
    """Write relationships and attributes in one transaction; return its snap token."""
    return apply(scope, write=facts, reason=reason)


def add(scope: Scope, *facts: Fact, reason: str = "") -> Steps[SnapToken]:
    """As ``write``, but the times of a relationship are joined with those it has: nothing is shortened.

    Raises PreconditionFailed if a gap would lie between them.
    """
    written, attributes = encoding.fact_fields(facts)
    request = message("ringward.v1.AddRequest")(tenant_id=scope.tenant, relationships=written, attributes=attributes)
    call = Call("/ringward.v1.Changes/Add", request, message("ringward.v1.ApplyResponse"), scope.timeout_s, reason)
    _announce(scope, request)
    token = SnapToken((yield from retried(call, write_policy, scope.write_budget)).snap_token)
    _ensure_complete(scope, bool(token), "a snap token")
    token.deleted = 0
    return token


def delete(scope: Scope, *selections: Selection, reason: str = "") -> Steps[SnapToken]:
    """Delete relationships, and everything that a ``Match`` selects, in one transaction; return its snap token.

    The token's attribute ``deleted`` says how many rows were removed.
    """
    return apply(scope, delete=selections, reason=reason)


def apply(
    scope: Scope,
    *,
    must_exist: Iterable[Selection] = (),
    must_not_exist: Iterable[Selection] = (),
    delete: Iterable[Selection] = (),
    write: Iterable[Fact] = (),
    reason: str = "",
) -> Steps[SnapToken]:
    """Test the preconditions, delete, then write, in one transaction; return its snap token.

    Raises PreconditionFailed. reason: recorded in the history.
    """
    required = [{"must_exist": encoding.filters_of(each)[0]} for each in encoding.listed(must_exist)]
    forbidden = [
        {"must_not_exist": where} for each in encoding.listed(must_not_exist) for where in encoding.filters_of(each)
    ]
    written, attributes = encoding.fact_fields(write)
    call = new_call(
        scope,
        "/ringward.v1.Changes/Apply",
        "ringward.v1.Apply",
        tenant_id=scope.tenant,
        preconditions=required + forbidden,
        deletes=[where for each in encoding.listed(delete) for where in encoding.filters_of(each)],
        relationships=written,
        attributes=attributes,
    )
    _announce(scope, call.request)
    response = yield from retried(call._replace(reason=reason), write_policy, scope.write_budget)
    token = SnapToken(response.snap_token)
    _ensure_complete(scope, bool(token), "a snap token")
    if response.HasField("deleted") or not call.request.deletes:
        token.deleted = response.deleted
    return token


def watch(scope: Scope, snap_token: str = "") -> Items[Commit]:
    """Yield each commit after the token, or after the first iteration begins, once and in order.

    Reconnects without end, also when the token of a token function expires.
    Raises Unavailable only while it has no snap token to resume from.
    """
    snap_token = snap_token or (yield from _present_token(scope))
    failures, method, idle_s = 0, _FEED, _IDLE_S
    while True:
        request = message("base.v1.WatchRequest")(tenant_id=scope.tenant, snap_token=snap_token)
        step = Receive(Call(method, request, message("ringward.v1.FeedResponse"), scope.timeout_s))
        step.idle_s = idle_s if snap_token else None
        changes: list[Any] = []
        try:
            while response := (yield step):
                snap_token, step.idle_s = response.changes.snap_token, idle_s
                changes += response.changes.data_changes
                if not response.changes.incomplete:
                    if changes:
                        yield [(yield from _commit_of(snap_token, changes))]
                    changes, failures, idle_s = [], 0, _IDLE_S
            raise Unavailable(f"{scope.address} ended the stream", grpc.StatusCode.UNAVAILABLE)
        except CallFailed as error:
            if method == _FEED and error.code is grpc.StatusCode.UNIMPLEMENTED and not error.reason:
                log.warning("%s reports no times of relationships; upgrade it if it stores any", scope.address)
                method = _WATCH
                continue
            snap_token = snap_token or resume_token(error)
            if not snap_token or not _can_resume(scope, error):
                raise
            log.log(logging.WARNING if failures else logging.INFO, "resuming a watch: %s", error)
            method = _FEED
            idle_s *= 2 if error.code is grpc.StatusCode.DEADLINE_EXCEEDED else 1  # a huge commit may take longer
        finally:
            step.cancel()
        yield Pause(_jittered(_PAUSES_S[min(failures, len(_PAUSES_S) - 1)]))
        failures += 1


def _can_resume(scope: Scope, error: CallFailed) -> bool:
    if error.code is grpc.StatusCode.UNAUTHENTICATED:  # the token has expired, unless it was refused from the start
        return scope.renews_token and bool(resume_token(error))
    if error.code is grpc.StatusCode.CANCELLED:  # by a proxy, unless the client was closed
        return "RST_STREAM" in str(error)
    return isinstance(error, Unavailable)


def _commit_of(snap_token: str, changes: list[Any]) -> Steps[Commit]:
    facts: dict[int, list[Any]] = {operation: [] for operation in _OPERATIONS}
    for number, change in enumerate(changes, 1):
        if change.operation not in facts:
            raise CallFailed(f"a change has the unknown operation {change.operation}", grpc.StatusCode.DATA_LOSS)
        facts[change.operation].append(encoding.changed_fact_of(change))
        if number % _CHANGES_PER_TURN == 0:
            yield Pause(0)  # a million deletions would block the application's event loop for seconds
    return Commit(snap_token, *map(tuple, facts.values()))


def _subject_pages(scope: Scope, call: Call) -> Steps[list[Any]]:
    """Return all pages; none if the list must begin anew. Nodes of an earlier release return pages that disagree."""
    pages: list[Any] = []
    while not pages or turn_page(call, pages[-1], address=scope.address):
        try:
            pages.append((yield from retried(call, read_policy, scope.read_budget)))
        except CallFailed as error:
            if not pages or error.reason != "ERROR_CODE_INVALID_CONTINUOUS_TOKEN":
                raise
            return []
        if pages[-1].everyone != pages[0].everyone:
            return []
    return pages


def _present_token(scope: Scope) -> Steps[str]:
    """Return the token of the present state, from an empty write; empty if the key may not write."""
    call = new_call(scope, "/base.v1.Data/Write", "base.v1.DataWrite", tenant_id=scope.tenant, metadata={})
    try:
        return str((yield from retried(call, read_policy)).snap_token)
    except CallFailed as error:
        if isinstance(error, Unavailable):
            raise
        return ""


def _check(scope: Scope, shared: Fields, question: Fields) -> Steps[bool]:
    call = new_call(scope, "/base.v1.Permission/Check", "base.v1.PermissionCheck", **shared, **question)
    return _reported(scope, question, (yield from retried(call, read_policy, scope.read_budget)).can)


def _reported(scope: Scope, question: Fields, result: int = _ALLOWED) -> bool:
    """Report a check or a lookup to the request's guards; return whether it allows."""
    _ensure_complete(scope, result in (_ALLOWED, _DENIED), "a verdict")
    for listener in listeners():
        subject = ":".join(question["subject"].values())
        entity = question.get("entity_type") or ":".join(question["entity"].values())
        listener.on_verdict(scope.tenant, subject, question["permission"], entity, is_allowed=result == _ALLOWED)
    return result == _ALLOWED


def _announce(scope: Scope, request: Any) -> None:
    """Report a write to the request's guards before it is sent."""
    for listener in listeners():
        written = (*(each.tuple for each in request.relationships), *request.attributes)
        listener.before_write(scope.tenant, {each.entity.type for each in written})


def _ensure_complete(scope: Scope, is_complete: bool, part: str) -> None:
    if not is_complete:
        raise CallFailed(f"the response of {scope.address} lacks {part}", grpc.StatusCode.DATA_LOSS)


def new_call(scope: Scope, method: str, stem: str, /, **fields: Any) -> Call:
    """Return the call of a method whose messages are named ``stem`` with Request and Response."""
    return Call(method, message(stem + "Request")(**fields), message(stem + "Response"), scope.timeout_s)


def paged(scope: Scope, call: Call, items_of: Callable[[Any], Iterable[T]]) -> Items[T]:
    """Yield the items of each page of a list."""
    call.request.page_size = _PAGE_SIZE
    while True:
        page = yield from retried(call, read_policy, scope.read_budget)
        yield list(items_of(page))
        if not turn_page(call, page, address=scope.address):
            return


def _shared(
    scope: Scope,
    *,
    context: Mapping[str, object] | None = None,
    contextual: Iterable[Fact] = (),
    snap_token: str = "",
    schema_version: str = "",
) -> Fields:
    metadata = {"depth": scope.depth, "snap_token": snap_token, "schema_version": schema_version}
    fields = {"tenant_id": scope.tenant, "metadata": metadata}
    return fields | {"context": encoding.context_of(context, contextual)} if context or contextual else fields


def write_policy(error: CallFailed, retries: int) -> float | None:
    """Retry only what a busy node refused. A repeated change could undo a later one of another caller."""
    if error.retry_after_s is None or retries == len(_PAUSES_S):
        return None
    return error.retry_after_s + _jittered(_PAUSES_S[retries])


def read_policy(error: CallFailed, retries: int) -> float | None:
    """Retry while a node is unavailable or busy."""
    if error.code is grpc.StatusCode.UNAVAILABLE and retries < len(_PAUSES_S):
        return _jittered(_PAUSES_S[retries])
    return write_policy(error, retries)


def _jittered(pause_s: float) -> float:
    return pause_s * random.uniform(0.5, 1)  # noqa: S311 - not a secret
